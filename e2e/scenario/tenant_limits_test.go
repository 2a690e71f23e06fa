//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestTenantLimits verifies that the provider's API server denies a tenant PodDisruptionBudgets, long-lived tokens, and
// endpoints that would misdirect the ingress controller.
func TestTenantLimits(t *testing.T) {
	s := newScenario(t)
	remote := s.awaitTenantNamespace(s.ns)
	t.Run("Tokens", func(t *testing.T) { s.withT(t).testTokensExpire(remote) })
	t.Run("Budgets", func(t *testing.T) { s.withT(t).testBudgetsAreDeleted(remote) })
	t.Run("Endpoints", func(t *testing.T) { s.withT(t).testEndpointsAreRestricted(remote) })
}

// eventuallyRefused waits until the API server refuses a request with a message that contains reason.
func (s *scenario) eventuallyRefused(reason string, request func(context.Context) error) {
	s.Helper()
	s.eventually(shortTimeout, "refused: "+reason, func(ctx context.Context) error {
		if err := request(ctx); err == nil || !strings.Contains(err.Error(), reason) {
			return errors.Join(errors.New("not refused for this reason"), err)
		}
		return nil
	})
}

func (s *scenario) testTokensExpire(remote string) {
	identity := "spillway-tenant-" + east
	requestAs := func(account string) func(context.Context) error {
		accounts := s.asProviderAccount(identity + ":" + account).CoreV1().ServiceAccounts(identity)
		return func(ctx context.Context) error {
			_, err := accounts.CreateToken(ctx, v1alpha1.TenantAccount, &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
			return err
		}
	}
	s.eventuallyRefused("share.tokenRenewal", requestAs(v1alpha1.TenantAccount))
	s.must(requestAs("renewal")(s.ctx))

	s.patchShare(`{"tokenRenewal":"Any"}`)
	s.Cleanup(func() { s.patchShare(`{"tokenRenewal":null}`) })
	s.eventually(shortTimeout, "a token renews itself", requestAs(v1alpha1.TenantAccount))
	s.patchShare(`{"tokenRenewal":null}`)
	// the consumer has reported that it does not need self-renewal
	s.eventuallyRefused("share.tokenRenewal", requestAs(v1alpha1.TenantAccount))

	secrets := s.asTenant().CoreV1().Secrets(remote)
	s.eventuallyRefused("must not be of type kubernetes.io/service-account-token", func(ctx context.Context) error {
		_, err := secrets.Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: "token", Annotations: map[string]string{corev1.ServiceAccountNameKey: "default"}},
			Type:       corev1.SecretTypeServiceAccountToken,
		}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		return err
	})
}

// testBudgetsAreDeleted verifies that an unlabeled budget, created while the share allowed budgets, is deleted once the
// share no longer does.
func (s *scenario) testBudgetsAreDeleted(remote string) {
	budgets := s.asTenant().PolicyV1().PodDisruptionBudgets(remote)
	create := func(name string, dryRun ...string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := budgets.Create(ctx, &policyv1.PodDisruptionBudget{
				ObjectMeta: metav1.ObjectMeta{Name: name, Finalizers: []string{metav1.FinalizerDeleteDependents}},
			}, metav1.CreateOptions{DryRun: dryRun})
			return err
		}
	}

	s.eventuallyRefused("exceeded quota: spillway,", create("refused", metav1.DryRunAll))
	s.patchShare(`{"holdDrainsSeconds":60}`)
	s.Cleanup(func() { s.patchShare(`{"holdDrainsSeconds":null}`) })
	s.eventually(shortTimeout, "the tenant may create a budget", create("unlabelled"))
	s.patchShare(`{"holdDrainsSeconds":null}`)

	s.eventually(shortTimeout, "the budget is deleted", func(ctx context.Context) error {
		list, err := budgets.List(ctx, listOptions())
		if err == nil && len(list.Items) > 0 {
			err = fmt.Errorf("%d are left", len(list.Items))
		}
		return err
	})
}

func (s *scenario) testEndpointsAreRestricted(remote string) {
	client := s.asTenant().DiscoveryV1().EndpointSlices(remote)
	create := func(kind discoveryv1.AddressType, address string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := client.Create(ctx, &discoveryv1.EndpointSlice{
				ObjectMeta: metav1.ObjectMeta{Name: "web"}, AddressType: kind,
				Endpoints: []discoveryv1.Endpoint{{Addresses: []string{address}}},
			}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			return err
		}
	}

	s.patchShare(`{"ingressClassName":"served"}`)
	s.Cleanup(func() { s.patchShare(`{"ingressClassName":null,"endpointCIDRs":null}`) })
	s.eventuallyRefused("share.endpointCIDRs", create(discoveryv1.AddressTypeIPv4, "10.1.2.3"))
	s.eventuallyRefused("must not be of type FQDN", create(discoveryv1.AddressTypeFQDN, "db.example.com"))
	s.patchShare(`{"endpointCIDRs":["10.1.0.0/16"]}`)
	s.eventually(shortTimeout, "an address in a listed CIDR is admitted", create(discoveryv1.AddressTypeIPv4, "10.1.2.3"))
}
