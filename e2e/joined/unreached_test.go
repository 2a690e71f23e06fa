//go:build linux

package joined

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestPodsUnreached: something on a node of the provider drops what is for its pods, as a firewall does, and the tunnel itself works. A gateway that
// has never reached them says so.
func TestPodsUnreached(t *testing.T) {
	w := theWorld(t)
	framework.Eventually(t, soon, "the tunnel is up", w.sides[east].is(true, west))
	node := ""
	framework.Eventually(t, soon, "west names pods that run", func(ctx context.Context) error {
		nodes, err := w.sampledNodes(ctx, west, east)
		if err == nil && len(nodes) == 0 {
			err = errors.New("it names none")
		}
		if err == nil {
			node = nodes[0]
		}
		return err
	})
	mend := func() { _, _ = w.look(context.Background(), node, "nft delete table inet firewall") }
	defer mend()
	if out, err := w.look(t.Context(), node, "nft 'add table inet firewall; add chain inet firewall pods { type filter hook forward priority -50; }; "+
		"add rule inet firewall pods tcp dport 51899 drop'"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	holder := w.agents[w.holder(t, east)]
	if err := errors.Join(holder.kill(t.Context()), holder.start(t.Context())); err != nil {
		t.Fatal(err)
	}
	framework.Eventually(t, soon, "east sees that pods are cut off", func(ctx context.Context) error {
		up, words, err := w.sides[east].up(ctx, west)
		if err == nil && (up || !strings.Contains(words, "PodsUnreached")) {
			err = fmt.Errorf("TunnelUp is %t: %s", up, words)
		}
		return err
	})
	mend()
	framework.Eventually(t, soon, "the tunnel is up again", w.sides[east].is(true, west))
}

// sampledNodes are the nodes of the pods that a cluster names to a peer. It is an error if one of these does not run.
func (w *world) sampledNodes(ctx context.Context, cluster, peer string) (nodes []string, err error) {
	p, err := w.sides[cluster].Peerings.Get(ctx, peer, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	pods, err := w.sides[cluster].Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Running"})
	if err != nil {
		return nil, err
	}
	for _, s := range p.Status.Tunnel.Local.SamplePods {
		i := slices.IndexFunc(pods.Items, func(pod corev1.Pod) bool { return pod.Status.PodIP == s.Address && pod.DeletionTimestamp == nil })
		if i < 0 {
			return nil, fmt.Errorf("%v is a sample, and no pod has that address", s)
		}
		nodes = append(nodes, pods.Items[i].Spec.NodeName)
	}
	return nodes, nil
}
