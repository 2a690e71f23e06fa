//go:build linux

package endpoint

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// event is an input to a pathState at a point in time.
type event struct {
	at    time.Duration
	apply func(c *pathState, now time.Time)
}

// targetsOf returns one target for each space-separated name.
func targetsOf(names string) []target {
	var out []target
	for _, name := range strings.Fields(names) {
		out = append(out, target{name, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, name[0]}), 51820)})
	}
	return out
}

func set(at time.Duration, udp, tls string) event {
	return event{at, func(c *pathState, now time.Time) {
		c.setCandidates(now, targetsOf(udp), strings.Fields(tls), udp != "")
	}}
}

// unresolved announces UDP candidates whose addresses are not known.
func unresolved(at time.Duration, tls string) event {
	return event{at, func(c *pathState, now time.Time) { c.setCandidates(now, nil, strings.Fields(tls), true) }}
}

func up(at time.Duration) event {
	return event{at, func(c *pathState, now time.Time) { c.setUp(now, true) }}
}

func down(at time.Duration) event {
	return event{at, func(c *pathState, now time.Time) { c.setUp(now, false) }}
}

// simulate applies the events to a pathState and returns a log of its selections. UDP probes succeed for the first
// target named in reachable.
func simulate(events []event, until time.Duration, reachable string) string {
	var b strings.Builder
	var c pathState
	previous := "nothing"
	start := time.Unix(1000, 0)
	for now := start; ; {
		for len(events) > 0 && !start.Add(events[0].at).After(now) {
			events[0].apply(&c, now)
			events = events[1:]
		}

		if c.step(now) {
			fmt.Fprintf(&b, "%v probe\n", now.Sub(start))
			if i := strings.IndexAny(reachable, "abc"); i >= 0 {
				c.probeSucceeded(now, targetsOf(reachable)[0])
			} else {
				c.probeFailed(now)
			}
		}

		current := "nothing"
		switch {
		case c.onTLS:
			current = "TLS " + c.relay
		case c.udpTarget.addr.IsValid():
			current = "UDP " + c.udpTarget.name
		}

		if current != previous {
			fmt.Fprintf(&b, "%v %s\n", now.Sub(start), current)
			previous = current
		}

		next := c.nextDeadline()
		if len(events) > 0 && (next.IsZero() || start.Add(events[0].at).Before(next)) {
			next = start.Add(events[0].at)
		}
		if next.IsZero() || next.Sub(start) > until {
			return b.String()
		}
		if !next.After(now) {
			return b.String() + "the deadline does not advance\n"
		}
		now = next
	}
}

func TestPathState(t *testing.T) {
	for name, row := range map[string]struct {
		events    []event
		until     time.Duration
		reachable string // the target that answers UDP probes
		want      string
	}{
		"no candidates: the peer initiates": {[]event{set(0, "", ""), down(1), up(2 * time.Second)}, time.Hour, "", ""},
		"a single candidate is kept":        {[]event{set(0, "a", ""), down(1)}, time.Hour, "", "0s UDP a\n"},
		"round robin, three seconds each": {[]event{set(0, "a b c", "")}, 10 * time.Second, "",
			"0s UDP a\n3s UDP b\n6s UDP c\n9s UDP a\n"},
		"a candidate that comes up is kept": {[]event{set(0, "a b", "t"), up(4 * time.Second)}, time.Hour, "", "0s UDP a\n3s UDP b\n"},
		"TLS after five seconds, then UDP again": {[]event{set(0, "a", "t")}, 20 * time.Second, "",
			"0s UDP a\n5s TLS t\n10s UDP a\n15s TLS t\n20s UDP a\n"},
		"each UDP round resumes where the last ended": {[]event{set(0, "a b c", "t")}, 20 * time.Second, "",
			"0s UDP a\n3s UDP b\n5s TLS t\n10s UDP c\n13s UDP a\n15s TLS t\n20s UDP b\n"},
		"TLS candidates in turn, then UDP": {[]event{set(0, "a", "t u")}, 17 * time.Second, "",
			"0s UDP a\n5s TLS t\n10s TLS u\n15s UDP a\n"},
		"only TLS, at once": {[]event{set(0, "", "t u")}, 12 * time.Second, "",
			"0s TLS t\n5s TLS u\n10s TLS t\n"},
		"a name without an address": {[]event{unresolved(0, "t")}, 6 * time.Second, "", "5s TLS t\n"},
		"a name that resolves late": {[]event{unresolved(0, "t"), set(time.Second, "a", "t")},
			6 * time.Second, "", "1s UDP a\n5s TLS t\n"},
		"a name that resolves when the path is up already": {[]event{unresolved(0, ""), up(1), set(2, "a", "")},
			time.Hour, "", "2ns UDP a\n"},
		"on TLS, UDP is probed after 10 s, then every 5 min": {[]event{set(0, "a", "t"), up(6 * time.Second)}, 11 * time.Minute, "",
			"0s UDP a\n5s TLS t\n16s probe\n5m16s probe\n10m16s probe\n"},
		"a successful probe switches back to UDP": {[]event{set(0, "a b", "t"), up(6 * time.Second)}, time.Hour, "b",
			"0s UDP a\n3s UDP b\n5s TLS t\n16s probe\n16s UDP b\n"},
		"UDP that answered and failed is not probed again soon": {
			[]event{set(0, "a", "t"), up(6 * time.Second), down(20 * time.Second), up(26 * time.Second)}, 6 * time.Minute, "a",
			"0s UDP a\n5s TLS t\n16s probe\n16s UDP a\n25s TLS t\n5m16s probe\n5m16s UDP a\n"},
		"failed UDP falls back to TLS after the delay": {[]event{set(0, "a", "t"), up(1), down(time.Minute)},
			time.Minute + 6*time.Second, "",
			"0s UDP a\n1m5s TLS t\n"},
		"failed TLS is kept until its attempt times out": {[]event{set(0, "", "t u"), up(time.Second),
			down(time.Minute), up(time.Minute + 4*time.Second)}, time.Hour, "",
			"0s TLS t\n"},
		"withdrawn UDP is kept while it is up": {[]event{set(0, "a b", ""), up(1), set(time.Second, "b", ""),
			down(time.Minute)}, time.Hour, "",
			"0s UDP a\n1m0s UDP b\n"},
		"withdrawn TLS is kept while it is up": {[]event{set(0, "", "t"), up(1), set(time.Second, "a", ""),
			down(2 * time.Second)}, time.Hour, "",
			"0s TLS t\n2s UDP a\n"},
		"all candidates are withdrawn while down": {[]event{set(0, "a", "t"), set(6*time.Second, "", "")}, time.Hour,
			"", "0s UDP a\n5s TLS t\n6s nothing\n"},
		"new candidates are ignored while a peer-initiated path is up": {
			[]event{set(0, "", ""), up(1), set(time.Second, "a", "t"), down(time.Minute)}, time.Minute + time.Second, "", "1m0s UDP a\n"},
		"the address of a name changes while down": {[]event{set(0, "a", ""), set(time.Second, "b", "")}, time.Hour,
			"", "0s UDP a\n1s UDP b\n"},
		"a candidate is added after the one in use": {[]event{set(0, "a", ""), set(time.Second, "a b", "")},
			5 * time.Second, "", "0s UDP a\n3s UDP b\n"},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, simulate(row.events, row.until, row.reachable)); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}

