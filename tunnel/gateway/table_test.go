//go:build linux

package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestAssign(t *testing.T) {
	for name, row := range map[string]struct {
		candidates string // names, with "!" if not stable
		holders    string // per slot, "-" is free
		want       string // per slot, "." is unchanged
	}{
		"the first gateway takes all":                     {"a", "- - -", "a a a"},
		"free slots are spread":                           {"a b", "- - -", "a b a"},
		"more gateways than slots":                        {"a b c", "- -", "a b"},
		"already balanced":                                {"a b c", "a b", ". ."},
		"a standby takes a free slot":                     {"a c", "a -", ". c"},
		"without a standby, the least loaded takes it":    {"a b", "a a b -", ". . . b"},
		"a rejoining gateway takes an extra slot":         {"a b", "a a", ". b"},
		"an unstable gateway does not rebalance":          {"a b!", "a a", ". ."},
		"an unstable gateway takes a free slot":           {"a b!", "a -", ". b"},
		"a gateway's only slot does not move":             {"a b c", "a b", ". ."},
		"two gateways rejoin":                             {"a b c", "a a a", ". c b"},
		"only gateways without a slot rebalance":          {"a b", "a a a b", ". . . ."},
		"a holder that is not a candidate keeps its slot": {"a b", "x a", ". ."},
		"no candidates":                                   {"", "- -", ". ."},
	} {
		t.Run(name, func(t *testing.T) {
			var candidates []candidate
			for _, c := range strings.Fields(row.candidates) {
				candidates = append(candidates, candidate{strings.TrimSuffix(c, "!"), !strings.HasSuffix(c, "!")})
			}

			holders := strings.Fields(strings.ReplaceAll(row.holders, "-", "_"))
			for n, h := range holders {
				holders[n] = strings.Trim(h, "_")
			}

			moves := assign(candidates, holders)
			got := make([]string, len(holders))
			for slot := range got {
				got[slot] = "."
				if to, ok := moves[slot]; ok {
					got[slot] = to
				}
			}

			if diff := cmp.Diff(row.want, strings.Join(got, " ")); diff != "" {
				t.Errorf("assign (-want +got):\n%s", diff)
			}
		})
	}
}

func TestHasQuorum(t *testing.T) {
	for _, row := range []struct {
		present, known int
		want           bool
	}{{1, 1, true}, {1, 2, true}, {2, 2, true}, {1, 3, false}, {2, 3, true}, {2, 4, false}, {3, 4, true}, {0, 0, false}, {1, 0, true}} {
		t.Run(fmt.Sprintf("%d of %d", row.present, row.known), func(t *testing.T) {
			if got := hasQuorum(row.present, row.known); got != row.want {
				t.Errorf("hasQuorum(%d of %d) = %v, want %v", row.present, row.known, got, row.want)
			}
		})
	}
}

// newTestTable returns the table of gateway a, with gateways b and c as members, and a time after all grace periods.
func newTestTable(slots int) (*slotTable, time.Time) {
	start := time.Unix(1000, 0)
	tab := newSlotTable("a", true, 1, start)
	tab.clusterKnown = true
	tab.gateways = []string{"a", "b", "c"}
	tab.slots = slots
	tab.join("b", member{joinedAt: start})
	tab.join("c", member{joinedAt: start})
	return tab, start.Add(time.Minute)
}

func claims(epochs ...uint64) map[int]uint64 {
	m := map[int]uint64{}
	for slot, epoch := range epochs {
		if epoch > 0 {
			m[slot] = epoch
		}
	}
	return m
}

