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
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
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
	atHome := func(pod *corev1.Pod) {
		pod.Name += "-stays"
		pod.Spec.Containers[0].Ports = []corev1.ContainerPort{{Name: "echo", ContainerPort: podPort}}
	}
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

	if podNetwork(0) == realnode.Blocks {
		env.applyPolicy(t, ns, "pod-cidr", "podSelector: {matchLabels: {app: server}}, ingress: [{from: [{ipBlock: {cidr: 10.1.0.0/16}}]}]")
		awaitAccess("the pod CIDR admits all pods", map[*caller]bool{others[0]: true, others[1]: true})
		env.expectNodesReach(t, server)
		env.expectEgressRulesFollow(t, ns, others[0], guests[1])
	}

	if err := policies.DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitAccess("all pods are admitted again", map[*caller]bool{guests[0]: true, others[0]: true, others[1]: true})
}

func (env *testEnv) applyPolicy(t *testing.T, namespace, name, spec string) {
	t.Helper()
	const policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {namespace: %s, name: %s}\nspec: {%s}\n"
	if err := env.lab.Cluster(east).Apply(t.Context(), fmt.Appendf(nil, policy, namespace, name, spec)); err != nil {
		t.Fatal(err)
	}
}

// expectNodesReach checks that the host network of each node at home reaches a pod.
func (env *testEnv) expectNodesReach(t *testing.T, server *caller) {
	t.Helper()
	for _, node := range env.clusters[east].Nodes {
		framework.Eventually(t, waitTimeout, node+" reaches "+server.pod, func(ctx context.Context) error {
			conn, err := env.lab.RealNodes().Dial(ctx, node, netip.AddrPortFrom(server.addr, podPort).String())
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
}

// expectEgressRulesFollow lets a twin in far reach first only the API server's endpoint, and then only a named port of a
// guest at home.
func (env *testEnv) expectEgressRulesFollow(t *testing.T, namespace string, twin, guest *caller) {
	t.Helper()
	api, err := env.clusters[east].Kube.DiscoveryV1().EndpointSlices("default").Get(t.Context(), "kubernetes", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	toAPI := call{Proto: "https", To: netip.AddrPortFrom(env.aliasOf(t, far, east, netip.MustParseAddr("10.2.0.1")), 443)}
	toGuest := call{Proto: "tcp", To: netip.AddrPortFrom(env.aliasOf(t, far, east, guest.addr), podPort), Size: 10, Brief: true}
	for _, step := range []struct {
		rule            string
		allowed, denied call
	}{
		{fmt.Sprintf("to: [{ipBlock: {cidr: %s/32}}], ports: [{port: %d}]", api.Endpoints[0].Addresses[0], *api.Ports[0].Port), toAPI, toGuest},
		{"to: [{podSelector: {matchLabels: {app: guest}}}], ports: [{port: echo}]", toGuest, toAPI},
	} {
		step.denied.Brief = true
		env.applyPolicy(t, namespace, "out", "podSelector: {matchLabels: {app: other}}, policyTypes: [Egress], egress: [{"+step.rule+"}]")
		framework.Eventually(t, waitTimeout, "the twin follows the rule "+step.rule, func(context.Context) error {
			if twin.call(step.denied).Error == "" {
				return fmt.Errorf("it reaches %s", step.denied.To)
			}
			if problem := twin.call(step.allowed).Error; problem != "" {
				return errors.New(problem)
			}
			return nil
		})
	}
}
