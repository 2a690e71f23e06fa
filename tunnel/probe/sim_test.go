//go:build linux

package probe

import (
	"math/rand/v2"
	"net/netip"
	"sort"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/tunnel"
)

const ms = time.Millisecond

// simulation is a discrete-event simulation of an initiator, a responder and the path between them.
type simulation struct {
	t                *testing.T
	now              time.Duration
	initiator        *initiator
	responder        *responder
	initiatorStopped bool
	responderStopped bool
	path             func(now time.Duration, size int, toResponder bool) (delay time.Duration, ok bool)
	inFlight         []inFlightMessage
	requests         int // sent
	deviceMTU        int // of the initiator's device; 0 is unlimited
	changes          []stateChange
}

type inFlightMessage struct {
	at          time.Duration
	m           message
	toResponder bool
}

type stateChange struct {
	at        time.Duration
	initiator bool
	state     State
}

func losslessPath(rtt time.Duration) func(time.Duration, int, bool) (time.Duration, bool) {
	return func(time.Duration, int, bool) (time.Duration, bool) { return rtt / 2, true }
}

func addresses() (a, b netip.Addr) { return tunnel.SlotAddr("a", 0), tunnel.SlotAddr("b", 0) }

func newSimulation(t *testing.T, maxA, maxB int) *simulation {
	a, b := addresses()
	return &simulation{
		t:         t,
		now:       time.Second,
		initiator: newInitiator(Target{Key: Key{Peer: "b"}, Local: a, Remote: b, Initiate: true, MaxMTU: maxA}, 4711, time.Second),
		responder: newResponder(Target{Key: Key{Peer: "a"}, Local: b, Remote: a, MaxMTU: maxB}, 815, time.Second),
		path:      losslessPath(20 * ms),
	}
}

func (sim *simulation) send(messages []message, toResponder bool) {
	for _, m := range messages {
		if toResponder && sim.deviceMTU > 0 && m.size > sim.deviceMTU {
			sim.initiator.handleTooBig(sim.now, m)
			continue
		}
		if m.kind == kindRequest {
			sim.requests++
		}
		if delay, ok := sim.path(sim.now, m.size, toResponder); ok {
			sim.inFlight = append(sim.inFlight, inFlightMessage{sim.now + delay, m, toResponder})
		}
	}
	sort.SliceStable(sim.inFlight, func(i, j int) bool { return sim.inFlight[i].at < sim.inFlight[j].at })
}

// run advances the simulation by d.
func (sim *simulation) run(d time.Duration) {
	sim.runUntil(d, func() bool { return false })
}

// runUntil advances the simulation until done returns true or limit has passed, and returns the elapsed time.
func (sim *simulation) runUntil(limit time.Duration, done func() bool) time.Duration {
	begin := sim.now
	for steps := 0; sim.now < begin+limit && !done(); steps++ {
		if steps > 1_000_000 {
			sim.t.Fatal("the simulation does not advance")
		}
		sim.step(begin + limit)
	}
	return sim.now - begin
}

func (sim *simulation) step(end time.Duration) {
	at := end
	if !sim.initiatorStopped {
		at = min(at, sim.initiator.next())
	}
	if !sim.responderStopped {
		at = min(at, sim.responder.next())
	}
	if len(sim.inFlight) > 0 {
		at = min(at, sim.inFlight[0].at)
	}

	sim.now = max(sim.now, at)
	before := [2]State{sim.initiator.state(), sim.responder.state()}
	if len(sim.inFlight) > 0 && sim.inFlight[0].at <= sim.now {
		f := sim.inFlight[0]
		sim.inFlight = sim.inFlight[1:]
		if f.toResponder && !sim.responderStopped {
			sim.send(sim.responder.receive(sim.now, f.m, nil), false)
		}
		if !f.toResponder && !sim.initiatorStopped {
			sim.send(sim.initiator.receive(sim.now, f.m, nil), true)
		}
	}

	if !sim.initiatorStopped && sim.initiator.next() <= sim.now {
		sim.send(sim.initiator.tick(sim.now, nil), true)
	}
	if !sim.responderStopped && sim.responder.next() <= sim.now {
		sim.send(sim.responder.tick(sim.now, nil), false)
	}

	for n, now := range [2]State{sim.initiator.state(), sim.responder.state()} {
		if now.Up != before[n].Up || now.MTU != before[n].MTU || now.LargeLost != before[n].LargeLost {
			sim.changes = append(sim.changes, stateChange{sim.now, n == 0, now})
		}
	}
}