func TestTable_HigherEpochSupersedesClaim(t *testing.T) {
	for name, row := range map[string]struct {
		node  string
		epoch uint64
		want  bool // a still holds the slot
	}{
		"higher":                     {"b", 8, false},
		"lower":                      {"b", 6, true},
		"equal: the lower name wins": {"c", 7, true},
	} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.pending[0] = Holder{}
			if !tab.finishTake(0, 7, nil, now) {
				t.Fatal("not taken")
			}

			tab.recordAnnouncement(row.node, announcement{session: 2, version: 1, claims: claims(row.epoch)}, now)
			if _, ok := tab.own[0]; ok != row.want {
				t.Errorf("held: %v, want %v", ok, row.want)
			}
			if h := tab.holders(now)[0]; (h.Node == "a") != row.want {
				t.Errorf("holder %+v", h)
			}
		})
	}
}

// TestTable_SkipsUnreadyGateway: a node that has the gateway label but announces that it is not a gateway gets no slot,
// so other gateways take the free slots.
func TestTable_SkipsUnreadyGateway(t *testing.T) {
	for isGateway, want := range map[bool][]int{true: {0}, false: {0, 1}} {
		t.Run(fmt.Sprint("isGateway=", isGateway), func(t *testing.T) {
			tab, now := newTestTable(2)
			tab.leave("c", now)
			tab.recordAnnouncement("b", announcement{session: 2, version: 1, gateway: isGateway}, now)
			if diff := cmp.Diff(want, tab.slotsToTake(now)); diff != "" {
				t.Errorf("b announces gateway=%v: due (-want +got):\n%s", isGateway, diff)
			}
		})
	}
}

func TestTable_TakesFreeSlot(t *testing.T) {
	tab, now := newTestTable(2)
	tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
	tab.recordAnnouncement("c", announcement{session: 3, version: 1, claims: claims(0, 4)}, now)
	if due := tab.slotsToTake(now); due != nil {
		t.Fatalf("due %v although all slots are held", due)
	}

	tab.leave("c", now)
	tab.backoff.slow["c"] = false // the TCP probe failed
	if h := tab.holders(now)[1]; h.Node != "c" {
		t.Errorf("holder %+v, want c until it is replaced", h)
	}
	if diff := cmp.Diff([]int{1}, tab.slotsToTake(now)); diff != "" {
		t.Fatalf("due (-want +got):\n%s", diff)
	}
	if due := tab.slotsToTake(now); due != nil {
		t.Errorf("due %v while a fence request is in flight", due)
	}
	if !tab.finishTake(1, 2, nil, now) || tab.own[1].epoch != 5 {
		t.Errorf("claims %+v, want an epoch above that of c", tab.own)
	}
}

func TestTable_Fence(t *testing.T) {
	refused := errors.New("conflict")
	for name, row := range map[string]struct {
		err   error
		gone  []string // gateways
		raced uint64   // epoch that b claims meanwhile
		epoch uint64
		want  uint64 // epoch of a's claim, or 0 for none
	}{
		"granted":                                {epoch: 9, want: 9},
		"refused":                                {err: refused},
		"unreachable, with quorum":               {err: ErrUnreachable, gone: []string{"c"}, want: 6},
		"unreachable, without quorum":            {err: ErrUnreachable, gone: []string{"b", "c"}},
		"timeout, with quorum":                   {err: context.DeadlineExceeded, want: 6},
		"granted, but another was granted later": {epoch: 9, raced: 10},
		"granted after another":                  {epoch: 9, raced: 8, want: 9},
		"unreachable, and another node claimed":  {err: ErrUnreachable, raced: 8},
	} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.latest[0] = Holder{Node: "c", Epoch: 5}
			tab.recordAnnouncement("c", announcement{session: 2, version: 1}, now)
			if row.gone != nil {
				for _, name := range row.gone {
					tab.leave(name, now)
				}
			}
			if diff := cmp.Diff([]int{0}, tab.slotsToTake(now)); diff != "" {
				t.Fatalf("due (-want +got):\n%s", diff)
			}
			if row.raced > 0 {
				tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(row.raced)}, now)
			}

			if ok := tab.finishTake(0, row.epoch, row.err, now); ok != (row.want > 0) || tab.own[0].epoch != row.want {
				t.Errorf("taken %v, own %+v, want epoch %d", ok, tab.own, row.want)
			}
			if row.want == 0 && row.err != nil && row.raced == 0 {
				if due := tab.slotsToTake(now); due != nil {
					t.Errorf("due %v again at once", due)
				}
				if due := tab.slotsToTake(now.Add(time.Second)); len(due) != 1 {
					t.Error("not tried again")
				}
			}
		})
	}
}