// FuzzPathState checks that under any order of events the deadline advances, and an endpoint is selected if there is
// one.
func FuzzPathState(f *testing.F) {
	f.Add([]byte{0x13, 0x21, 0x42, 0x30, 0x55})
	f.Fuzz(func(t *testing.T, script []byte) {
		var c pathState
		now := time.Unix(1000, 0)
		udps := []string{"", "a", "a b", "b c"}
		tlss := []string{"", "t", "t u"}
		for _, b := range script {
			now = now.Add(time.Duration(b&15) * 700 * time.Millisecond)
			switch op := b >> 4; {
			case op < 12:
				c.setCandidates(now, targetsOf(udps[op%4]), strings.Fields(tlss[op/4]), op%4 != 0)
			case op == 12:
				c.setUp(now, true)
			case op == 13:
				c.setUp(now, false)
			default:
				if c.step(now) && op == 14 {
					c.probeFailed(now)
				}
			}

			for steps := 0; !c.up && !c.nextDeadline().IsZero() && !c.nextDeadline().After(now); steps++ {
				c.step(now)
				if steps > 10 {
					t.Fatalf("the deadline does not advance: %+v", c)
				}
			}

			if !c.up && len(c.udp)+len(c.tls) > 0 && !c.onTLS && !c.udpTarget.addr.IsValid() && !c.hasUDP {
				t.Fatalf("no endpoint is selected although there are candidates: %+v", c)
			}
			if c.onTLS && c.relay == "" {
				t.Fatalf("on TLS without a relay: %+v", c)
			}
		}
	})
}

// A gateway that needs longer than a timeout to open its device still tries the first candidate.
func TestPathState_RestartAttempt(t *testing.T) {
	holder := target{"a:1", netip.MustParseAddrPort("192.0.2.1:1")}
	standby := target{"b:1", netip.MustParseAddrPort("192.0.2.2:1")}
	var s pathState
	now := time.Unix(0, 0)
	s.setCandidates(now, []target{holder, standby}, []string{"a:1"}, true)

	for range 2 * tlsFallbackDelay / time.Second {
		now = now.Add(time.Second)
		s.step(now)
		s.restartAttempt(now)
	}

	s.step(now.Add(udpAttemptTimeout - 1))
	if s.onTLS || s.udpTarget != holder {
		t.Errorf("it has moved on to %v (TLS: %t)", s.udpTarget, s.onTLS)
	}

	s.step(now.Add(udpAttemptTimeout))
	if s.udpTarget != standby {
		t.Errorf("it stays at %v after the timeout", s.udpTarget)
	}
}
