//go:build linux

package gateway

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
)

// fakeFence is an in-memory Fence.
type fakeFence struct {
	mu          sync.Mutex
	unreachable bool
	latency     time.Duration
	epoch       [MaxSlots]uint64
	node        [MaxSlots]string
}

func (f *fakeFence) Take(ctx context.Context, slot int, node string) (uint64, error) {
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(f.latency):
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unreachable {
		return 0, fmt.Errorf("take slot %d: %w", slot, ErrUnreachable)
	}
	f.epoch[slot]++
	f.node[slot] = node
	return f.epoch[slot], nil
}

// allHeld reports whether every slot has a holder that satisfies ok.
func allHeld(p *Pool, ok func(slot int, h Holder) bool) bool {
	holders := p.Holders()
	for slot, h := range holders {
		if h.Node == "" || !ok(slot, h) {
			return false
		}
	}
	return len(holders) > 0
}

func anyHolder(int, Holder) bool { return true }

func TestPool_KilledHolderIsReplaced(t *testing.T) {
	for _, names := range [][]string{{"g1", "g2", "n1"}, {"g1", "g2"}, {"g1", "g2", "g3", "n1", "n2", "n3"}} {
		t.Run(fmt.Sprint(len(names), " nodes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, names...)
				for _, name := range names {
					n.start(name, 1, make([]byte, 32))
				}

				t.Log("converged after", n.waitFor("a holder", names, func(_ string, p *Pool) bool {
					return len(p.Members()) == len(names) && allHeld(p, anyHolder)
				}))
				old := n.pools[names[0]].Holders()[0]
				alive := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old.Node })
				n.setPartition(-1, old.Node)
				t.Log("another holder known to all after", n.waitFor("another holder", alive, func(_ string, p *Pool) bool {
					return allHeld(p, func(_ int, h Holder) bool { return h.Node != old.Node && h.Epoch > old.Epoch })
				}))
				n.setPartition(0, old.Node)
				t.Log("old holder caught up after", n.waitFor("the old holder to catch up", names, func(_ string, p *Pool) bool {
					return len(p.Members()) == len(names) && p.Holders()[0] == n.pools[alive[0]].Holders()[0]
				}))
			})
		})
	}
}

// TestPool_OverSockets: with the real transport, nodes find each other and take over the slot of a gateway that stops.
func TestPool_OverSockets(t *testing.T) {
	names := []string{"g1", "g2", "n1"}
	n := newSocketNetwork(t, names...)
	for _, name := range names {
		n.start(name, 1, make([]byte, 32))
	}

	n.waitFor("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == len(names) && allHeld(p, anyHolder) })
	old := n.pools["n1"].Holders()[0].Node
	n.stops[old]()
	rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old })
	n.waitFor("another holder", rest, func(_ string, p *Pool) bool {
		return len(p.Members()) == len(rest) && allHeld(p, func(_ int, h Holder) bool { return h.Node != old })
	})
}

// TestPool_BusyHolderKeepsSlot: a gateway whose replies are all late keeps its slot, even in a pool of two.
func TestPool_BusyHolderKeepsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}

		n.waitFor("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == len(names) && allHeld(p, anyHolder) })
		before := n.pools["g1"].Holders()[0]
		n.mu.Lock()
		n.sendDelay[n.addr(before.Node).String()] = 2 * probeTimeout
		n.mu.Unlock()

		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); <-time.After(tickInterval) {
			for _, name := range names {
				if got := n.pools[name].Holders()[0]; got != before {
					t.Fatalf("%s reports holder %+v, want %+v", name, got, before)
				}
			}
		}
	})
}

func TestPool_SlotsAreSpreadAndMoveBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2", "n1"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 2, make([]byte, 32))
		}

		spread := func(_ string, p *Pool) bool {
			return allHeld(p, anyHolder) && p.Holders()[0].Node != p.Holders()[1].Node
		}
		n.waitFor("both slots held", names, spread)
		n.stops["g2"]()

		rest := []string{"g1", "n1"}
		n.waitFor("one gateway holds both", rest, func(_ string, p *Pool) bool {
			return allHeld(p, func(_ int, h Holder) bool { return h.Node == "g1" })
		})
		kept := n.pools["n1"].Holders()[0]
		n.start("g2", 2, make([]byte, 32))
		t.Log("spread again after", n.waitFor("spread again", names, spread))
		if got := n.pools["n1"].Holders()[0]; got != kept {
			t.Errorf("slot 0 has moved to %+v", got)
		}
	})
}