func TestTable_UnfencedClaimIsFencedLater(t *testing.T) {
	tab, now := newTestTable(1)
	tab.pending[0] = Holder{}
	tab.finishTake(0, 0, ErrUnreachable, now)
	if due := tab.slotsToTake(now.Add(time.Second)); due != nil {
		t.Errorf("due %v at once", due)
	}

	now = now.Add(refenceInterval)
	if due := tab.slotsToTake(now); len(due) != 1 {
		t.Fatal("the fence is not retried")
	}
	if !tab.finishTake(0, 17, nil, now) || tab.own[0] != (ownClaim{epoch: 17, fenced: true}) || tab.holders(now)[0].Epoch != 17 {
		t.Errorf("own %+v", tab.own)
	}
}

func TestTable_StartupGracePeriod(t *testing.T) {
	start := time.Unix(1000, 0)
	tab := newSlotTable("a", true, 1, start)
	if due := tab.slotsToTake(start); due != nil {
		t.Errorf("due %v before the cluster is known", due)
	}

	tab.clusterKnown = true
	tab.gateways = []string{"a", "b"}
	tab.slots = 2
	if due := tab.slotsToTake(start.Add(startupGracePeriod - 1)); due != nil {
		t.Errorf("due %v before the other gateways had time to join", due)
	}

	tab.join("b", member{joinedAt: start})
	if due := tab.slotsToTake(start.Add(startupGracePeriod - 1)); due != nil {
		t.Errorf("due %v before the other gateway sent its state", due)
	}

	delete(tab.members, "b")
	delete(tab.seen, "b")
	tab.observe(1, Holder{Node: "b", Epoch: 4}, start) // learned from a third node
	if diff := cmp.Diff([]int{0}, tab.slotsToTake(start.Add(startupGracePeriod))); diff != "" {
		t.Errorf("due (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]int{1}, tab.slotsToTake(start.Add(unseenHolderGracePeriod))); diff != "" {
		t.Errorf("later due (-want +got):\n%s", diff)
	}
}

func TestTable_MemberRestartsWithoutSlot(t *testing.T) {
	tab, now := newTestTable(1)
	tab.recordAnnouncement("b", announcement{session: 2, version: 9, claims: claims(3)}, now)
	tab.recordAnnouncement("b", announcement{session: 2, version: 8}, now.Add(time.Minute)) // out of order
	if h := tab.holders(now.Add(time.Minute))[0]; h.Node != "b" {
		t.Fatalf("holder %+v", h)
	}
	tab.recordAnnouncement("b", announcement{session: 5, version: 1}, now.Add(time.Minute)) // restarted
	if h := tab.holders(now.Add(time.Minute))[0]; h != (Holder{Epoch: 3}) {
		t.Errorf("holder %+v, want none", h)
	}
}

func TestTable_DropBacksOff(t *testing.T) {
	tab, now := newTestTable(1)
	for n, wait := range []time.Duration{initialDropBackoff, 2 * initialDropBackoff} {
		tab.pending[0] = tab.latest[0]
		tab.finishTake(0, uint64(7+n), nil, now)
		tab.drop(0, now)
		if h := tab.holders(now)[0]; h.Node != "" {
			t.Errorf("holder %+v", h)
		}
		if due := tab.slotsToTake(now.Add(wait - 1)); due != nil {
			t.Errorf("due %v too soon", due)
		}

		now = now.Add(wait)
		if due := tab.slotsToTake(now); len(due) != 1 {
			t.Error("not due after the wait")
		}
	}
}

func TestTable_ReleasesStaleSlots(t *testing.T) {
	tab, now := newTestTable(2)
	for slot := range 2 {
		tab.pending[slot] = Holder{}
		tab.finishTake(slot, 7, nil, now)
	}

	tab.slots = 1
	tab.slotsToTake(now)
	if diff := cmp.Diff(claims(7), tab.announce().claims); diff != "" {
		t.Errorf("with one slot (-want +got):\n%s", diff)
	}

	tab.gateways = []string{"b", "c"}
	tab.slotsToTake(now)
	if len(tab.own) != 1 {
		t.Error("released the slot before others could take over")
	}

	tab.slotsToTake(now.Add(demotionGracePeriod))
	if len(tab.own) != 0 {
		t.Error("keeps a slot although it is no longer a gateway")
	}
}

func TestTable_WaitsForADemotedHolder(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*member)
		after  time.Duration
		want   int // slots to take
	}{
		"it does not know yet": {func(*member) {}, time.Second, 0},
		"it never learns":      {func(*member) {}, demotionGracePeriod, 1},
		"it leaves":            {func(m *member) { m.announced.leaving = true }, 0, 1},
		"it knows":             {func(m *member) { m.announced.gateway = false }, 0, 1},
		"it is lost":           {func(m *member) { m.lost = true }, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.recordAnnouncement("b", announcement{session: 2, version: 1, gateway: true, claims: claims(3)}, now)
			tab.gateways = []string{"a"}
			if due := tab.slotsToTake(now); len(due) > 0 {
				t.Fatalf("%s: takes the slot at once", name)
			}

			row.change(tab.members["b"])
			if due := tab.slotsToTake(now.Add(row.after)); len(due) != row.want {
				t.Errorf("%s: takes the slots %v", name, due)
			}
		})
	}
}

