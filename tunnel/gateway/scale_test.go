//go:build linux

package gateway

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// thirtyNodes returns the names of three gateways and 27 other nodes.
func thirtyNodes() []string {
	names := []string{"g1", "g2", "g3"}
	for k := range 27 {
		names = append(names, fmt.Sprint("n", k))
	}
	return names
}

// converge starts all nodes with two slots, and returns how long they take to agree on members and holders.
func (n *testNetwork) converge() time.Duration {
	n.t.Helper()
	for _, name := range n.names {
		n.start(name, 2, make([]byte, 32))
	}
	return n.waitFor("convergence", n.names, func(_ string, p *Pool) bool {
		return len(p.Members()) == len(n.names) && allHeld(p, anyHolder) && slices.Equal(p.Holders(), n.pools["g1"].Holders())
	})
}

// failOver isolates the holder of slot 0, and returns how long the other nodes take to learn of its successor.
func (n *testNetwork) failOver() time.Duration {
	n.t.Helper()
	old := n.pools["g1"].Holders()[0]
	alive := slices.DeleteFunc(slices.Clone(n.names), func(name string) bool { return name == old.Node })
	n.setPartition(-1, old.Node)
	return n.waitFor("another holder", alive, func(_ string, p *Pool) bool {
		return allHeld(p, func(_ int, h Holder) bool { return h.Node != old.Node })
	})
}

// TestPool_ThirtyNodes: thirty nodes agree on the holders, and replace one that fails.
func TestPool_ThirtyNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, thirtyNodes()...)
		n.converge()
		n.failOver()
	})
}

// BenchmarkPool_ThirtyNodes measures thirty nodes over loopback: the time to converge, the CPU use of an idle node, and
// the time to fail over.
func BenchmarkPool_ThirtyNodes(b *testing.B) {
	var converge, failover time.Duration
	var cores float64
	for b.Loop() {
		n := newSocketNetwork(b, thirtyNodes()...)
		converge += n.converge()
		begin := time.Now()
		cpu := cpuTime(b)
		<-time.After(3 * time.Second)
		cores += (cpuTime(b) - cpu).Seconds() / time.Since(begin).Seconds() / float64(len(n.names))
		failover += n.failOver()
		n.stopAll()
	}

	runs := float64(b.N)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(converge.Milliseconds())/runs, "converge-ms")
	b.ReportMetric(100*cores/runs, "%core/node")
	b.ReportMetric(float64(failover.Milliseconds())/runs, "failover-ms")
}

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