func (sim *simulation) bothUp() bool   { return sim.initiator.up && sim.responder.view.Up }
func (sim *simulation) bothDown() bool { return !sim.initiator.up && !sim.responder.view.Up }

func (sim *simulation) expectUp() {
	sim.t.Helper()
	sim.run(5 * time.Second)
	if !sim.bothUp() {
		sim.t.Fatalf("not up: %+v and %+v", sim.initiator.state(), sim.responder.state())
	}
}

func TestPath_ComesUpAndFindsMTU(t *testing.T) {
	for name, row := range map[string]struct {
		rtt        time.Duration
		maxA, maxB int
		pathMTU    int
		want       int // lower bound; the result may be up to 8 more
	}{
		"equal devices":               {20 * ms, 1420, 1420, 9000, 1420},
		"the smaller device wins":     {20 * ms, 8920, 1420, 9000, 1420},
		"the path is smaller":         {20 * ms, 8920, 8920, 1380, 1373},
		"jumbo":                       {20 * ms, 8920, 8920, 8920, 8920},
		"only the base MTU passes":    {20 * ms, 1420, 1420, 1200, 1200},
		"a device below the base MTU": {20 * ms, 1180, 1420, 9000, 1180},
		"high RTT":                    {500 * ms, 1420, 1420, 1400, 1393},
		"MaxMTU unset":                {20 * ms, 0, 0, 9000, 1200},
	} {
		t.Run(name, func(t *testing.T) {
			sim := newSimulation(t, row.maxA, row.maxB)
			sim.path = func(_ time.Duration, size int, _ bool) (time.Duration, bool) { return row.rtt / 2, size <= row.pathMTU }
			up := sim.runUntil(10*time.Second, sim.bothUp)
			sim.run(20 * time.Second)

			for _, s := range []State{sim.initiator.state(), sim.responder.state()} {
				if !s.Up || !s.Ever || s.LargeLost || s.MTU < row.want || s.MTU > row.want+8 || s.MTU > row.pathMTU {
					t.Errorf("state %+v, want up with %d", s, row.want)
				}
				if s.RTT < row.rtt || s.RTT > row.rtt+ms {
					t.Errorf("round trip %v, want %v", s.RTT, row.rtt)
				}
			}

			if limit := 350*ms + 4*row.rtt; up > limit {
				t.Errorf("up after %v, want %v", up, limit)
			}

			for _, c := range sim.changes {
				if !c.state.Up && c.at > time.Second+up {
					t.Errorf("down at %v", c.at)
				}
			}
		})
	}
}

func TestPath_FailsAndRecovers(t *testing.T) {
	for name, row := range map[string]struct {
		rtt                     time.Duration
		dead                    func(toResponder bool) bool
		wantDownIn, wantUpAgain time.Duration
	}{
		"both ways":         {10 * ms, func(bool) bool { return true }, 1750 * ms, 600 * ms},
		"both ways, 50 ms":  {50 * ms, func(bool) bool { return true }, 1750 * ms, 600 * ms},
		"requests":          {50 * ms, func(to bool) bool { return to }, 1750 * ms, 600 * ms},
		"replies":           {50 * ms, func(to bool) bool { return !to }, 1750 * ms, 600 * ms},
		"both ways, 500 ms": {500 * ms, func(bool) bool { return true }, 2000 * ms, 2500 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			var worstDown, worstUp time.Duration
			for offset := range 30 { // of the failure within a probe interval
				sim := newSimulation(t, 1420, 1420)
				sim.path = losslessPath(row.rtt)
				sim.expectUp()
				sim.run(time.Duration(offset) * 37 * ms)
				sim.path = func(_ time.Duration, _ int, to bool) (time.Duration, bool) { return row.rtt / 2, !row.dead(to) }
				worstDown = max(worstDown, sim.runUntil(5*time.Second, sim.bothDown))
				sim.run(time.Duration(offset)*41*ms + 3*time.Second)
				if !sim.bothDown() || sim.initiator.largeLost {
					t.Fatalf("not down: %+v", sim.initiator.state())
				}

				sim.path = losslessPath(row.rtt)
				worstUp = max(worstUp, sim.runUntil(5*time.Second, sim.bothUp))
				sim.run(5 * time.Second)
				if !sim.bothUp() || sim.initiator.mtu != 1420 || sim.responder.view.MTU != 1420 {
					t.Fatalf("after recovery: %+v and %+v", sim.initiator.state(), sim.responder.state())
				}
			}

			t.Logf("down on both sides after %v at most, up after %v", worstDown, worstUp)
			if worstDown > row.wantDownIn || worstUp > row.wantUpAgain {
				t.Errorf("want down after %v and up after %v", row.wantDownIn, row.wantUpAgain)
			}
		})
	}
}

