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
