//go:build linux

package tunnel

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// natGracePeriod is how long an established TCP connection keeps its conntrack entry after its NAT rule has changed.
// The rule often comes back: a restarted agent learns only after a moment that it holds a slot, and a shortcut is
// routed through home while the other gateway restarts. Without its entry, an idle connection cannot be resumed by the
// server.
const natGracePeriod = time.Minute

// natRules are the aliases that a node applies to connections with peers, by the peer's CIDR.
type natRules map[netip.Prefix][]address.Alias

func natRulesOf(peers []PacketPeer) natRules {
	rules := natRules{}
	for _, p := range peers {
		merged := address.MergeAliases(p.Translate)
		for _, remote := range p.Remote {
			rules[remote] = slices.DeleteFunc(slices.Clone(merged),
				func(a address.Alias) bool { return a.Range.Addr().Is4() != remote.Addr().Is4() })
		}
	}
	return rules
}

// staleFlows selects conntrack entries that a configuration change has made obsolete.
type staleFlows struct {
	cidrs   []netip.Prefix // selects every flow with an address in one of these
	changes []natChange
	// rerouted are CIDRs of peers whose TCP connections may have passed another gateway since this node last saw them.
	rerouted []netip.Prefix
}

// natChange is a change of the aliases for connections with one CIDR of a peer.
type natChange struct {
	remote           netip.Prefix
	before, after    []address.Alias
	untranslatedOnly bool // selects only connections without any NAT
	graceful         bool // established TCP connections get natGracePeriod
}

func (s staleFlows) isEmpty() bool { return len(s.cidrs)+len(s.changes)+len(s.rerouted) == 0 }

func (s *staleFlows) add(other staleFlows) {
	s.cidrs = append(s.cidrs, other.cidrs...)
	s.changes = append(s.changes,
		other.changes...)
	s.rerouted = append(s.rerouted, other.rerouted...)
}

// staleFlowsBetween selects the connections with peers whose NAT differs between two configurations. A node that gains
// a device takes over connections that another gateway translated, and for which its own entries have no NAT. All other
// entries are kept: deleting one costs a system call, and a gateway has thousands.
func staleFlowsBetween(before, after Packets) staleFlows {
	old := natRulesOf(before.Peers)
	rules := natRulesOf(after.Peers)
	gained := slices.ContainsFunc(after.Devices, func(d string) bool { return !slices.Contains(before.Devices, d) })
	lost := len(after.Devices) < len(before.Devices)

	slots := map[string]int{}
	for _, p := range before.Peers {
		slots[p.Name] = p.Slots
	}

	out := staleFlows{cidrs: revokedNetworks(before.Peers, after.Peers)}
	for _, p := range after.Peers {
		for _, remote := range p.Remote {
			oldRules, existed := old[remote]
			delete(old, remote)
			switch {
			case !existed:
				out.cidrs = append(out.cidrs, remote)
			case !slices.Equal(oldRules, rules[remote]):
				// Moving to another gateway or to a shortcut is final, so connections are to resume or fail at once.
				final := lost || slices.ContainsFunc(p.Shortcuts, func(s Shortcut) bool { return s.As == remote })
				out.changes = append(out.changes, natChange{remote: remote, before: oldRules, after: rules[remote], graceful: !final})
			}

			if gained || (len(after.Devices) > 0 && slots[p.Name] != p.Slots) { // flows are hashed by the number of slots
				out.rerouted = append(out.rerouted, remote)
			}
			if gained && len(rules[remote]) > 0 {
				out.changes = append(out.changes, natChange{remote: remote, after: rules[remote], untranslatedOnly: true})
			}
		}
	}

	out.cidrs = slices.AppendSeq(out.cidrs, maps.Keys(old))
	return out
}

// matches reports whether a flow has a translation that the change has made obsolete.
func (c natChange) matches(flow *netlink.ConntrackFlow) bool {
	ends := flowAddrs(flow)
	client := ends[0]
	dialed := ends[1]
	server := ends[2]
	seenAs := ends[3]
	if c.untranslatedOnly && (client != seenAs || dialed != server) {
		return false
	}
	return (c.remote.Contains(server) && c.obsoletes(client, seenAs)) || (c.remote.Contains(client) && c.obsoletes(server, dialed))
}

// obsoletes reports whether the change affects the local end of a flow, given its address in this cluster and the
// address that the peer sees.
func (c natChange) obsoletes(inside, outside netip.Addr) bool {
	if toAlias(c.before, inside) == outside && toAlias(c.after, inside) != outside {
		return true
	}
	// A flow that is masqueraded as this node depends on the node's alias.
	current := fromAlias(c.after, outside)
	return current != inside && current != fromAlias(c.before, outside)
}

func toAlias(aliases []address.Alias, addr netip.Addr) netip.Addr {
	for _, a := range aliases {
		if mapped, ok := address.Map(addr, a.Range, a.As); ok {
			return mapped
		}
	}
	return addr
}

