package tenant

import (
	"context"
	"fmt"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// tokenRenewal returns what may request a tenant's tokens. A tenant that predates the setting keeps Any until its
// consumer reports that it uses only its credential. The status then keeps Credential, so that the holder of a stolen
// token cannot undo the report.
func tokenRenewal(share v1alpha1.TokenRenewal, previous *v1alpha1.Tenant, requests *corev1.ConfigMap) v1alpha1.TokenRenewal {
	var before v1alpha1.TokenRenewal
	if previous != nil {
		before = previous.TokenRenewal
	}
	if requests != nil && requests.Annotations[v1alpha1.AnnotationTokenRenewal] == string(v1alpha1.TokenRenewalCredential) {
		before = v1alpha1.TokenRenewalCredential
	}
	return effectiveSetting(share, previous, before, v1alpha1.TokenRenewalCredential, v1alpha1.TokenRenewalAny)
}

// loadAudiences determines the API server's default token audiences once. No API exposes them, so it requests a token
// and reads them from the response.
func (t *Tenants) loadAudiences(ctx context.Context) error {
	if t.audiences != "" {
		return nil
	}
	token, err := t.Client.CoreV1().ServiceAccounts(v1alpha1.SystemNamespace).CreateToken(ctx, accountSpillwayd,
		&authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	switch {
	// not installed by the chart; tenant tokens may then have any audience
	case apierrors.IsNotFound(err), apierrors.IsForbidden(err):
		return nil
	case err != nil:
		return fmt.Errorf("determine the API server's token audiences: %w", err)
	}
	t.audiences = strings.Join(token.Spec.Audiences, " ")
	return nil
}

// revokeTokens deletes the tenant's ServiceAccount if its long-lived credential is gone. The account is then recreated,
// which invalidates its old tokens. An older chart does not permit the deletion; the tokens then stay valid for up to
// an hour.
func (t *Tenants) revokeTokens(ctx context.Context, namespace string) error {
	core := t.Client.CoreV1()
	if _, err := core.Secrets(namespace).Get(ctx, v1alpha1.RenewalSecret, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		if err != nil {
			err = fmt.Errorf("get Secret %s/%s: %w", namespace, v1alpha1.RenewalSecret, err)
		}
		return err
	}
	err := core.ServiceAccounts(namespace).Delete(ctx, v1alpha1.TenantAccount, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
		return fmt.Errorf("delete ServiceAccount %s/%s: %w", namespace, v1alpha1.TenantAccount, err)
	}
	return nil
}