func TestPath_NoFalseAlarms(t *testing.T) {
	random := func() *rand.Rand { return rand.New(rand.NewPCG(1, 2)) }
	for name, path := range map[string]func(r *rand.Rand, now time.Duration) (time.Duration, bool){
		"500 ms round trip": func(*rand.Rand, time.Duration) (time.Duration, bool) { return 250 * ms, true },
		"10 to 500 ms": func(r *rand.Rand, _ time.Duration) (time.Duration, bool) {
			return time.Duration(5+r.IntN(245)) * ms, true
		},
		"5 % lost each way": func(r *rand.Rand, _ time.Duration) (time.Duration, bool) { return 10 * ms, r.IntN(100) >= 5 },
		"400 ms outages": func(_ *rand.Rand, now time.Duration) (time.Duration, bool) {
			return 10 * ms, now%(7*time.Second) > 400*ms
		},
		"jumps by 450 ms": func(_ *rand.Rand, now time.Duration) (time.Duration, bool) {
			return 10*ms + now/(20*time.Second)%2*225*ms, true
		},
		"5 % lost, high RTT":     func(r *rand.Rand, _ time.Duration) (time.Duration, bool) { return 250 * ms, r.IntN(100) >= 5 },
		"reordered within 80 ms": func(r *rand.Rand, _ time.Duration) (time.Duration, bool) { return time.Duration(r.IntN(80)) * ms, true },
	} {
		t.Run(name, func(t *testing.T) {
			sim := newSimulation(t, 1420, 1420)
			r := random()
			sim.path = func(now time.Duration, _ int, _ bool) (time.Duration, bool) { return path(r, now) }
			sim.runUntil(20*time.Second, func() bool { return sim.bothUp() && sim.initiator.mtu == 1420 && sim.responder.view.MTU == 1420 })
			sim.changes = nil
			sim.run(30 * time.Minute)
			if len(sim.changes) > 0 {
				t.Errorf("%d changes, first %+v", len(sim.changes), sim.changes[0])
			}
		})
	}
}

func TestPath_BlackHole(t *testing.T) {
	for name, row := range map[string]struct {
		pathMTU int
		wantUp  bool
		wantMTU int
		within  time.Duration
	}{
		"large packets only":         {1300, true, 1200, 1500 * ms},
		"all but small packets":      {600, false, 0, 2000 * ms},
		"just below the current MTU": {1419, true, 1200, 1500 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			sim := newSimulation(t, 1420, 1420)
			sim.expectUp()
			sim.path = func(_ time.Duration, size int, _ bool) (time.Duration, bool) { return 10 * ms, size <= row.pathMTU }
			took := sim.runUntil(5*time.Second, func() bool {
				if row.wantUp {
					return sim.responder.view.MTU == row.wantMTU
				}
				return sim.initiator.largeLost && sim.responder.view.LargeLost && sim.bothDown()
			})

			t.Logf("found after %v", took)
			if took > row.within || sim.initiator.up != row.wantUp || sim.responder.view.Up != row.wantUp {
				t.Errorf("after %v: %+v and %+v, want up=%v within %v", took, sim.initiator.state(),
					sim.responder.state(), row.wantUp, row.within)
			}

			sim.run(10 * time.Second)
			if sim.initiator.up != row.wantUp || (row.wantUp && (sim.initiator.mtu <= row.pathMTU-8 || sim.initiator.mtu > row.pathMTU)) {
				t.Errorf("later %+v, want up=%v with nearly %d", sim.initiator.state(), row.wantUp, row.pathMTU)
			}

			sim.path = losslessPath(20 * ms)
			sim.run(6 * time.Minute) // long enough for the next search
			if !sim.bothUp() || sim.initiator.mtu != 1420 {
				t.Errorf("after recovery: %+v", sim.initiator.state())
			}
		})
	}
}

