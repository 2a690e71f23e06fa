//go:build linux

package gateway

import (
	"testing"
	"time"
)

// TestPatience: who has taken the slot of a gateway that lived waits longer the next time; who is back after its end is no false alarm.
func TestPatience(t *testing.T) {
	for name, row := range map[string]struct {
		back     uint32 // its session when it is heard again; it was 2
		departed bool   // the pool counts it as dead
		want     time.Duration
	}{
		"it was only busy":                     {back: 2, want: patienceFirst},
		"it was busy, and the pool gave it up": {back: 2, departed: true, want: patienceFirst},
		"it had ended":                         {back: 3},
		"it had ended, and the pool knew":      {back: 3, departed: true},
	} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.hear("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
			silence := func(at time.Time) []int {
				for range lostAfter {
					tab.pinged("b", false, at)
				}
				if row.departed {
					tab.leave("b", now)
				}
				return tab.due(at)
			}
			if due := silence(now); len(due) != 1 || !tab.taken(0, 4, nil, now) {
				t.Fatalf("due %v: the slot of b is not taken", due)
			}
			if row.departed {
				tab.join("b", member{since: now})
			}
			tab.hear("b", announcement{session: row.back, version: 2}, now)
			if got := tab.patient.more(now); got != row.want {
				t.Fatalf("waits %s more, want %s", got, row.want)
			}
			now = now.Add(patienceFirst)
			tab.hear("b", announcement{session: row.back, version: 3, claims: claims(5)}, now) // it takes the slot back
			tab.pinged("b", true, now)
			patient := tab.patient.more(now)
			if patient == 0 || patient < 2*row.want {
				t.Fatalf("waits %s more after losing the slot in turn", patient)
			}
			if due := silence(now); len(due) != 0 {
				t.Errorf("takes %v at once", due)
			}
			if due := silence(now.Add(patient)); len(due) != 1 {
				t.Errorf("takes %v after %s", due, patient)
			}
			if more := tab.patient.more(now.Add(calmAfter)); more != 0 {
				t.Errorf("waits %s more after a calm time", more)
			}
		})
	}
}

// TestPatience_OneMoment: a busy moment in which several slots go back and forth counts once; only who has waited in vain waits longer.
func TestPatience_OneMoment(t *testing.T) {
	p, now := newPatience(), time.Now()
	for range 5 {
		p.falseAlarm(now)
		now = now.Add(patienceFirst / 10)
	}
	if more := p.more(now); more != patienceFirst {
		t.Errorf("waits %s more after one moment, want %s", more, patienceFirst)
	}
	for range 10 {
		now = now.Add(patienceMost)
		p.falseAlarm(now)
	}
	if more := p.more(now); more != patienceMost {
		t.Errorf("waits %s more after many, want %s", more, patienceMost)
	}
}

// TestPatience_SinceItIsSilent: that the pool, too, gives up a gateway does not begin its time anew.
func TestPatience_SinceItIsSilent(t *testing.T) {
	tab, now := newTestTable(1)
	tab.patient.falseAlarm(now)
	tab.hear("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
	tab.pinged("b", false, now)
	tab.leave("b", now.Add(patienceFirst/2))
	if due := tab.due(now.Add(patienceFirst - time.Millisecond)); len(due) != 0 {
		t.Errorf("takes %v before its time is over", due)
	}
	if due := tab.due(now.Add(patienceFirst)); len(due) != 1 {
		t.Errorf("takes %v when its time is over", due)
	}
}

// TestPatience_Slow: a gateway whose node answers for it is not dead yet, whether the pool counts it as a member or not.
func TestPatience_Slow(t *testing.T) {
	for name, departed := range map[string]bool{"a member": false, "given up by the pool": true} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.hear("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
			tab.pinged("b", false, now)
			if _, ok := tab.silent(now)["b"]; !ok {
				t.Error("nobody asks the node of b")
			}
			tab.patient.slow["b"] = true
			silence := func(at time.Time) []int {
				for range lostAfter {
					tab.pinged("b", false, at)
				}
				return tab.due(at)
			}
			if departed {
				tab.leave("b", now)
			}
			if due := silence(now.Add(patienceMost / 2)); len(due) != 0 {
				t.Errorf("takes %v from one that is slow", due)
			}
			if due := silence(now.Add(patienceMost)); len(due) != 1 {
				t.Errorf("takes %v from one that never answered again", due)
			}
			tab.pending = map[int]Holder{}
			tab.patient.slow["b"] = false
			if due := silence(now.Add(time.Second)); len(due) != 1 {
				t.Errorf("takes %v from one that has ended", due)
			}
		})
	}
}

// TestPatience_KnocksFirst: the pool can give up a gateway that this node has just heard. Its node is asked before its slot is taken.
func TestPatience_KnocksFirst(t *testing.T) {
	for name, row := range map[string]struct {
		slow  map[string]bool
		after time.Duration
		takes int
	}{
		"not asked yet":         {nil, patienceFirst / 2, 0},
		"the knock never ends":  {nil, patienceFirst, 1},
		"its node answers":      {map[string]bool{"b": true}, patienceFirst, 0},
		"its process has ended": {map[string]bool{"b": false}, 0, 1},
	} {
		tab, now := newTestTable(1)
		tab.hear("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
		tab.leave("b", now)
		tab.patient.slow = row.slow
		if due := tab.due(now.Add(row.after)); len(due) != row.takes {
			t.Errorf("%s: takes %v after %s, want %d slots", name, due, row.after, row.takes)
		}
	}
}

// TestSilent_OnlyGatewaysAsk: the many nodes that can take no slot leave a gateway in peace that has just gone.
func TestSilent_OnlyGatewaysAsk(t *testing.T) {
	tab, now := newTestTable(1)
	tab.hear("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
	tab.leave("b", now)
	if len(tab.silent(now)) != 1 {
		t.Error("a gateway does not ask for another that is gone")
	}
	tab.gateways = []string{"b", "c"}
	if got := tab.silent(now); len(got) != 0 {
		t.Errorf("a plain node asks for %v", got)
	}
}

// TestPatience_KnockUnderWay: pings can fail faster than a knock ends, and gossip of a gateway does not undo what its node has answered.
func TestPatience_KnockUnderWay(t *testing.T) {
	for name, gossip := range map[string]bool{"nothing is heard": false, "gossip comes between": true} {
		tab, now := newTestTable(1)
		said := announcement{session: 2, version: 1, claims: claims(3)}
		tab.hear("b", said, now)
		tab.pinged("b", false, now)
		tab.silent(now)
		if gossip {
			tab.hear("b", said, now)
		}
		for range lostAfter {
			tab.pinged("b", false, now)
		}
		if due := tab.due(now); len(due) != 0 {
			t.Errorf("%s: takes %v before the knock has ended", name, due)
		}
	}
}
