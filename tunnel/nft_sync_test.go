//go:build linux && privileged

package tunnel

import (
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/vishvananda/netns"

	"github.com/spillway-dev/spillway/tunnel/internal/nfqueue/nfqueuetest"
)

// TestTableIsRefilled checks that a change of the topology keeps the table's hooks, and leaves nothing of the old rules.
func TestTableIsRefilled(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	gateway := w.clusters[0].nodes[0]
	list := func(pattern string) []string {
		out := gateway.command("sh", "-c", "for kind in chains sets maps; do nft --handle --terse list $kind inet; done")
		found := regexp.MustCompile(pattern).FindAllString(out, -1)
		if len(found) == 0 {
			t.Fatalf("nothing matches %s in:\n%s", pattern, out)
		}
		return slices.Sorted(slices.Values(found))
	}
	const (
		names = `(chain|set|map) \S+ \{`
		hooks = `chain \S+ \{ # handle \d+\s+type .*`
	)

	w.join(aliasAll, 1)
	wantNames := list(names)
	wantHooks := list(hooks)
	w.join(aliasAll, 2)
	if got := list(names); slices.Equal(got, wantNames) {
		t.Fatalf("a second slot has not changed the table: %q", got)
	}
	w.join(aliasAll, 1)
	if got := list(names); !slices.Equal(got, wantNames) {
		t.Errorf("the table has %q, want %q", got, wantNames)
	}
	if got := list(hooks); !slices.Equal(got, wantHooks) {
		t.Errorf("the base chains are %q, want %q", got, wantHooks)
	}

	if out := gateway.command("nft", "add chain inet "+tableName+" flows-own { type filter hook output priority 7; }"); out != "" {
		t.Fatal(out)
	}
	w.join(aliasAll, 2)
	if got := strings.Join(list(hooks), "\n"); strings.Contains(got, "priority filter + 7") {
		t.Errorf("a chain with another priority was kept:\n%s", got)
	}
}

// TestQueuedPacketsSurvive removes a slot and then the last peer, while a packet waits for a NetworkPolicy engine.
func TestQueuedPacketsSurvive(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "10.1.0.0/16", "10.1.0.0/16")
	c := w.clusters[0]
	w.join(aliasAll, 2)
	ns, err := netns.GetFromPid(c.nodes[0].cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	runtime.LockOSThread() // the thread ends with the test
	if err := netns.Set(ns); err != nil {
		t.Fatal(err)
	}
	isQueued := nfqueuetest.HoldPacket(t)
	w.join(aliasAll, 1)
	if !isQueued() {
		t.Fatal("the removal of a slot has dropped the packet")
	}
	c.topo.Peers = nil
	for j, n := range c.nodes {
		n.setTopology(c.nodeTopology(j))
	}
	if !isQueued() {
		t.Fatal("the removal of the last peer has dropped the packet")
	}
	idleChains := regexp.MustCompile(`^table inet \S+ \{(\s+chain \S+ \{\s+type .* policy accept;\s+ct state \S+\s+\})+\s+\}\s+$`)
	if out := c.nodes[0].command("nft", "list table inet "+tableName); !idleChains.MatchString(out) {
		t.Errorf("more than idle base chains are left:\n%s", out)
	}
	if out := c.nodes[1].command("nft", "list tables"); strings.Contains(out, tableName) {
		t.Errorf("a node without an NFQUEUE keeps the table:\n%s", out)
	}

	w.join(aliasAll, 1)
	if !isQueued() {
		t.Error("a new peer has dropped the packet")
	}
	if err := c.nodes[0].cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = c.nodes[0].cmd.Wait()
	if err := removeTable(); err != nil {
		t.Fatal(err)
	}
	if left, err := listTable(&nftables.Conn{}); err != nil || len(left.chains) > 0 {
		t.Errorf("cleaning the node leaves %d chains: %v", len(left.chains), err)
	}
}