func TestTable_LostOnlyIfUnreachableIndirectly(t *testing.T) {
	tab, now := newTestTable(1)
	tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
	if diff := cmp.Diff([]string{"b"}, tab.monitored()); diff != "" {
		t.Errorf("monitored (-want +got):\n%s", diff)
	}

	requests := 0
	for range lostThreshold {
		if tab.recordPing("b", false, now) {
			requests++
		}
	}

	if requests != lostThreshold-indirectPingThreshold+1 || !tab.members["b"].lost || tab.responsiveMembers("b", 3)[0] != "c" {
		t.Errorf("%d indirect ping requests, %+v", requests, tab.members["b"])
	}
	if len(tab.slotsToTake(now)) != 1 && tab.pending[0].Node == "" {
		t.Error("the slot is not taken")
	}

	tab.recordIndirectAck("b", now)
	tab.recordPing("b", false, now.Add(indirectAckTTL-1))
	if tab.members["b"].lost {
		t.Error("lost although another member reaches it")
	}

	tab.recordPing("b", false, now.Add(indirectAckTTL))
	if !tab.members["b"].lost {
		t.Error("not lost")
	}

	tab.recordPing("b", true, now)
	if tab.members["b"].lost {
		t.Error("lost though it answers")
	}
}

// TestTable_Heartbeats: a holder that sends heartbeats is not pinged. If they stop, it is lost as quickly as with pings
// alone. A holder that never sent one is pinged.
func TestTable_Heartbeats(t *testing.T) {
	tab, now := newTestTable(1)
	for _, name := range []string{"b", "c"} {
		tab.recordAnnouncement(name, announcement{session: 2, version: 1, gateway: true, claims: claims(3)}, now)
	}

	tab.recordHeartbeat("b", now)
	if diff := cmp.Diff([]string{"c"}, tab.pingTargets(now.Add(heartbeatInterval), true)); diff != "" || tab.members["c"].misses != 0 {
		t.Errorf("pings (-want +got):\n%s", diff)
	}

	end := now.Add(heartbeatTimeout)
	for _, late := range []bool{true, false} {
		if got := tab.pingTargets(end, !late); !slices.Contains(got, "b") || (tab.members["b"].misses == 0) != late {
			t.Errorf("pings %v, %d misses, late: %t", got, tab.members["b"].misses, late)
		}
	}

	for range lostThreshold - 1 {
		tab.recordPing("b", false, end.Add(indirectAckTTL))
	}

	if !tab.members["b"].lost {
		t.Error("not lost")
	}
	if !tab.recordHeartbeat("b", end.Add(indirectAckTTL)) || tab.members["b"].lost {
		t.Error("lost despite a heartbeat")
	}
	if len(tab.heartbeatTargets()) != 0 {
		t.Error("a node without slots sends heartbeats")
	}

	tab.claim(0, ownClaim{epoch: 9}, now)
	tab.gateways = []string{"a", "b"}
	if diff := cmp.Diff([]string{"b"}, tab.heartbeatTargets()); diff != "" {
		t.Errorf("heartbeat targets (-want +got):\n%s", diff)
	}
}