func TestPath_IdleRequestRate(t *testing.T) {
	sim := newSimulation(t, 1420, 1420)
	sim.expectUp()
	sim.requests = 0
	sim.run(10 * time.Minute)
	if rate := float64(sim.requests) / 600; rate > 1.6 {
		t.Errorf("%.2f requests per second", rate)
	}
}

func TestPath_RestartsDoNotFlap(t *testing.T) {
	sim := newSimulation(t, 1420, 1420)
	sim.expectUp()
	sim.changes = nil
	sim.initiator = newInitiator(sim.initiator.target, 12345, sim.now)
	sim.run(5 * time.Second)
	sim.responder = newResponder(sim.responder.target, 54321, sim.now)
	sim.run(5 * time.Second)

	for _, c := range sim.changes {
		if !c.state.Up {
			t.Errorf("down at %v: %+v", c.at, c)
		}
	}

	if !sim.bothUp() {
		t.Errorf("%+v and %+v", sim.initiator.state(), sim.responder.state())
	}
}

func TestPath_IgnoresForgedMessages(t *testing.T) {
	sim := newSimulation(t, 1420, 1420)
	sim.expectUp()
	state := sim.responder.state()
	forged := message{kind: kindRequest, flags: flagLargeLost, seq: 1 << 30, size: 1420, mtu: 68, nonce: 99, echo: 98}
	out := sim.responder.receive(sim.now, forged, nil)
	if got := sim.responder.state(); got != state {
		t.Errorf("state %+v, want %+v", got, state)
	}
	if len(out) != 1 || out[0].size > forged.size || out[0].kind != kindReply {
		t.Errorf("replies %+v, want one, not larger than the request", out)
	}

	for _, m := range []message{{kind: kindReply, seq: sim.initiator.seq, size: 1420, echo: 98, nonce: 1},
		{kind: kindReply, seq: 1 << 30, size: 1420, echo: 4711, nonce: 1}} {
		if out := sim.initiator.receive(sim.now, m, nil); len(out) > 0 || sim.initiator.peerNonce != 815 {
			t.Errorf("forged reply %+v was accepted: %+v", m, out)
		}
	}
}

func TestResponder_AnswersAtALimitedRate(t *testing.T) {
	sim := newSimulation(t, 1420, 1420)
	replies := 0
	for n := range 10_000 {
		replies += len(sim.responder.receive(time.Minute+time.Duration(n)*ms/10,
			message{kind: kindRequest, seq: uint32(n), size: 1420, nonce: 99}, nil))
	}
	if replies > 2*maxRepliesPerTarget+1 {
		t.Errorf("%d replies in a second", replies)
	}
}

func TestInitiator_DeviceRejectsLargePackets(t *testing.T) {
	sim := newSimulation(t, 1420, 1420)
	sim.expectUp()
	sim.deviceMTU = 1300
	sim.changes = nil
	sim.run(20 * time.Second)

	for _, c := range sim.changes {
		if !c.state.Up {
			t.Errorf("down: %+v", c)
		}
	}

	if !sim.initiator.up || sim.initiator.mtu > 1300 || sim.initiator.mtu < 1292 {
		t.Errorf("%+v", sim.initiator.state())
	}
}

// TestInitiator_DeviceShrinks: large packets passed only as fragments. After the device's MTU is lowered, the initiator
// never uses an MTU that the path does not carry unfragmented.
func TestInitiator_DeviceShrinks(t *testing.T) {
	sim := newSimulation(t, 8920, 8920)
	sim.path = func(_ time.Duration, size int, _ bool) (time.Duration, bool) {
		return 10 * ms, size > 1440 || size <= 1300
	}
	sim.expectUp()
	if sim.initiator.mtu != 8920 {
		t.Fatalf("MTU %d, want 8920", sim.initiator.mtu)
	}

	smaller := sim.initiator.target
	smaller.MaxMTU = 1440
	sim.initiator.setTarget(sim.now, smaller)
	highest := sim.initiator.mtu
	sim.runUntil(5*time.Second, func() bool {
		highest = max(highest, sim.initiator.mtu)
		return !sim.initiator.up
	})
	if !sim.bothUp() || highest > 1300 || sim.initiator.mtu <= tunnel.BaseMTU {
		t.Errorf("up %t, MTU %d and %d at most; want up, more than %d, and never more than the path carries",
			sim.initiator.up, sim.initiator.mtu, highest, tunnel.BaseMTU)
	}
}

