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

// TestPodsUnreachable has a firewall on a provider's node drop probes to its pods while the tunnel itself works. A
// gateway that has never reached those pods must report it.
func TestPodsUnreachable(t *testing.T) {
	env := sharedEnv(t)
	framework.Eventually(t, waitTimeout, "the tunnel is up", env.clusters[east].tunnelUpIs(true, west))
	node := ""
	framework.Eventually(t, waitTimeout, "west publishes running sample pods", func(ctx context.Context) error {
		nodes, err := env.sampledNodes(ctx, west, east)
		if err == nil && len(nodes) == 0 {
			err = errors.New("no sample pods")
		}
		if err == nil {
			node = nodes[0]
		}
		return err
	})

	removeFirewall := func() { _, _ = env.nodeShell(context.Background(), node, "nft delete table inet firewall") }
	defer removeFirewall()

	if out, err := env.nodeShell(t.Context(), node,
		"nft 'add table inet firewall; add chain inet firewall pods { type filter hook forward priority -50; }; "+
			"add rule inet firewall pods tcp dport 51899 drop'"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	holder := env.agents[env.slotHolder(t, east)]
	if err := errors.Join(holder.kill(t.Context()), holder.start(t.Context())); err != nil {
		t.Fatal(err)
	}

	framework.Eventually(t, waitTimeout, "east reports unreachable pods", func(ctx context.Context) error {
		up, message, err := env.clusters[east].tunnelStatus(ctx, west)
		if err == nil && (up || !strings.Contains(message, "PodsUnreached")) {
			err = fmt.Errorf("TunnelUp is %t: %s", up, message)
		}
		return err
	})

	removeFirewall()
	framework.Eventually(t, waitTimeout, "the tunnel is up again", env.clusters[east].tunnelUpIs(true, west))
}

// sampledNodes returns the nodes of the sample pods that a cluster publishes to a peer. It returns an error if one of
// those pods is not running.
func (env *testEnv) sampledNodes(ctx context.Context, cluster, peer string) (nodes []string, err error) {
	p, err := env.clusters[cluster].Peerings.Get(ctx, peer, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}

	pods, err := env.clusters[cluster].Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Running"})
	if err != nil {
		return nil, err
	}

	for _, s := range p.Status.Tunnel.Local.SamplePods {
		i := slices.IndexFunc(pods.Items,
			func(pod corev1.Pod) bool { return pod.Status.PodIP == s.Address && pod.DeletionTimestamp == nil })
		if i < 0 {
			return nil, fmt.Errorf("no running pod has the address of sample %v", s)
		}
		nodes = append(nodes, pods.Items[i].Spec.NodeName)
	}

	return nodes, nil
}
