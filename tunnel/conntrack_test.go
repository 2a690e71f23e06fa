//go:build linux

package tunnel

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// newFlow returns a conntrack entry with the given original and reply tuples.
func newFlow(src, dst, replySrc, replyDst string) *netlink.ConntrackFlow {
	tuple := func(src, dst string) netlink.IPTuple {
		return netlink.IPTuple{SrcIP: net.ParseIP(src), DstIP: net.ParseIP(dst)}
	}
	return &netlink.ConntrackFlow{Forward: tuple(src, dst), Reverse: tuple(replySrc, replyDst)}
}

// TestStaleFlowsBetween checks that a gateway deletes exactly the conntrack entries whose NAT changes.
func TestStaleFlowsBetween(t *testing.T) {
	p := netip.MustParsePrefix
	base := PacketPeer{Name: "west", Remote: []netip.Prefix{p("10.2.0.0/16"), p("100.64.1.0/24")},
		Translate: []address.Alias{{Range: p("192.0.2.0/24"), As: p("100.64.9.0/24")}}}
	withPodAlias := base
	withPodAlias.Translate = append([]address.Alias{{Range: p("10.1.0.0/16"), As: p("10.71.0.0/16")}}, base.Translate...)

	withExtraCIDR := base
	withExtraCIDR.Remote = append([]netip.Prefix{p("10.3.0.0/16")}, base.Remote...)
	hairpin := base // a gateway forwards from the peer back to the peer
	hairpin.Translate = append([]address.Alias{{Range: p("10.2.0.0/16"), As: p("100.80.0.0/16")}}, base.Translate...)
	renumbered := base
	renumbered.Translate = []address.Alias{{Range: p("192.0.2.0/24"), As: p("100.64.8.0/24")}}

	flows := map[string]*netlink.ConntrackFlow{
		"pod to pod":              newFlow("10.1.0.5", "10.2.0.7", "10.2.0.7", "10.1.0.5"),
		"pod to pod, as alias":    newFlow("10.1.0.5", "10.2.0.7", "10.2.0.7", "10.71.0.5"),
		"pod to pod of 10.3":      newFlow("10.1.0.5", "10.3.0.7", "10.3.0.7", "10.1.0.5"),
		"node to pod":             newFlow("192.0.2.1", "10.2.0.7", "10.2.0.7", "192.0.2.1"),
		"pod to node, as alias":   newFlow("10.2.0.7", "100.64.9.1", "192.0.2.1", "10.2.0.7"),
		"pod to local pod":        newFlow("10.1.0.5", "10.1.0.6", "10.1.0.6", "10.1.0.5"),
		"peer's pod to its node":  newFlow("10.2.0.7", "100.64.1.3", "100.64.1.3", "10.2.0.7"),
		"pod through ClusterIP":   newFlow("10.1.0.5", "10.200.0.1", "10.2.0.7", "10.1.0.5"),
		"masqueraded as the node": newFlow("203.0.113.1", "10.200.0.1", "10.2.0.7", "100.64.9.1"),
		"unrelated to any peer":   newFlow("203.0.113.1", "192.0.2.1", "192.0.2.1", "203.0.113.1"),
	}

	packets := func(p PacketPeer, devices ...string) *Packets {
		return &Packets{Devices: devices, Peers: []PacketPeer{p}}
	}
	for name, c := range map[string]struct {
		before  *Packets
		after   *Packets
		deleted []string
	}{
		"no change":                       {packets(base, "a"), packets(base, "a"), nil},
		"slot gained, pods have no alias": {packets(base), packets(base, "a"), []string{"node to pod"}},
		"slot gained, pods have an alias": {packets(withPodAlias), packets(withPodAlias, "a"), []string{"node to pod", "pod to pod"}},
		"slot lost":                       {packets(withPodAlias, "a"), packets(withPodAlias), nil},
		"pods get an alias": {packets(base, "a"), packets(withPodAlias, "a"),
			[]string{"pod to pod", "pod through ClusterIP"}},
		"pods lose their alias":    {packets(withPodAlias, "a"), packets(base, "a"), []string{"pod to pod, as alias"}},
		"slot with a hairpin lost": {packets(hairpin, "a"), packets(base), nil},
		"nodes get another alias": {packets(base), packets(renumbered),
			[]string{"pod to node, as alias", "masqueraded as the node"}},
		"peer gains a CIDR": {packets(base, "a"), packets(withExtraCIDR, "a"), []string{"pod to pod of 10.3"}},
		"peer removed": {packets(base, "a"), &Packets{Devices: []string{"a"}}, []string{
			"pod to pod", "pod to pod, as alias", "node to pod", "pod to node, as alias", "peer's pod to its node",
			"pod through ClusterIP", "masqueraded as the node",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			want := map[string]bool{}
			for _, f := range c.deleted {
				want[f] = true
			}

			stale := staleFlowsBetween(*c.before, *c.after)
			for f, flow := range flows {
				if got := stale.MatchConntrackFlow(flow); got != want[f] {
					t.Errorf("%s: deleted %t, want %t", f, got, want[f])
				}
			}
		})
	}
}