// TestPool_QuickRestart: a restarted gateway takes no slot, even if it first syncs with a node whose state is
// incomplete.
func TestPool_QuickRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2", "n1"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 2, make([]byte, 32))
		}

		n.waitFor("both slots held", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && allHeld(p, anyHolder) })
		n.mu.Lock()
		n.dialDelay[n.addr("g1").String()] = 600 * time.Millisecond
		n.mu.Unlock()

		n.stops["g2"]()
		n.waitFor("one gateway holds both", []string{"n1"}, func(_ string, p *Pool) bool {
			return allHeld(p, func(_ int, h Holder) bool { return h.Node == "g1" })
		})
		kept := n.pools["n1"].Holders()
		n.start("g2", 2, make([]byte, 32))

		for range 40 {
			signal(n.pools["n1"].join)
			<-time.After(20 * time.Millisecond)
			if got := n.pools["n1"].Holders(); !slices.Equal(got, kept) {
				t.Fatalf("holders are %+v, want still %+v", got, kept)
			}
		}
	})
}

// lossyGossiper is a gossiper that drops the next update if busy is set.
type lossyGossiper struct {
	pool *Pool
	node memberlist.Node
	busy bool
}

func (f *lossyGossiper) UpdateNode(time.Duration) error {
	if f.busy {
		f.busy = false
		return errors.New("timeout")
	}
	f.node.Meta = delegate{f.pool}.NodeMeta(memberlist.MetaMaxSize)
	return nil
}

func (f *lossyGossiper) LocalNode() *memberlist.Node { return &f.node }

// TestPool_DetectsDroppedGossip: an update that memberlist dropped is not reported as accepted.
func TestPool_DetectsDroppedGossip(t *testing.T) {
	p := New(Config{Node: "g1", Gateway: true})
	list := &lossyGossiper{pool: p, busy: true}
	if p.tryGossip(list) {
		t.Error("a dropped update is reported as accepted")
	}
	if !p.tryGossip(list) {
		t.Error("an accepted update is reported as dropped")
	}

	p.updateTable(func(t *slotTable, now time.Time) { t.claim(0, ownClaim{epoch: 1}, now) })
	list.busy = true
	if p.tryGossip(list) {
		t.Error("a dropped claim is reported as accepted")
	}
}

func TestPool_LeavesGracefully(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2", "n1"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}

		n.waitFor("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && allHeld(p, anyHolder) })
		old := n.pools["n1"].Holders()[0]
		rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old.Node })
		begin := time.Now()
		go n.stops[old.Node]()

		took := n.waitFor("another holder", rest, func(_ string, p *Pool) bool {
			return allHeld(p, func(_ int, h Holder) bool { return h.Node != old.Node })
		})
		n.stops[old.Node]()
		t.Log("another holder after", took, "left after", time.Since(begin))

		took = n.waitFor("one member fewer", rest, func(_ string, p *Pool) bool { return len(p.Members()) == 2 })
		if suspected := 3 * probeInterval; took >= suspected {
			t.Errorf("no leave notice: the other members took %s, as long as for a killed node", took)
		}
	})
}

func TestPool_RejoinsAfterPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}

		n.waitFor("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == 2 && allHeld(p, anyHolder) })
		n.setPartition(1, "g2")
		n.waitFor("the partition", names, func(_ string, p *Pool) bool { return len(p.Members()) == 1 })
		n.setPartition(0, "g2")
		t.Log("rejoined after", n.waitFor("agreement after rejoining", names, func(_ string, p *Pool) bool {
			return len(p.Members()) == 2 && allHeld(p, anyHolder) && p.Holders()[0] == n.pools["g1"].Holders()[0]
		}))

		claiming := 0
		for _, m := range n.pools["g1"].Members() {
			claiming += len(m.Slots)
		}

		if claiming != 1 {
			t.Errorf("members %+v", n.pools["g1"].Members())
		}
	})
}

