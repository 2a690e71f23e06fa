//go:build linux

package gateway

import (
	"testing"
	"testing/synctest"
	"time"
)

func (f *fakeFence) holder() Holder {
	f.mu.Lock()
	defer f.mu.Unlock()
	return Holder{Node: f.node[0], Epoch: f.epoch[0]}
}

func (f *fakeFence) setHolder(h Holder) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.node[0] = h.Node
	f.epoch[0] = h.Epoch
}

func (n *testNetwork) setUDPClosed(closed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.udpClosed = closed
}

// pollFence lets time pass while the holders of slot 0 read the fence, as agents do.
func (n *testNetwork) pollFence(duration time.Duration) {
	const interval = 10 * time.Second
	for range duration / interval {
		for name, p := range n.pools {
			if p.Holders()[0].Node == name {
				p.Observe(0, n.fence.holder())
			}
		}
		<-time.After(interval)
	}
}

// settle checks the invariant that all pools and the fence come to name one holder of slot 0, and keep it.
func (n *testNetwork) settle() Holder {
	n.t.Helper()
	n.pollFence(time.Minute)
	want := n.fence.holder()

	n.pollFence(40 * time.Second)
	if got := n.fence.holder(); got != want || got.Node == "" {
		n.t.Fatalf("the fence named %+v, and then %+v", want, got)
	}
	for name, p := range n.pools {
		if got := p.Holders()[0]; got.Node != want.Node {
			n.t.Fatalf("%s names %+v, and the fence %+v", name, got, want)
		}
	}
	return want
}

func TestPool_SettlesOnOneHolder(t *testing.T) {
	for name, row := range map[string]struct {
		udpClosed bool
		latency   time.Duration
		change    func(n *testNetwork, holder Holder)
	}{
		"UDP opens":                     {udpClosed: true, change: func(n *testNetwork, _ Holder) { n.setUDPClosed(false) }},
		"UDP closes":                    {change: func(n *testNetwork, _ Holder) { n.setUDPClosed(true) }},
		"UDP closes, with a slow fence": {latency: time.Second, change: func(n *testNetwork, _ Holder) { n.setUDPClosed(true) }},
		"the holder stops while UDP is closed": {udpClosed: true, change: func(n *testNetwork, h Holder) {
			n.stops[h.Node]()
			delete(n.pools, h.Node)
		}},
		"a partition ends": {change: func(n *testNetwork, h Holder) {
			n.setPartition(1, h.Node)
			n.pollFence(time.Minute)
			n.setPartition(0, h.Node)
		}},
		"the fence names a node that lost":       {change: func(n *testNetwork, h Holder) { n.fence.setHolder(Holder{"g2", h.Epoch}) }},
		"the fence names a node without a claim": {change: func(n *testNetwork, h Holder) { n.fence.setHolder(Holder{"g2", h.Epoch + 1}) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, "g1", "g2")
				n.fence.latency = row.latency
				n.setUDPClosed(row.udpClosed)
				for _, name := range n.names {
					n.start(name, 1, make([]byte, 32))
				}

				row.change(n, n.settle())
				if h := n.settle(); n.pools[h.Node] == nil {
					t.Errorf("the holder %s has stopped", h.Node)
				}
			})
		})
	}
}

func TestTable_LateGrantKeepsTheSlot(t *testing.T) {
	tab, now := newTestTable(1)
	tab.finishTake(0, 0, ErrUnreachable, now)

	want := Holder{Node: "a", Epoch: 7}
	tab.observeFence(0, want, now)
	if got := tab.holders(now)[0]; got != want {
		t.Errorf("holder %+v, want %+v", got, want)
	}
}
