//go:build linux

package gateway

import (
	"testing"
	"time"
)

// TestFailoverBackoff: a node that took the slot of a live gateway waits longer the next time. A gateway that restarted
// is not a false alarm.
func TestFailoverBackoff(t *testing.T) {
	for name, row := range map[string]struct {
		session      uint32 // b's session when it returns; it was 2
		declaredDead bool   // by memberlist
		want         time.Duration
	}{
		"holder was busy":                        {session: 2, want: initialFailoverBackoff},
		"holder was busy and declared dead":      {session: 2, declaredDead: true, want: initialFailoverBackoff},
		"holder restarted":                       {session: 3},
		"holder was declared dead and restarted": {session: 3, declaredDead: true},
	} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
			missPings := func(at time.Time) []int {
				for range lostThreshold {
					tab.recordPing("b", false, at)
				}
				if row.declaredDead {
					tab.leave("b", now)
				}
				return tab.slotsToTake(at)
			}

			if due := missPings(now); len(due) != 1 || !tab.finishTake(0, 4, nil, now) {
				t.Fatalf("due %v: the slot of b is not taken", due)
			}
			if row.declaredDead {
				tab.join("b", member{joinedAt: now})
			}

			tab.recordAnnouncement("b", announcement{session: row.session, version: 2}, now)
			if got := tab.backoff.delay(now); got != row.want {
				t.Fatalf("delay is %s, want %s", got, row.want)
			}

			now = now.Add(initialFailoverBackoff)
			// b takes the slot back
			tab.recordAnnouncement("b", announcement{session: row.session, version: 3, claims: claims(5)}, now)
			tab.recordPing("b", true, now)

			delay := tab.backoff.delay(now)
			if delay == 0 || delay < 2*row.want {
				t.Fatalf("delay is %s after losing the slot again", delay)
			}
			if due := missPings(now); len(due) != 0 {
				t.Errorf("takes %v at once", due)
			}
			if due := missPings(now.Add(delay)); len(due) != 1 {
				t.Errorf("takes %v after %s", due, delay)
			}
			if got := tab.backoff.delay(now.Add(failoverBackoffResetAfter)); got != 0 {
				t.Errorf("delay is %s after the reset period, want 0", got)
			}
		})
	}
}

// TestFailoverBackoff_CoalescesFalseAlarms: a burst of false alarms counts once. The delay grows only if a false alarm
// occurs despite it.
func TestFailoverBackoff_CoalescesFalseAlarms(t *testing.T) {
	p := newFailoverBackoff()
	now := time.Now()
	for range 5 {
		p.recordFalseAlarm(now)
		now = now.Add(initialFailoverBackoff / 10)
	}

	if got := p.delay(now); got != initialFailoverBackoff {
		t.Errorf("delay is %s after one burst, want %s", got, initialFailoverBackoff)
	}

	for range 10 {
		now = now.Add(maxFailoverBackoff)
		p.recordFalseAlarm(now)
	}

	if got := p.delay(now); got != maxFailoverBackoff {
		t.Errorf("delay is %s after many false alarms, want %s", got, maxFailoverBackoff)
	}
}

// TestFailoverBackoff_StartsAtFirstMiss: the delay does not restart when memberlist declares the gateway dead.
func TestFailoverBackoff_StartsAtFirstMiss(t *testing.T) {
	tab, now := newTestTable(1)
	tab.backoff.recordFalseAlarm(now)
	tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
	tab.recordPing("b", false, now)
	tab.leave("b", now.Add(initialFailoverBackoff/2))
	if due := tab.slotsToTake(now.Add(initialFailoverBackoff - time.Millisecond)); len(due) != 0 {
		t.Errorf("takes %v before the delay has passed", due)
	}
	if due := tab.slotsToTake(now.Add(initialFailoverBackoff)); len(due) != 1 {
		t.Errorf("takes %v after the delay, want one slot", due)
	}
}

// TestFailoverBackoff_SlowHolder: a gateway that passes the TCP probe gets the maximum delay, whether or not it is
// still a member.
func TestFailoverBackoff_SlowHolder(t *testing.T) {
	for name, declaredDead := range map[string]bool{"a member": false, "declared dead": true} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
			tab.recordPing("b", false, now)
			if _, ok := tab.tcpProbeTargets(now)["b"]; !ok {
				t.Error("b is not a TCP probe target")
			}

			tab.backoff.slow["b"] = true
			missPings := func(at time.Time) []int {
				for range lostThreshold {
					tab.recordPing("b", false, at)
				}
				return tab.slotsToTake(at)
			}

			if declaredDead {
				tab.leave("b", now)
			}
			if due := missPings(now.Add(maxFailoverBackoff / 2)); len(due) != 0 {
				t.Errorf("takes %v from a slow holder", due)
			}
			if due := missPings(now.Add(maxFailoverBackoff)); len(due) != 1 {
				t.Errorf("takes %v after the maximum delay, want one slot", due)
			}

			tab.pending = map[int]Holder{}
			tab.backoff.slow["b"] = false
			if due := missPings(now.Add(time.Second)); len(due) != 1 {
				t.Errorf("takes %v from a holder that exited, want one slot", due)
			}
		})
	}
}

// TestFailoverBackoff_WaitsForTCPProbe: memberlist can declare a gateway dead that this node has just heard from. The
// gateway is probed before its slot is taken.
func TestFailoverBackoff_WaitsForTCPProbe(t *testing.T) {
	for name, row := range map[string]struct {
		slow      map[string]bool
		after     time.Duration
		wantSlots int
	}{
		"not probed yet":        {nil, initialFailoverBackoff / 2, 0},
		"probe never completes": {nil, initialFailoverBackoff, 1},
		"probe succeeds":        {map[string]bool{"b": true}, initialFailoverBackoff, 0},
		"probe is refused":      {map[string]bool{"b": false}, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
			tab.leave("b", now)
			tab.backoff.slow = row.slow
			if due := tab.slotsToTake(now.Add(row.after)); len(due) != row.wantSlots {
				t.Errorf("%s: takes %v after %s, want %d slots", name, due, row.after, row.wantSlots)
			}
		})
	}
}

// TestTCPProbeTargets_OnlyGatewaysProbe: the many nodes that cannot take a slot do not probe a dead gateway.
func TestTCPProbeTargets_OnlyGatewaysProbe(t *testing.T) {
	tab, now := newTestTable(1)
	tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
	tab.leave("b", now)
	if len(tab.tcpProbeTargets(now)) != 1 {
		t.Error("a gateway does not probe a dead holder")
	}
	tab.gateways = []string{"b", "c"}
	if got := tab.tcpProbeTargets(now); len(got) != 0 {
		t.Errorf("a non-gateway node probes %v", got)
	}
}

// TestFailoverBackoff_TCPProbeInFlight: pings can fail before the TCP probe completes, and gossip about the gateway
// does not clear its slow mark.
func TestFailoverBackoff_TCPProbeInFlight(t *testing.T) {
	for name, gossip := range map[string]bool{"without gossip": false, "with gossip": true} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			announced := announcement{session: 2, version: 1, claims: claims(3)}
			tab.recordAnnouncement("b", announced, now)
			tab.recordPing("b", false, now)
			tab.tcpProbeTargets(now)
			if gossip {
				tab.recordAnnouncement("b", announced, now)
			}

			for range lostThreshold {
				tab.recordPing("b", false, now)
			}

			if due := tab.slotsToTake(now); len(due) != 0 {
				t.Errorf("%s: takes %v before the TCP probe completed", name, due)
			}
		})
	}
}