func TestAnnouncement_RoundTrip(t *testing.T) {
	want := announcement{session: 4711, version: 12, gateway: true, leaving: true, claims: map[int]uint64{}}
	for slot := range MaxSlots {
		want.claims[slot] = 1<<63 + uint64(slot)
	}

	b := want.encode()
	got, err := decodeAnnouncement(b)
	if err != nil || got.session != want.session || got.version != want.version || !got.gateway || !got.leaving ||
		!maps.Equal(got.claims, want.claims) {
		t.Errorf("%+v, %v", got, err)
	}
	if len(b) > 512 {
		t.Errorf("%d bytes, memberlist's limit is 512", len(b))
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(announcement{session: 1, claims: claims(1, 2)}.encode())
	f.Add(encodeHolders([]Holder{{"a", 1}, {"", 2}}))
	f.Add(message{kind: msgPingRequest, from: "a", target: "b"}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, err := decodeAnnouncement(b); err == nil {
			if decoded, err := decodeAnnouncement(a.encode()); err != nil || !maps.Equal(a.claims, decoded.claims) {
				t.Errorf("%+v became %+v, %v", a, decoded, err)
			}
		}
		if h, err := decodeHolders(b); err == nil {
			if decoded, err := decodeHolders(encodeHolders(h)); err != nil || !cmp.Equal(h, decoded) {
				t.Errorf("%+v became %+v, %v", h, decoded, err)
			}
		}
		if n, err := decodeMessage(b); err == nil {
			if decoded, err := decodeMessage(n.encode()); err != nil || decoded.from != n.from || decoded.target != n.target {
				t.Errorf("%+v became %+v, %v", n, decoded, err)
			}
		}
	})
}

func TestTakeoverReason(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*slotTable, time.Time)
		want   string
	}{
		"no holder": {func(tab *slotTable, _ time.Time) { tab.latest[0] = Holder{} }, "slot had no holder"},
		"leaving": {func(tab *slotTable, now time.Time) {
			tab.recordAnnouncement("b", announcement{session: 2, version: 2, leaving: true, claims: claims(3)}, now)
		}, "gateway b is leaving"},
		"silent": {func(tab *slotTable, now time.Time) {
			tab.members["b"].lost = true
			tab.members["b"].silentSince = now.Add(-time.Second)
		}, "gateway b has not answered for 1s"},
		"dead": {func(tab *slotTable, now time.Time) { tab.leave("b", now.Add(-2*time.Second)) },
			"gateway b has been unreachable for 2s"},
		"demoted":     {func(tab *slotTable, _ time.Time) { tab.gateways = []string{"a"} }, "node b is no longer a gateway"},
		"rebalancing": {func(*slotTable, time.Time) {}, "gateway b holds several slots"},
	} {
		t.Run(name, func(t *testing.T) {
			tab, now := newTestTable(1)
			tab.recordAnnouncement("b", announcement{session: 2, version: 1, claims: claims(3)}, now)
			row.change(tab, now)
			if got := tab.takeoverReason(0, now); got != row.want {
				t.Errorf("%q, want %q", got, row.want)
			}
		})
	}
}
