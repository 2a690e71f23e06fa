//go:build linux

package joined

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// TestNodeCleanup checks that unpeering and `spillwayd node clean` restore the kernel state that each node had before
// its agent first started. The nodes are rebooted first to get that baseline.
func TestNodeCleanup(t *testing.T) {
	env := sharedEnv(t)
	var nodes []string
	t.Run("Reboot", func(t *testing.T) {
		for cluster, s := range env.clusters {
			for _, node := range s.Nodes {
				nodes = append(nodes, node)
				t.Run(node, func(t *testing.T) {
					t.Parallel()
					env.reboot(t, cluster, node)
				})
			}
		}
	})

	if t.Failed() {
		t.FailNow()
	}

	slices.Sort(nodes)
	before := env.networkSnapshots(t, nodes)
	for _, node := range nodes {
		if err := env.agents[node].start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	peer := func(ctx context.Context) {
		for _, provider := range []string{west, far} {
			if out, err := env.peer(ctx, provider); err != nil {
				t.Errorf("peer: %v\n%s", err, out)
			}
		}
	}
	t.Cleanup(func() { // restore the shared lab for later tests
		for _, node := range nodes {
			if env.agents[node].pid() == 0 {
				if err := env.agents[node].start(context.Background()); err != nil {
					t.Error(err)
				}
			}
		}
		peer(context.Background())
	})

	framework.Eventually(t, waitTimeout, "west's sample pods have their addresses from after the reboot", func(ctx context.Context) error {
		_, err := env.sampledNodes(ctx, west, east)
		return err
	})

	for _, provider := range []string{west, far} {
		framework.Eventually(t, waitTimeout, "the tunnel to "+provider+" is up", env.clusters[east].tunnelUpIs(true, provider))
	}

	peered := env.networkSnapshots(t, nodes)
	for _, provider := range []string{west, far} {
		if out, err := env.spillway(t.Context(), "unpeer", "--context", east, "--remote-context", provider); err != nil {
			t.Fatalf("unpeer: %v\n%s", err, out)
		}
	}

	added := 0
	differing := 0
	for _, node := range nodes {
		if err := env.agents[node].kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := env.agents[node].run(t.Context(), "node", "clean"); err != nil {
			t.Fatal(err)
		}
	}

	after := env.networkSnapshots(t, nodes)
	for _, node := range nodes {
		added += len(subtractLines(peered[node], before[node]))
		for _, line := range subtractLines(after[node], before[node]) {
			differing++
			t.Errorf("%s: left behind: %s", node, line)
		}
		for _, line := range subtractLines(before[node], after[node]) {
			differing++
			t.Errorf("%s: removed: %s", node, line)
		}
	}

	if added == 0 {
		t.Error("the snapshots did not change while peered, so the comparison proves nothing")
	}

	t.Logf("%d nodes: %d lines of links, addresses, routes, rules, neighbours, nftables and settings while peered that were not there before; %d differ afterwards",
		len(nodes), added, differing)
}

// run runs spillwayd on the node.
func (a *nodeAgent) run(ctx context.Context, args ...string) error {
	cmd, err := a.env.lab.RealNodes().Command(ctx, a.node, append([]string{"/node/spillwayd"}, args...)...)
	if err != nil {
		return err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("spillwayd %s on %s: %w: %s", strings.Join(args, " "), a.node, err, out)
	}
	return nil
}

// networkSnapshotScript prints the stable part of a node's network state. It omits pod veths, their bridge, which
// appears with the first pod, and kube-proxy's rules.
const networkSnapshotScript = `
{
ip -o link show | sed 's/^[0-9]*: //; s/@[^:]*//' | awk '{print "link", $1, $2, $3, $4, $5}' | grep -v ' veth'
ip -o addr show | awk '$2 !~ /^veth/ && !($2 == "cni0" && $4 ~ /^fe80/) {print "address", $2, $3, $4}'
for f in -4 -6; do ip $f route show table all | grep -v ' dev veth' | grep -v '^.*fe80::.* dev cni0' | sed "s/^/route $f /"; ip $f rule show | sed "s/^/rule $f /"; done
ip neigh show nud permanent | sed 's/^/neighbour /'
bridge fdb show 2>/dev/null | grep -v veth | sed 's/^/fdb /'
iptables-nft-save | grep -E '^(-A|:.* (-|DROP) )' | grep -v KUBE- | sed 's/ \[.*//; s/^/iptables /'
for t in $(nft list tables | grep -vE 'kube-proxy|^table ip (filter|nat|mangle)$' | awk '{print $2":"$3}'); do nft -s list table ${t%:*} ${t#*:} | sed "s/^/nft $t /"; done
for f in net/ipv4/ip_forward net/ipv6/conf/all/forwarding net/ipv4/conf/all/rp_filter net/ipv4/conf/eth0/rp_filter; do echo setting $f $(cat /proc/sys/$f 2>/dev/null); done
} | grep -vw cni0`

// networkSnapshots returns each node's network state once it is stable. System pods are still starting right after a
// boot.
func (env *testEnv) networkSnapshots(t *testing.T, nodes []string) map[string][]string {
	t.Helper()
	out := make(map[string][]string, len(nodes))
	for _, node := range nodes {
		last := ""
		since := time.Now()
		framework.Eventually(t, waitTimeout, "the network of "+node+" is stable", func(ctx context.Context) error {
			text, err := env.nodeShell(ctx, node, networkSnapshotScript)
			if err != nil {
				return fmt.Errorf("%w: %s", err, text)
			}
			if text != last {
				last = text
				since = time.Now()
			}
			if time.Since(since) < time.Second {
				return fmt.Errorf("the snapshot is still changing")
			}

			return nil
		})
		out[node] = strings.Split(strings.TrimSpace(last), "\n")
	}

	return out
}

// subtractLines returns the lines of a that are not in b.
func subtractLines(a, b []string) []string {
	var out []string
	for _, line := range a {
		if !slices.Contains(b, line) {
			out = append(out, line)
		}
	}
	return out
}
