//go:build linux && privileged

package tunnel

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// manyPeersTopology returns a topology with many peers, all of which use the same CIDRs as this cluster.
func manyPeersTopology(peers, slots, reachable int) Topology {
	t := twoSlots("gw-1")
	t.Slots = t.Slots[:slots]
	t.Peers = nil
	for i := range peers {
		p := twoSlots("gw-1").Peers[0]
		p.Name = fmt.Sprintf("peer-%d", i)
		p.ClusterID = fmt.Sprintf("id-%d", i)
		p.Slots = nil
		for k := range slots {
			key := sha256.Sum256(fmt.Append(nil, i, k))
			p.Slots = append(p.Slots, PeerSlot{PublicKey: key})
		}

		as := netip.PrefixFrom(netip.AddrFrom4([4]byte{11 + byte(i/64), byte(4 * i), 0, 0}), 16)
		nodes := netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64 + byte(i/250), byte(i % 250), 0}), 24)
		p.Remote = []address.Alias{{Range: netip.MustParsePrefix("10.1.0.0/16"), As: as},
			{Range: netip.MustParsePrefix("192.0.2.0/24"), As: nodes}}
		p.Local = []address.Alias{{Range: netip.MustParsePrefix("10.1.0.0/16"),
			As: netip.PrefixFrom(netip.AddrFrom4([4]byte{99, byte(i), 0, 0}), 16)}}

		p.Reachable = nil
		for j := range reachable {
			p.Reachable = append(p.Reachable, netip.AddrFrom4([4]byte{10, 1, byte(j / 200), byte(j%200 + 1)}))
		}
		t.Peers = append(t.Peers, p)
	}

	return t
}

// startManyPeersGateway starts a node and returns a topology with 250 peers for it.
func startManyPeersGateway(t testing.TB, slots int) (*process, Topology) {
	t.Helper()
	n := startProcess(t, "node")
	connectVeth(t, startProcess(t, "node"), "wan", n, "eth0")
	n.addAddr("eth0", "192.0.2.1/24")
	return n, manyPeersTopology(250, slots, 10)
}

// churnNftables creates and deletes an unrelated table, about ten times a second.
func (p *process) churnNftables(times int) {
	p.command("sh", "-c", fmt.Sprintf("for i in $(seq %d); do nft add table ip other; nft delete table ip other; sleep 0.1; done", times))
}

// TestManyPeers: a gateway applies a topology with 250 peers, and a change to it while another program changes nftables.
func TestManyPeers(t *testing.T) {
	t.Parallel()
	for _, slots := range []int{1, 2} {
		t.Run(fmt.Sprintf("%d slots", slots), func(t *testing.T) {
			t.Parallel()
			n, topo := startManyPeersGateway(t, slots)
			n.setTopology(topo)
			var churn sync.WaitGroup
			defer churn.Wait()

			churn.Go(func() { n.churnNftables(10) })
			const added = "10.1.77.7"
			topo.Peers[17].Reachable = append(topo.Peers[17].Reachable, netip.MustParseAddr(added))
			n.setTopology(topo)
			churn.Wait()
			if sets := n.command("nft", "list", "sets", "inet"); !strings.Contains(sets, added) {
				t.Errorf("no nftables set contains %s", added)
			}
		})
	}
}

// BenchmarkManyPeers measures a gateway with 250 peers: the time to apply the topology and to add one address, and the
// CPU time of a reconciliation that finds nothing to do, with and without another program changing nftables. As root:
//
//	go test -tags privileged -run '^$' -bench . -benchtime 1x ./tunnel ./tunnel/gateway
func BenchmarkManyPeers(b *testing.B) {
	for _, slots := range []int{1, 2} {
		b.Run(fmt.Sprintf("slots=%d", slots), func(b *testing.B) {
			var setup, update time.Duration
			var idle, busy int
			for b.Loop() {
				n, topo := startManyPeersGateway(b, slots)
				start := time.Now()
				n.setTopology(topo)
				setup += time.Since(start)
				var micros int
				n.request("cost", &micros)
				idle += micros
				topo.Peers[17].Reachable = append(topo.Peers[17].Reachable, netip.MustParseAddr("10.1.77.7"))
				start = time.Now()
				n.setTopology(topo)

				update += time.Since(start)
				var churn sync.WaitGroup
				churn.Go(func() { n.churnNftables(50) })
				n.request("cost", &micros)
				churn.Wait()
				busy += micros
				_ = n.in.Close() // stops the node
			}

			runs := float64(b.N)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(setup.Milliseconds())/runs, "setup-ms")
			b.ReportMetric(float64(update.Milliseconds())/runs, "update-ms")
			b.ReportMetric(float64(idle)/runs, "idle-cpu-µs/round")
			b.ReportMetric(float64(busy)/runs, "churn-cpu-µs/round")
		})
	}
}