func fromAlias(aliases []address.Alias, addr netip.Addr) netip.Addr {
	for _, a := range aliases {
		if mapped, ok := address.Map(addr, a.As, a.Range); ok {
			return mapped
		}
	}
	return addr
}

// gracePeriods are the changes whose established TCP connections still have their entries, oldest first.
type gracePeriods []gracePeriod

type gracePeriod struct {
	natChange
	end time.Time
}

func (g *gracePeriods) start(changes []natChange, now time.Time) {
	for _, c := range changes {
		if c.graceful {
			*g = append(*g, gracePeriod{c, now.Add(natGracePeriod)})
		}
	}
}

// expire removes the periods that have ended, and returns the changes that the peers' present rules have not reverted.
func (g *gracePeriods) expire(peers []PacketPeer, now time.Time) (changes []natChange) {
	if len(*g) == 0 || now.Before((*g)[0].end) {
		return nil
	}
	rules := natRulesOf(peers)
	for ; len(*g) > 0 && !now.Before((*g)[0].end); *g = (*g)[1:] {
		if c := (*g)[0]; !slices.Equal(c.before, rules[c.remote]) {
			changes = append(changes, natChange{remote: c.remote, before: c.before, after: rules[c.remote]})
		}
	}
	return changes
}

// deleteStaleFlows deletes the selected conntrack entries. The kernel chooses a connection's NAT at its first packet
// and keeps it for as long as the entry exists. Rerouted connections that are kept lose their TCP window check.
func deleteStaleFlows(s staleFlows) error {
	if s.isEmpty() {
		return nil
	}

	h, err := netlink.NewHandle(unix.NETLINK_NETFILTER) // without a handle, each deletion opens a socket
	if err != nil {
		return fmt.Errorf("delete stale conntrack entries: %w", err)
	}
	defer h.Close()

	var kept []*netlink.ConntrackFlow
	filter := flowFilter(func(flow *netlink.ConntrackFlow) bool {
		isStale := s.MatchConntrackFlow(flow)
		if !isStale && s.isRerouted(flow) {
			kept = append(kept, flow)
		}
		return isStale
	})

	var errs []error
	for _, family := range []netlink.InetFamily{unix.AF_INET, unix.AF_INET6} {
		if _, err := h.ConntrackDeleteFilters(netlink.ConntrackTable, family, filter); err != nil {
			errs = append(errs, fmt.Errorf("delete stale conntrack entries: %w", err))
		}
	}
	return errors.Join(append(errs, disableWindowChecks(kept))...)
}

// flowFilter adapts a function to netlink.CustomConntrackFilter.
type flowFilter func(*netlink.ConntrackFlow) bool

func (f flowFilter) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool { return f(flow) }

// isRerouted reports whether conntrack may have missed segments of a TCP flow. Closed flows, which are most of a
// gateway's entries, have none.
func (s staleFlows) isRerouted(flow *netlink.ConntrackFlow) bool {
	if tcp, ok := flow.ProtoInfo.(*netlink.ProtoInfoTCP); ok && (tcp.State == nl.TCP_CONNTRACK_TIME_WAIT || tcp.State == nl.TCP_CONNTRACK_CLOSE) {
		return false
	}
	ends := flowAddrs(flow)
	return flow.Forward.Protocol == unix.IPPROTO_TCP &&
		slices.ContainsFunc(s.rerouted, func(p netip.Prefix) bool { return slices.ContainsFunc(ends[:], p.Contains) })
}

func flowAddrs(flow *netlink.ConntrackFlow) (ends [4]netip.Addr) {
	for i, ip := range []net.IP{flow.Forward.SrcIP, flow.Forward.DstIP, flow.Reverse.SrcIP, flow.Reverse.DstIP} {
		a, _ := netip.AddrFromSlice(ip)
		ends[i] = a.Unmap()
	}
	return ends
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (s staleFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	original := flow.Forward
	reply := flow.Reverse
	untranslated := original.SrcIP.Equal(reply.DstIP) && original.DstIP.Equal(reply.SrcIP)
	tcp, isTCP := flow.ProtoInfo.(*netlink.ProtoInfoTCP)
	if isTCP && tcp.State == nl.TCP_CONNTRACK_SYN_SENT && untranslated && s.isRerouted(flow) {
		return true // if the handshake ended on another gateway, every ACK is invalid in this state
	}

	ends := flowAddrs(flow)
	containsEnd := func(p netip.Prefix) bool { return slices.ContainsFunc(ends[:], p.Contains) }
	if slices.ContainsFunc(s.cidrs, containsEnd) {
		return true
	}

	established := isTCP && tcp.State == nl.TCP_CONNTRACK_ESTABLISHED
	return slices.ContainsFunc(s.changes, func(c natChange) bool { return !(c.graceful && established) && c.matches(flow) })
}
