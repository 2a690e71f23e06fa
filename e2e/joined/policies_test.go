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

// TestPolicies checks that a provider that enforces NetworkPolicies applies those of home. A policy must admit only the
// pods that it selects, from home and from the same peer. Without it, the provider's own tenant policies admit all of
// them.
//
// Only the labs of TestNetworks have such a provider. Elsewhere the test checks that the policy is copied and that the
// selected pods keep their access.
func TestPolicies(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t, "server", "guest", "other")
	server := env.createPods(t, ns, "server", far, 1)[0]
	atHome := func(pod *corev1.Pod) { pod.Name += "-stays" }
	guests := append(env.createPods(t, ns, "guest", far, 1), env.createPods(t, ns, "guest", "", 1, atHome)...)
	others := append(env.createPods(t, ns, "other", far, 1), env.createPods(t, ns, "other", "", 1, atHome)...)
	remote := env.remoteNamespace(t, far, ns)

	twin, err := env.clusters[far].Kube.CoreV1().Pods(remote).Get(t.Context(), server.pod, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	twinIP := netip.MustParseAddr(twin.Status.PodIP)
	reach := func(from *caller) string {
		target := server.addr
		if from.node == server.node {
			target = twinIP // twins reach each other at their provider addresses
		}
		return from.call(call{Proto: "tcp", To: netip.AddrPortFrom(target, podPort), Size: 10, Brief: true}).Error
	}

	awaitAccess := func(what string, want map[*caller]bool) {
		t.Helper()
		framework.Eventually(t, waitTimeout, what, func(context.Context) error {
			var errs []error
			for from, allowed := range want {
				if problem := reach(from); (problem == "") != allowed {
					errs = append(errs, fmt.Errorf("%s on %s reaches the server: %t, %s", from.pod, from.node, !allowed, problem))
				}
			}
			return errors.Join(errs...)
		})
	}

	awaitAccess("all pods are admitted without a policy",
		map[*caller]bool{guests[0]: true, guests[1]: true, others[0]: true, others[1]: true})
	policies := env.clusters[east].Kube.NetworkingV1().NetworkPolicies(ns)
	_, err = policies.Create(t.Context(), &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "guests"}, Spec: networkingv1.NetworkPolicySpec{
			PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": "server"}},
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress: []networkingv1.NetworkPolicyIngressRule{{From: []networkingv1.NetworkPolicyPeer{{
				PodSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "guest"}},
			}}}},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "the policy is copied to the provider", func(ctx context.Context) error {
		_, err := env.clusters[far].Kube.NetworkingV1().NetworkPolicies(remote).Get(ctx, "guests", metav1.GetOptions{})
		return err
	})

	want := map[*caller]bool{guests[0]: true, guests[1]: true}
	if enforced := podNetwork(2) != ""; enforced {
		want[others[0]] = false
		want[others[1]] = false
	}

	awaitAccess("the policy is enforced", want)
	if err := policies.Delete(t.Context(), "guests", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitAccess("all pods are admitted again", map[*caller]bool{guests[0]: true, others[0]: true, others[1]: true})
}
