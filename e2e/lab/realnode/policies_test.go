//go:build linux

package realnode_test

import (
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// enforcingNetwork is the network whose cluster enforces NetworkPolicies in TestNetworks.
const enforcingNetwork = realnode.Pools

// policies checks that a NetworkPolicy for guest pods admits only those, from the same node or another, and that all
// pods are admitted without it.
func (c *testLab) policies() {
	name := string(enforcingNetwork)
	guest := c.pods[name][0]
	far := c.pods[name][1]
	near := c.startPod(name, guest.Spec.NodeName, "near")

	patch := []byte(`{"metadata":{"labels":{"guest":"yes"}}}`)
	if _, err := c.kube[name].CoreV1().Pods("default").Patch(c.Context(), guest.Name, types.StrategicMergePatchType,
		patch, metav1.PatchOptions{}); err != nil {
		c.Fatal(err)
	}

	policies := c.kube[name].NetworkingV1().NetworkPolicies("default")
	if _, err := policies.Create(c.Context(), guestsOnlyPolicy(), metav1.CreateOptions{}); err != nil {
		c.Fatal(err)
	}

	c.waitForReachability(true, podPair{guest, near}, podPair{guest, far})
	c.waitForReachability(false, podPair{near, guest}, podPair{far, guest})
	if err := policies.Delete(c.Context(), guestsOnlyPolicy().Name, metav1.DeleteOptions{}); err != nil {
		c.Fatal(err)
	}
	c.waitForReachability(true, podPair{near, guest}, podPair{far, guest})
}

type podPair struct{ from, to corev1.Pod }

// waitForReachability waits until every pair is reachable or, if want is false, none is.
func (c *testLab) waitForReachability(want bool, pairs ...podPair) {
	c.Helper()
	c.eventually(2*time.Minute, func() error {
		var g errgroup.Group
		for _, w := range pairs {
			g.Go(func() error {
				out, err := c.execApp(string(enforcingNetwork), w.from, "get", "http://"+w.to.Status.PodIP+":8080/")
				if want && (err != nil || !strings.Contains(out, "pod: "+w.to.Name)) {
					return fmt.Errorf("%s does not answer %s: %q, %w", w.to.Name, w.from.Name, out, err)
				}
				if !want && (err == nil || !strings.Contains(out, "Timeout")) { // only a dropped packet counts
					return fmt.Errorf("%s should not get through to %s: %q, %v", w.from.Name, w.to.Name, out, err)
				}
				return nil
			})
		}

		return g.Wait()
	})
}

func guestsOnlyPolicy() *networkingv1.NetworkPolicy {
	guests := &metav1.LabelSelector{MatchLabels: map[string]string{"guest": "yes"}}
	return &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "only-guests"},
		Spec: networkingv1.NetworkPolicySpec{
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress:     []networkingv1.NetworkPolicyIngressRule{{From: []networkingv1.NetworkPolicyPeer{{PodSelector: guests}}}},
		},
	}
}
