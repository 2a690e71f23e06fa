//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestPolicies: a NetworkPolicy of home holds on the packets of a provider that enforces them. It lets in whom it names, from home and from the same peer,
// and nobody else. The provider's own policies for tenants let both through before.
//
// Only the labs of TestNetworks have such a provider. Elsewhere the policy reaches the provider and its guests keep their access.
func TestPolicies(t *testing.T) {
	w := theWorld(t)
	ns := w.namespace(t, "server", "guest", "other")
	server := w.pods(t, ns, "server", far, 1)[0]
	stays := func(pod *corev1.Pod) { pod.Name += "-stays" }
	guests := append(w.pods(t, ns, "guest", far, 1), w.pods(t, ns, "guest", "", 1, stays)...)
	others := append(w.pods(t, ns, "other", far, 1), w.pods(t, ns, "other", "", 1, stays)...)
	remote := w.remoteNamespace(t, far, ns)
	twin, err := w.sides[far].Kube.CoreV1().Pods(remote).Get(t.Context(), server.pod, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	beside := netip.MustParseAddr(twin.Status.PodIP)
	reach := func(from *caller) string {
		at := server.addr
		if from.node == server.node {
			at = beside // twins know each other by their own addresses
		}
		return from.call(call{Proto: "tcp", To: netip.AddrPortFrom(at, podPort), Size: 10, Brief: true}).Error
	}
	all := func(what string, want map[*caller]bool) {
		t.Helper()
		framework.Eventually(t, soon, what, func(context.Context) error {
			var wrong []error
			for from, allowed := range want {
				if problem := reach(from); (problem == "") != allowed {
					wrong = append(wrong, fmt.Errorf("%s on %s reaches the server: %t, %s", from.pod, from.node, !allowed, problem))
				}
			}
			return errors.Join(wrong...)
		})
	}
	all("everybody is let in without a policy", map[*caller]bool{guests[0]: true, guests[1]: true, others[0]: true, others[1]: true})
	policies := w.sides[east].Kube.NetworkingV1().NetworkPolicies(ns)
	_, err = policies.Create(t.Context(), &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "guests"}, Spec: networkingv1.NetworkPolicySpec{
			PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": "server"}}, PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress: []networkingv1.NetworkPolicyIngressRule{{From: []networkingv1.NetworkPolicyPeer{{
				PodSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "guest"}},
			}}}},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "the policy is at the provider", func(ctx context.Context) error {
		_, err := w.sides[far].Kube.NetworkingV1().NetworkPolicies(remote).Get(ctx, "guests", metav1.GetOptions{})
		return err
	})
	want := map[*caller]bool{guests[0]: true, guests[1]: true}
	if enforced := network(2) != ""; enforced {
		want[others[0]], want[others[1]] = false, false
	}
	all("the policy holds", want)
	if err := policies.Delete(t.Context(), "guests", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	all("everybody is let in again", map[*caller]bool{guests[0]: true, others[0]: true, others[1]: true})
}
