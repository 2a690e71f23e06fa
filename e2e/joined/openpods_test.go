//go:build linux

package joined

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// TestOpenPods checks that workers which a policy splits reach each other without a Service, and that pods which must stay
// at home remain closed.
func TestOpenPods(t *testing.T) {
	env := sharedEnv(t)
	ns := env.createNamespace(t)
	policies, err := peeringclient.NewPolicies(env.clusters[east].Config())
	if err != nil {
		t.Fatal(err)
	}
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "keys", Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadDisabled}}}
	if _, err := env.clusters[east].Kube.CoreV1().Secrets(ns).Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	worker := env.createPods(t, ns, "worker", "", 1)[0]
	never := env.createPods(t, ns, "never", "", 1)[0]
	signer := env.createPods(t, ns, "signer", "", 1, func(p *corev1.Pod) {
		p.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: "keys"}}}}
	})[0]
	away := env.createPods(t, ns, "away", west, 1)[0]
	elsewhere := env.createPods(t, ns, "far", far, 1)[0]
	at := func(peer string, pod *caller) netip.AddrPort {
		return netip.AddrPortFrom(env.aliasOf(t, peer, east, pod.addr), podPort)
	}
	expectReach(t, worker, netip.AddrPortFrom(away.addr, podPort), true, "a worker at home reaches one in the peer")
	expectClosed(t, away, at(west, worker), "without a policy")

	for _, spec := range []struct {
		app  string
		spec v1alpha1.OffloadPolicySpec
	}{
		{"never", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadNever}},
		{"away", v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: west}}}},
	} {
		policy := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: spec.app}, Spec: spec.spec}
		policy.Spec.PodSelector.MatchLabels = map[string]string{"app": spec.app}
		if _, err := policies(ns).Create(t.Context(), policy, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	expectReach(t, away, at(west, worker), true, "a worker in the peer reaches one at home")
	expectClosed(t, away, at(west, never), "when: Never")
	expectClosed(t, away, at(west, signer), "a Secret that stays at home")
	expectClosed(t, elsewhere, at(far, worker), "a peer that no policy names")

	if err := policies(ns).Delete(t.Context(), "away", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	expectReach(t, away, at(west, worker), false, "the worker is closed with the policy")
}
