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

// fence is a Fence in memory.
type fence struct {
	mu    sync.Mutex
	away  bool
	epoch [MaxSlots]uint64
	node  [MaxSlots]string
}

func (f *fence) Take(_ context.Context, slot int, node string) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.away {
		return 0, fmt.Errorf("take slot %d: %w", slot, ErrUnreachable)
	}
	f.epoch[slot]++
	f.node[slot] = node
	return f.epoch[slot], nil
}

// held reports whether every slot has a holder that satisfies ok.
func held(p *Pool, ok func(slot int, h Holder) bool) bool {
	holders := p.Holders()
	for slot, h := range holders {
		if h.Node == "" || !ok(slot, h) {
			return false
		}
	}
	return len(holders) > 0
}

func anybody(int, Holder) bool { return true }

func TestPool_KilledHolderIsReplaced(t *testing.T) {
	for _, names := range [][]string{{"g1", "g2", "n1"}, {"g1", "g2"}, {"g1", "g2", "g3", "n1", "n2", "n3"}} {
		t.Run(fmt.Sprint(len(names), " nodes"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, names...)
				for _, name := range names {
					n.start(name, 1, make([]byte, 32))
				}
				t.Log("all members and held after", n.await("a holder", names, func(_ string, p *Pool) bool {
					return len(p.Members()) == len(names) && held(p, anybody)
				}))
				old := n.pools[names[0]].Holders()[0]
				alive := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old.Node })
				n.cut(-1, old.Node)
				t.Log("another holder known to all after", n.await("another holder", alive, func(_ string, p *Pool) bool {
					return held(p, func(_ int, h Holder) bool { return h.Node != old.Node && h.Epoch > old.Epoch })
				}))
				n.cut(0, old.Node)
				t.Log("the old one follows after", n.await("following", names, func(_ string, p *Pool) bool {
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
	n.await("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == len(names) && held(p, anybody) })
	old := n.pools["n1"].Holders()[0].Node
	n.stops[old]()
	rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old })
	n.await("another holder", rest, func(_ string, p *Pool) bool {
		return len(p.Members()) == len(rest) && held(p, func(_ int, h Holder) bool { return h.Node != old })
	})
}

// TestPool_BusyHolderStays: a gateway whose node is so busy that each answer comes late keeps its slot, also of two.
func TestPool_BusyHolderStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}
		n.await("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == len(names) && held(p, anybody) })
		before := n.pools["g1"].Holders()[0]
		n.mu.Lock()
		n.lag[n.addr(before.Node).String()] = 2 * probeTimeout
		n.mu.Unlock()
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); <-time.After(tickEvery) {
			for _, name := range names {
				if now := n.pools[name].Holders()[0]; now != before {
					t.Fatalf("%s says that %+v has the slot, want still %+v", name, now, before)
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
			return held(p, anybody) && p.Holders()[0].Node != p.Holders()[1].Node
		}
		n.await("both slots held", names, spread)
		n.stops["g2"]()
		rest := []string{"g1", "n1"}
		n.await("one gateway holds both", rest, func(_ string, p *Pool) bool {
			return held(p, func(_ int, h Holder) bool { return h.Node == "g1" })
		})
		kept := n.pools["n1"].Holders()[0]
		n.start("g2", 2, make([]byte, 32))
		t.Log("spread again after", n.await("spread again", names, spread))
		if got := n.pools["n1"].Holders()[0]; got != kept {
			t.Errorf("slot 0 has moved to %+v", got)
		}
	})
}

// TestPool_BackAtOnce: a gateway that is back at once hears first from a node that has not been told all yet.
func TestPool_BackAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2", "n1"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 2, make([]byte, 32))
		}
		n.await("both slots held", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && held(p, anybody) })
		n.mu.Lock()
		n.slow[n.addr("g1").String()] = 600 * time.Millisecond
		n.mu.Unlock()
		n.stops["g2"]()
		n.await("one gateway holds both", []string{"n1"}, func(_ string, p *Pool) bool {
			return held(p, func(_ int, h Holder) bool { return h.Node == "g1" })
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

// forgetful is a memberlist that is busy with something else when the first update comes.
type forgetful struct {
	pool *Pool
	node memberlist.Node
	busy bool
}

func (f *forgetful) UpdateNode(time.Duration) error {
	if f.busy {
		f.busy = false
		return errors.New("timeout")
	}
	f.node.Meta = delegate{f.pool}.NodeMeta(memberlist.MetaMaxSize)
	return nil
}

func (f *forgetful) LocalNode() *memberlist.Node { return &f.node }

// TestPool_SaysItAgain: what memberlist forgets to gossip is not taken to be said.
func TestPool_SaysItAgain(t *testing.T) {
	p := New(Config{Node: "g1", Gateway: true})
	list := &forgetful{pool: p, busy: true}
	if p.update(list) {
		t.Error("an update that was forgotten counts as said")
	}
	if !p.update(list) {
		t.Error("an update that was taken does not count")
	}
	p.change(func(t *table, now time.Time) { t.claim(0, ownClaim{epoch: 1}, now) })
	if list.busy = true; p.update(list) {
		t.Error("the claim was forgotten, and counts as said")
	}
}

func TestPool_LeavesGracefully(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2", "n1"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}
		n.await("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && held(p, anybody) })
		old := n.pools["n1"].Holders()[0]
		rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old.Node })
		begin := time.Now()
		go n.stops[old.Node]()
		took := n.await("another holder", rest, func(_ string, p *Pool) bool {
			return held(p, func(_ int, h Holder) bool { return h.Node != old.Node })
		})
		n.stops[old.Node]()
		t.Log("another holder after", took, "left after", time.Since(begin))
		took = n.await("one member fewer", rest, func(_ string, p *Pool) bool { return len(p.Members()) == 2 })
		if suspected := 3 * probeInterval; took >= suspected {
			t.Errorf("it has not said goodbye: the others knew after %s, as of one that was killed", took)
		}
	})
}