func TestSample_ProbesRarelyAtFixedSize(t *testing.T) {
	sim := newSimulation(t, 1380, 0)
	sim.initiator.target.Slot = -1
	sim.initiator.mtu = sim.initiator.baseMTU()
	sim.expectUp()
	sim.requests = 0
	sim.run(time.Minute)
	if sim.requests > 13 || sim.initiator.mtu != 1380 {
		t.Errorf("%d requests a minute of %d bytes", sim.requests, sim.initiator.mtu)
	}

	sim.path = func(_ time.Duration, size int, _ bool) (time.Duration, bool) { return 10 * ms, size < 1300 }
	sim.run(8 * time.Second)
	if s := sim.initiator.state(); s.Up || !s.LargeLost {
		t.Errorf("%+v, want large packets lost", s)
	}
}

func TestClock_PausesWhileStalled(t *testing.T) {
	start := time.Unix(1000, 0)
	c := clock{last: start, due: 700 * ms}
	if now, stalled := c.advance(start.Add(710 * ms)); now != 710*ms || stalled {
		t.Errorf("on time: %v %v", now, stalled)
	}
	c.due = 1410 * ms
	if now, stalled := c.advance(start.Add(time.Hour)); now != 1460*ms || !stalled {
		t.Errorf("after an hour: %v %v", now, stalled)
	}
}

// TestPath_CountsLossesOnceItIsUp: requests sent before the responder started, or while the path was down, do not count
// as loss once it is up.
func TestPath_CountsLossesOnceItIsUp(t *testing.T) {
	sim := newSimulation(t, 1420, 1420)
	lossless := func(when string) {
		t.Helper()
		for range 20 {
			sim.run(500 * ms)
			a := sim.initiator.state()
			b := sim.responder.state()
			if !a.Up || !b.Up || a.LossPercent+b.LossPercent > 0 {
				t.Fatalf("%s: %+v and %+v", when, a, b)
			}
		}
	}

	sim.responderStopped = true
	sim.run(10 * time.Second)
	sim.responderStopped = false
	sim.runUntil(5*time.Second, sim.bothUp)
	sim.runUntil(5*time.Second, func() bool { return sim.responder.view.LossPercent == 0 }) // the next request carries the new value
	lossless("the responder started late")
	sim.path = func(time.Duration, int, bool) (time.Duration, bool) { return 0, false }
	sim.runUntil(5*time.Second, sim.bothDown)
	sim.run(10 * time.Second)
	if got := sim.initiator.state().LossPercent; got < 50 {
		t.Errorf("a dead path reports %d%% loss", got)
	}

	sim.path = losslessPath(20 * ms)
	sim.runUntil(5*time.Second, sim.bothUp)
	sim.runUntil(5*time.Second, func() bool { return sim.responder.view.LossPercent == 0 })
	lossless("the path recovered")
	n := 0
	sim.path = func(_ time.Duration, _ int, to bool) (time.Duration, bool) {
		if to {
			n++
		}
		return 10 * ms, !to || n%10 > 0
	}

	sim.run(2 * time.Minute)
	if got := sim.initiator.state().LossPercent; got < 3 || got > 20 {
		t.Errorf("a path that loses one in ten requests reports %d%% loss", got)
	}
}

// TestPath_ResetsLossesAfterFailover: requests that a failed gateway did not answer do not count as loss, even if its
// successor replies before the path goes down.
func TestPath_ResetsLossesAfterFailover(t *testing.T) {
	sim := newSimulation(t, 1420, 1420)
	sim.runUntil(5*time.Second, sim.bothUp)
	sim.run(10 * time.Second)
	sim.responderStopped = true
	sim.runUntil(5*time.Second, func() bool { return sim.initiator.lostRounds >= 2 })
	if s := sim.initiator.state(); !s.Up || s.LossPercent == 0 {
		t.Fatalf("before the takeover: %+v, want a path that is up and has losses", s)
	}

	sim.responderStopped = false
	sim.responder = newResponder(sim.responder.target, 54321, sim.now)
	sim.run(5 * time.Second)
	a := sim.initiator.state()
	b := sim.responder.state()
	if !a.Up || !b.Up || a.LossPercent+b.LossPercent > 0 {
		t.Errorf("after the takeover: %+v and %+v", a, b)
	}
}
