//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// pendingFilter matches TCP connections in state SYN_SENT that a Service has translated to an address in one of the
// CIDRs.
type pendingFilter []netip.Prefix

// synSent is the kernel's TCP_CONNTRACK_SYN_SENT.
const synSent = 1

// DeletePendingConnections deletes the conntrack entries of unanswered connections to Service endpoints in the given
// CIDRs, so that the next SYN picks another endpoint. Otherwise the choice made for the first packet lasts for minutes,
// even for new connections from the same port.
func DeletePendingConnections(cidrs []netip.Prefix) error {
	h, err := netlink.NewHandle(unix.NETLINK_NETFILTER)
	if err != nil {
		return fmt.Errorf("delete conntrack entries of an unreachable peer: %w", err)
	}
	defer h.Close()

	for _, family := range []netlink.InetFamily{unix.AF_INET, unix.AF_INET6} {
		if _, err := h.ConntrackDeleteFilters(netlink.ConntrackTable, family, pendingFilter(cidrs)); err != nil {
			return fmt.Errorf("delete conntrack entries of an unreachable peer: %w", err)
		}
	}
	return nil
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (f pendingFilter) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	tcp, ok := flow.ProtoInfo.(*netlink.ProtoInfoTCP)
	endpoint, _ := netip.AddrFromSlice(flow.Reverse.SrcIP)
	return ok && tcp.State == synSent && !flow.Forward.DstIP.Equal(flow.Reverse.SrcIP) &&
		slices.ContainsFunc(f, func(p netip.Prefix) bool { return p.Contains(endpoint.Unmap()) })
}