func TestPool_PartsAndRejoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}
		n.await("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == 2 && held(p, anybody) })
		n.cut(1, "g2")
		n.await("parted", names, func(_ string, p *Pool) bool { return len(p.Members()) == 1 })
		n.cut(0, "g2")
		t.Log("rejoined after", n.await("rejoined, of one mind", names, func(_ string, p *Pool) bool {
			return len(p.Members()) == 2 && held(p, anybody) && p.Holders()[0] == n.pools["g1"].Holders()[0]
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

func TestPool_FenceOutOfReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "g2", "g3"}
		n := newNetwork(t, names...)
		n.fence.away = true
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}
		n.await("a holder", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && held(p, anybody) })
		old := n.pools["g1"].Holders()[0]
		rest := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == old.Node })
		n.cut(-1, old.Node)
		t.Log("another holder after", n.await("another holder", rest, func(_ string, p *Pool) bool {
			return held(p, func(_ int, h Holder) bool { return h.Node != old.Node })
		}))
		if h := n.pools[old.Node].Holders()[0]; h != old {
			t.Errorf("the one that is cut off sees %+v", h)
		}
	})
}

func TestPool_ComesBackUnderItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"g1", "n1", "n2"}
		n := newNetwork(t, names...)
		for _, name := range names {
			n.start(name, 1, make([]byte, 32))
		}
		n.await("all members", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 })
		for _, noticed := range []bool{false, true} { // by the others, before the return
			n.cut(-1, "n2") // as if killed: no word of goodbye
			n.stops["n2"]()
			rest := []string{"g1", "n1"}
			if noticed {
				n.await("noticed", rest, func(_ string, p *Pool) bool { return len(p.Members()) == 2 })
			}
			n.cut(0, "n2")
			again := n.start("n2", 1, make([]byte, 32))
			t.Log("accepted after", n.await("the new process", rest, func(_ string, p *Pool) bool {
				p.mu.Lock()
				defer p.mu.Unlock()
				m, ok := p.table.members["n2"]
				return ok && m.said.session == again.table.session
			}))
			n.await("held", names, func(_ string, p *Pool) bool { return len(p.Members()) == 3 && held(p, anybody) })
		}
	})
}

func TestPool_WrongKeyIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "g1", "n1", "n2")
		n.start("g1", 1, make([]byte, 32))
		n.start("n1", 1, make([]byte, 32))
		wrong := n.start("n2", 1, append(make([]byte, 31), 1))
		n.await("two members", []string{"g1", "n1"}, func(_ string, p *Pool) bool { return len(p.Members()) == 2 && held(p, anybody) })
		<-time.After(2 * joinEvery) // it tries
		if members := n.pools["g1"].Members(); len(members) != 2 || len(wrong.Members()) != 1 {
			t.Errorf("members %+v, and %+v of the one with the wrong key", members, wrong.Members())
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

// TestPool_Missing: nodes on which no agent runs are not asked all the time.
func TestPool_Missing(t *testing.T) {
	p := New(Config{Node: "g1", Port: 7947, Gateway: true, Log: zap.NewNop()})
	r := &run{Pool: p}
	nodes := []NodeAddr{{"g1", netip.MustParseAddr("192.0.2.1")}, {"g2", netip.MustParseAddr("192.0.2.2")}, {"n1", netip.MustParseAddr("192.0.2.3")}}
	p.SetCluster([]string{"g1", "g2"}, nodes, 1)
	<-p.wake
	if all, gateways := r.missing(false); len(all) != 2 || gateways != 1 || all[0] != "192.0.2.2:7947" {
		t.Errorf("without the other gateway it asks %v", all)
	}
	p.change(func(t *table, now time.Time) { t.join("g2", member{since: now}) })
	<-p.wake
	if all, _ := r.missing(false); len(all) != 0 {
		t.Errorf("with all gateways it asks %v", all)
	}
	if all, _ := r.missing(true); len(all) != 1 {
		t.Errorf("now and then it asks %v", all)
	}
	p.SetCluster([]string{"g1", "g2"}, nodes, 1)
	if len(p.wake) != 0 {
		t.Error("the same cluster is news")
	}
}