func TestRerouted(t *testing.T) {
	packets := func(slots int, devices ...string) *Packets {
		return &Packets{Devices: devices,
			Peers: []PacketPeer{{Name: "west", Slots: slots, Remote: []netip.Prefix{netip.MustParsePrefix("10.2.0.0/16")}}}}
	}

	tcp := func(dst, endpoint string, state uint8) *netlink.ConntrackFlow {
		f := newFlow("10.1.0.5", dst, endpoint, "10.1.0.5")
		f.Forward.Protocol = unix.IPPROTO_TCP
		f.ProtoInfo = &netlink.ProtoInfoTCP{State: state}
		return f
	}

	established := tcp("10.2.0.7", "10.2.0.7", nl.TCP_CONNTRACK_ESTABLISHED)
	for name, row := range map[string]struct {
		before, after     *Packets
		flow              *netlink.ConntrackFlow
		rerouted, deleted bool
	}{
		"nothing changes":            {packets(1, "a"), packets(1, "a"), established, false, false},
		"the node gains a slot":      {packets(1), packets(1, "a"), established, true, false},
		"the node loses a slot":      {packets(1, "a"), packets(1), established, false, false},
		"fewer slots, on a gateway":  {packets(2, "a"), packets(1, "a"), established, true, false},
		"fewer slots, on a worker":   {packets(2), packets(1), established, false, false},
		"a closed connection":        {packets(1), packets(1, "a"), tcp("10.2.0.7", "10.2.0.7", nl.TCP_CONNTRACK_TIME_WAIT), false, false},
		"a handshake":                {packets(1), packets(1, "a"), tcp("10.2.0.7", "10.2.0.7", nl.TCP_CONNTRACK_SYN_SENT), true, true},
		"a handshake with a Service": {packets(1), packets(1, "a"), tcp("10.96.0.9", "10.2.0.7", nl.TCP_CONNTRACK_SYN_SENT), true, false},
		"a handshake in the cluster": {packets(1), packets(1, "a"), tcp("10.1.0.6", "10.1.0.6", nl.TCP_CONNTRACK_SYN_SENT), false, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := staleFlowsBetween(*row.before, *row.after)
			rerouted := s.isRerouted(row.flow)
			deleted := s.MatchConntrackFlow(row.flow)
			if rerouted != row.rerouted || deleted != row.deleted {
				t.Errorf("%s: rerouted %t and deleted %t, want %t and %t", name, rerouted, deleted, row.rerouted, row.deleted)
			}
		})
	}
}

func TestNATGracePeriod(t *testing.T) {
	p := netip.MustParsePrefix
	route := func(podsAs string, shortcuts ...Shortcut) Packets {
		return Packets{Peers: []PacketPeer{{
			Remote: []netip.Prefix{p("10.2.0.0/16")}, Shortcuts: shortcuts,
			Translate: []address.Alias{{Range: p("10.1.0.0/16"), As: p(podsAs)}},
		}}}
	}

	direct := route("10.71.0.0/16", Shortcut{As: p("10.2.0.0/16")})
	viaHome := route("10.72.0.0/16")
	established := func(seenAs string) *netlink.ConntrackFlow {
		f := newFlow("10.1.0.5", "10.2.0.7", "10.2.0.7", seenAs)
		f.Forward.Protocol = unix.IPPROTO_TCP
		f.ProtoInfo = &netlink.ProtoInfoTCP{State: nl.TCP_CONNTRACK_ESTABLISHED}
		return f
	}
	if !staleFlowsBetween(viaHome, direct).MatchConntrackFlow(established("10.72.0.5")) {
		t.Error("a connection through home outlives the change to a shortcut")
	}

	detour := staleFlowsBetween(direct, viaHome)
	if detour.MatchConntrackFlow(established("10.71.0.5")) {
		t.Error("an established connection is deleted at once")
	}

	for name, row := range map[string]struct {
		after   time.Duration
		rules   Packets
		seenAs  string
		deleted bool
	}{
		"within the period":         {natGracePeriod - time.Second, viaHome, "10.71.0.5", false},
		"after the period":          {natGracePeriod, viaHome, "10.71.0.5", true},
		"the rule is back":          {natGracePeriod, direct, "10.71.0.5", false},
		"opened under the new rule": {natGracePeriod, viaHome, "10.72.0.5", false},
	} {
		t.Run(name, func(t *testing.T) {
			var periods gracePeriods
			periods.start(detour.changes, time.Time{})
			expired := staleFlows{changes: periods.expire(row.rules.Peers, time.Time{}.Add(row.after))}
			if got := expired.MatchConntrackFlow(established(row.seenAs)); got != row.deleted {
				t.Errorf("%s: deleted %t, want %t", name, got, row.deleted)
			}
		})
	}
}