func TestPool_FenceUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2", "g3"}
		n := newNetwork(t, names...)
		n.fence.unreachable = true
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}

		n.waitFor("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && allHeld(p, anyHolder) })
		old := n.pools["g1"].Holders()[0]
		rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old.Node })
		n.setPartition(-1, old.Node)
		t.Log("another holder after", n.waitFor("another holder", rest, func(_ string, p *Pool) bool {
			return allHeld(p, func(_ int, h Holder) bool { return h.Node != old.Node })
		}))
		if h := n.pools[old.Node].Holders()[0]; h != old {
			t.Errorf("the isolated node reports holder %+v", h)
		}
	})
}

func TestPool_RejoinsWithSameName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "n1", "n2"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}

		n.waitFor("all members", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 })
		for _, noticed := range []bool{false, true} { // whether the others detect the failure before the restart
			n.setPartition(-1, "n2") // as if killed: the leave notice is lost
			n.stops["n2"]()
			rest := []string{"g1", "n1"}
			if noticed {
				n.waitFor("noticed", rest, func(_ string, p *Pool) bool { return len(p.Members()) == 2 })
			}

			n.setPartition(0, "n2")
			restarted := n.start("n2", 1, make([]byte, 32))
			t.Log("accepted after", n.waitFor("the new process", rest, func(_ string, p *Pool) bool {
				p.mu.Lock()
				defer p.mu.Unlock()
				m, ok := p.table.members["n2"]
				return ok && m.announced.session == restarted.table.session
			}))
			n.waitFor("held", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && allHeld(p, anyHolder) })
		}
	})
}

func TestPool_WrongKeyIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "g1", "n1", "n2")
		n.start("g1", 1, make([]byte, 32))
		n.start("n1", 1, make([]byte, 32))
		wrong := n.start("n2", 1, append(make([]byte, 31), 1))
		n.waitFor("two members", []string{"g1", "n1"},
			func(_ string, p *Pool) bool { return len(p.Members()) == 2 && allHeld(p, anyHolder) })
		<-time.After(2 * joinInterval) // let n2 try to join
		if members := n.pools["g1"].Members(); len(members) != 2 || len(wrong.Members()) != 1 {
			t.Errorf("members %+v, and %+v on the node with the wrong key", members, wrong.Members())
		}
	})
}

func TestPool_PortInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	p := New(Config{Node: "a", Addr: netip.MustParseAddr("127.0.0.1"), Port: uint16(l.Addr().(*net.TCPAddr).Port), Key: make([]byte, 32)})
	if err := p.Run(t.Context()); err == nil {
		t.Error("no error")
	}
}

// TestPool_JoinTargets: nodes that run no agent are contacted only occasionally.
func TestPool_JoinTargets(t *testing.T) {
	p := New(Config{Node: "g1", Port: 7947, Gateway: true, Log: zap.NewNop()})
	r := &runner{Pool: p}
	nodes := []NodeAddr{{"g1", netip.MustParseAddr("192.0.2.1")}, {"g2", netip.MustParseAddr("192.0.2.2")},
		{"n1", netip.MustParseAddr("192.0.2.3")}}
	p.SetCluster([]string{"g1", "g2"}, nodes, 1)
	<-p.wake
	if all, gateways := r.joinTargets(false); len(all) != 2 || gateways != 1 || all[0] != "192.0.2.2:7947" {
		t.Errorf("with a gateway missing, targets are %v", all)
	}

	p.updateTable(func(t *slotTable, now time.Time) { t.join("g2", member{joinedAt: now}) })
	<-p.wake
	if all, _ := r.joinTargets(false); len(all) != 0 {
		t.Errorf("with all gateways joined, targets are %v", all)
	}
	if all, _ := r.joinTargets(true); len(all) != 1 {
		t.Errorf("with includeOthers, targets are %v", all)
	}

	p.SetCluster([]string{"g1", "g2"}, nodes, 1)
	if len(p.wake) != 0 {
		t.Error("an unchanged cluster woke the main loop")
	}
}
