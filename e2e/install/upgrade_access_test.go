//go:build linux

package install

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const identityNamespace = v1alpha1.TenantNamespacePrefix + homeName

// peering returns the Peering that a cluster has for another.
func (u *upgradeLab) peering(cluster, peer string) *v1alpha1.Peering {
	u.t.Helper()
	p, err := u.clusters[cluster].Peerings.Get(u.t.Context(), peer, metav1.GetOptions{})
	u.check(err)
	return p
}

// credential returns the consumer's current long-lived credential, after checking that the provider accepts it.
func (u *upgradeLab) credential() string {
	u.t.Helper()
	name := u.peering(awayName, homeName).Status.Tenant.RenewalSecretName
	secret, err := u.clusters[awayName].Kube.CoreV1().Secrets(identityNamespace).Get(u.t.Context(), name, metav1.GetOptions{})
	u.check(err)
	token := string(secret.Data[corev1.ServiceAccountTokenKey])
	u.check(u.authenticate(u.t.Context(), token))
	return token
}

func (u *upgradeLab) authenticate(ctx context.Context, token string) error {
	config := rest.AnonymousClientConfig(u.clusters[awayName].Config())
	config.BearerToken = token
	kube, err := kubernetes.NewForConfig(config)
	if err == nil {
		_, err = kube.AuthenticationV1().SelfSubjectReviews().Create(ctx, &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	}
	return err
}

func (u *upgradeLab) awaitUnauthorized(what, token string) {
	u.t.Helper()
	framework.Eventually(u.t, waitTimeout, what+" gets 401", func(ctx context.Context) error {
		if err := u.authenticate(ctx, token); !apierrors.IsUnauthorized(err) {
			return fmt.Errorf("got error %v", err)
		}
		return nil
	})
}

// ageCredential makes a rotation due at an upgraded provider. It then restarts the consumer's controller of the second
// release, which thus has to use the credential.
func (u *upgradeLab) ageCredential() {
	u.t.Helper()
	away := u.clusters[awayName]
	awaitIssueTime := func(notAfter time.Time) {
		framework.Eventually(u.t, waitTimeout, "the provider reports the issue time", func(ctx context.Context) error {
			p, err := away.Peerings.Get(ctx, homeName, metav1.GetOptions{})
			if err != nil {
				return err
			}
			if t := p.Status.Tenant; t == nil || t.CredentialIssueTime == nil || t.CredentialIssueTime.After(notAfter) {
				return fmt.Errorf("the tenant is %+v", t)
			}
			return nil
		})
	}

	awaitIssueTime(time.Now().Add(waitTimeout))
	issued := time.Now().AddDate(0, 0, -v1alpha1.DefaultRotateAfterDays-1)
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationCredentialIssueTime, issued.Format(time.RFC3339))
	_, err := away.Kube.CoreV1().Namespaces().Patch(u.t.Context(), identityNamespace, types.MergePatchType, patch, metav1.PatchOptions{})
	u.check(err)
	awaitIssueTime(issued)
	u.replaceController(homeName, u.build(lab.SecondRelease()))
}

// expectProviderTooOld checks that an upgraded consumer says why it cannot rotate its credential.
func (u *upgradeLab) expectProviderTooOld() {
	u.t.Helper()
	cmd := exec.CommandContext(u.t.Context(), filepath.Join(u.current, "spillway"),
		"rotate", awayName, "--context", homeName, "--timeout", waitTimeout.String())
	cmd.Env = append(os.Environ(), "KUBECONFIG="+u.lab.Kubeconfig())
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "too old") {
		u.t.Errorf("rotate does not say that the provider is too old: %v\n%s", err, out)
	}
}

// rotateAndRevoke runs rotate, revoke and revoke --undo after both clusters were upgraded. first is the credential that
// the oldest release issued.
func (u *upgradeLab) rotateAndRevoke(wl *workload, first string) {
	u.t.Helper()
	timeout := "--timeout=" + waitTimeout.String()
	before := u.peering(awayName, homeName).Status.Tenant.RenewalSecretName
	u.spillway(u.current, "rotate", awayName, "--context", homeName, timeout)
	u.awaitUnauthorized("the first credential", first)
	if after := u.peering(awayName, homeName).Status.Tenant.RenewalSecretName; after == before {
		u.t.Errorf("the credential is still %s", after)
	}

	rotated := u.credential()
	u.spillway(u.current, "revoke", homeName, "--context", awayName, timeout)
	u.awaitUnauthorized("a revoked credential", rotated)
	framework.Eventually(u.t, waitTimeout, "home reports that it has no access", func(ctx context.Context) error {
		p, err := u.clusters[homeName].Peerings.Get(ctx, awayName, metav1.GetOptions{})
		if err == nil && !meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionAuthenticated) {
			err = fmt.Errorf("the conditions are %v", p.Status.Conditions)
		}
		return err
	})

	u.spillway(u.current, "revoke", homeName, "--undo", "--context", awayName, timeout)
	u.keepsWorking(wl, "restored")
	u.awaitUnauthorized("after revoke --undo, the first credential", first)
}
