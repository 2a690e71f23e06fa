//go:build linux

package scenario

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestNetworkPolicyReflection verifies that a NetworkPolicy is reflected with home's pods as IP addresses, and that the
// selected twins are labeled as isolated while it exists. The tenant cannot modify the provider's own policies.
func TestNetworkPolicyReflection(t *testing.T) {
	s := newScenario(t)
	remote := s.awaitTenantNamespace(s.ns)
	s.createPod(s.remotePod("web"))
	_, twin := s.awaitRunning("web")
	if value, ok := twin.Labels[v1alpha1.LabelIsolated]; ok {
		t.Errorf("the twin has %s=%s although no policy selects it", v1alpha1.LabelIsolated, value)
	}
	home := s.consumer.Kube.NetworkingV1().NetworkPolicies(s.ns)
	_, err := home.Create(s.ctx, webPolicy(), metav1.CreateOptions{})
	s.must(err)
	provider := s.provider.Kube.NetworkingV1().NetworkPolicies(remote)
	hasSources := func(want int) func(context.Context) error {
		return func(ctx context.Context) error {
			p, err := provider.Get(ctx, "web", getOptions())
			if err == nil && (len(p.Spec.Ingress) != 1 || len(p.Spec.Ingress[0].From) != want) {
				return fmt.Errorf("ingress of the policy at the provider: %+v", p.Spec.Ingress)
			}
			return err
		}
	}
	s.eventually(shortTimeout, "the policy is reflected", hasSources(1))
	s.eventually(shortTimeout, "the twin is isolated", s.isolationCheck("web", true))
	s.createPod(s.remotePod("db", func(pod *corev1.Pod) {
		pod.Spec.NodeSelector = nil
		pod.Spec.Tolerations = nil
	}))
	s.eventually(shortTimeout, "the policy includes a pod at home", hasSources(2))
	s.deletePod("db", forceDeleteOptions())
	s.eventually(shortTimeout, "the policy no longer includes the deleted pod", hasSources(1))

	s.expectProviderPoliciesProtected(remote)

	s.must(home.Delete(s.ctx, "web", metav1.DeleteOptions{}))
	s.eventually(shortTimeout, "the reflected policy is deleted", func(ctx context.Context) error {
		if _, err := provider.Get(ctx, "web", getOptions()); !apierrors.IsNotFound(err) {
			return fmt.Errorf("the policy at the provider: %w", err)
		}
		return nil
	})
	s.eventually(shortTimeout, "the twin is not isolated", s.isolationCheck("web", false))
}

// webPolicy lets pods with app=db reach pods with app=web, and lets those reach DNS.
func webPolicy() *networkingv1.NetworkPolicy {
	labelled := func(key, value string) *metav1.LabelSelector {
		return &metav1.LabelSelector{MatchLabels: map[string]string{key: value}}
	}
	p := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "web"}}
	p.Spec.PodSelector = *labelled("app", "web")
	p.Spec.Ingress = []networkingv1.NetworkPolicyIngressRule{{
		Ports: []networkingv1.NetworkPolicyPort{{}}, From: []networkingv1.NetworkPolicyPeer{{PodSelector: labelled("app", "db")}},
	}}
	p.Spec.Egress = []networkingv1.NetworkPolicyEgressRule{{To: []networkingv1.NetworkPolicyPeer{
		{NamespaceSelector: labelled(corev1.LabelMetadataName, metav1.NamespaceSystem), PodSelector: labelled("k8s-app", "kube-dns")},
		{IPBlock: &networkingv1.IPBlock{CIDR: "0.0.0.0/0", Except: []string{"169.254.0.0/16"}}},
	}}}
	return p
}

func (s *scenario) isolationCheck(name string, want bool) func(context.Context) error {
	return func(ctx context.Context) error {
		local, err := s.getPod(ctx, name)
		if err != nil {
			return err
		}

		twin, err := s.getTwin(ctx, local.UID)
		if err != nil {
			return err
		}
		if value, ok := twin.Labels[v1alpha1.LabelIsolated]; ok != want || (want && value != v1alpha1.IsolatedIngress) {
			return fmt.Errorf("the twin has %s=%q", v1alpha1.LabelIsolated, value)
		}
		return nil
	}
}

// expectProviderPoliciesProtected verifies that the tenant can modify its own NetworkPolicies but not the provider's.
func (s *scenario) expectProviderPoliciesProtected(remote string) {
	s.Helper()
	identity := "spillway-tenant-" + east
	config := s.provider.Config()
	config.Impersonate = rest.ImpersonationConfig{
		UserName: "system:serviceaccount:" + identity + ":consumer",
		Groups:   []string{"system:serviceaccounts", "system:serviceaccounts:" + identity, "system:authenticated"},
	}

	client, err := kubernetes.NewForConfig(config)
	s.must(err)
	tenant := client.NetworkingV1().NetworkPolicies(remote)
	own := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "own"}}
	own, err = tenant.Create(s.ctx, own, metav1.CreateOptions{})
	s.must(err)

	list, err := tenant.List(s.ctx, listOptions())
	s.must(err)
	var providerPolicies []string
	for _, p := range list.Items {
		if p.Labels[v1alpha1.LabelTenant] == "" {
			continue
		}
		providerPolicies = append(providerPolicies, p.Name)
		s.expectDenied("delete "+p.Name, "the provider's", tenant.Delete(s.ctx, p.Name, metav1.DeleteOptions{}))
		p.Labels = nil
		_, err := tenant.Update(s.ctx, &p, metav1.UpdateOptions{})
		s.expectDenied("change "+p.Name, "the provider's", err)
	}

	if !slices.Equal(providerPolicies, []string{"spillway", "spillway-isolated"}) {
		s.Errorf("the provider's policies are %v", providerPolicies)
	}

	own.Labels = map[string]string{v1alpha1.LabelTenant: s.consumer.id}
	_, err = tenant.Update(s.ctx, own, metav1.UpdateOptions{})
	s.expectDenied("label a policy as the provider's", "must not have the label", err)
	s.must(tenant.Delete(s.ctx, "own", metav1.DeleteOptions{}))
}

// expectDenied fails the test unless err is an Invalid or Forbidden error that contains substring.
func (s *scenario) expectDenied(action, substring string, err error) {
	s.Helper()
	if (!apierrors.IsInvalid(err) && !apierrors.IsForbidden(err)) || !strings.Contains(err.Error(), substring) {
		s.Errorf("%s: got %v, want a rejection with %q", action, err, substring)
	}
}
