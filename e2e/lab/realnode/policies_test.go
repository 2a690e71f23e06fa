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

// enforcing is the network whose cluster enforces policies in TestNetworks.
const enforcing = realnode.Pools

// policies: with a policy that lets only guests in, pods answer a guest and nobody else, on the same node and on another. Without it they
// answer everybody.
func (c *clusters) policies() {
	name := string(enforcing)
	guest, far := c.pods[name][0], c.pods[name][1]
	near := c.startPod(name, guest.Spec.NodeName, "near")
	patch := []byte(`{"metadata":{"labels":{"guest":"yes"}}}`)
	if _, err := c.kube[name].CoreV1().Pods("default").Patch(c.Context(), guest.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}); err != nil {
		c.Fatal(err)
	}
	policies := c.kube[name].NetworkingV1().NetworkPolicies("default")
	if _, err := policies.Create(c.Context(), onlyGuests(), metav1.CreateOptions{}); err != nil {
		c.Fatal(err)
	}
	c.reach(true, way{guest, near}, way{guest, far})
	c.reach(false, way{near, guest}, way{far, guest})
	if err := policies.Delete(c.Context(), onlyGuests().Name, metav1.DeleteOptions{}); err != nil {
		c.Fatal(err)
	}
	c.reach(true, way{near, guest}, way{far, guest})
}

type way struct{ from, to corev1.Pod }

// reach waits until there are answers on all these ways, or on none.
func (c *clusters) reach(want bool, ways ...way) {
	c.Helper()
	c.eventually(2*time.Minute, func() error {
		var g errgroup.Group
		for _, w := range ways {
			g.Go(func() error {
				out, err := c.app(string(enforcing), w.from, "get", "http://"+w.to.Status.PodIP+":8080/")
				if want && (err != nil || !strings.Contains(out, "pod: "+w.to.Name)) {
					return fmt.Errorf("%s does not answer %s: %q, %w", w.to.Name, w.from.Name, out, err)
				}
				if !want && (err == nil || !strings.Contains(out, "Timeout")) { // a lost packet, and no other reason
					return fmt.Errorf("%s should not get through to %s: %q, %v", w.from.Name, w.to.Name, out, err)
				}
				return nil
			})
		}
		return g.Wait()
	})
}

func onlyGuests() *networkingv1.NetworkPolicy {
	guests := &metav1.LabelSelector{MatchLabels: map[string]string{"guest": "yes"}}
	return &networkingv1.NetworkPolicy{
		ObjectMeta: metav1.ObjectMeta{Name: "only-guests"},
		Spec: networkingv1.NetworkPolicySpec{
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress:     []networkingv1.NetworkPolicyIngressRule{{From: []networkingv1.NetworkPolicyPeer{{PodSelector: guests}}}},
		},
	}
}
