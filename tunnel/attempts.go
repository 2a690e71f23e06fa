//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// attempts are TCP connections by way of a Service to an address of one of these ranges, which nobody has answered yet.
type attempts []netip.Prefix

// synSent is the state of such a connection, as the kernel numbers them.
const synSent = 1

// ForgetAttempts makes the kernel forget connections to lost endpoints that nobody has answered. Which endpoint of a Service a connection leads to was
// decided at its first packet, and holds for minutes also for new ones from the same port. The next packet goes to another endpoint.
func ForgetAttempts(to []netip.Prefix) error {
	h, err := netlink.NewHandle(unix.NETLINK_NETFILTER)
	if err != nil {
		return fmt.Errorf("forget connections to a lost peer: %w", err)
	}
	defer h.Close()
	for _, family := range []netlink.InetFamily{unix.AF_INET, unix.AF_INET6} {
		if _, err := h.ConntrackDeleteFilters(netlink.ConntrackTable, family, attempts(to)); err != nil {
			return fmt.Errorf("forget connections to a lost peer: %w", err)
		}
	}
	return nil
}

// MatchConntrackFlow is asked for each connection.
func (a attempts) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	tcp, ok := flow.ProtoInfo.(*netlink.ProtoInfoTCP)
	end, _ := netip.AddrFromSlice(flow.Reverse.SrcIP)
	return ok && tcp.State == synSent && !flow.Forward.DstIP.Equal(flow.Reverse.SrcIP) &&
		slices.ContainsFunc(a, func(p netip.Prefix) bool { return p.Contains(end.Unmap()) })
}
