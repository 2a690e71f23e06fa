//go:build linux

package tunnel

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// ForeignRoutes returns the sorted destinations of this node's routes in all tables, except the default route and the
// tunnel's own. Using one of them for a peer would make it unreachable.
func ForeignRoutes() ([]netip.Prefix, error) {
	ownLinks := map[int]bool{}
	links, err := netlink.LinkList()
	if err != nil {
		return nil, fmt.Errorf("list links: %w", err)
	}

	for _, l := range links {
		ownLinks[l.Attrs().Index] = isOwnLink(l.Attrs().Name)
	}

	var out []netip.Prefix
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		allTables := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
		err := netlink.RouteListFilteredIter(family, allTables, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
			dst, ok := prefixOf(r.Dst)
			isOwn := r.Protocol == routeProtocol || ownLinks[r.LinkIndex]
			if ok && dst.Bits() > 0 && !isOwn && isUnicast(r) {
				out = append(out, dst.Masked())
			}
			return true
		})
		// an interrupted dump may miss a route that changed meanwhile
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return nil, fmt.Errorf("list routes: %w", err)
		}
	}

	slices.SortFunc(out, netip.Prefix.Compare)
	return slices.Compact(out), nil
}

// isUnicast reports whether a route applies to unicast packets. That includes blackhole, unreachable and prohibit
// routes, which are there to keep such packets from leaving.
func isUnicast(r netlink.Route) bool {
	switch r.Type {
	case unix.RTN_BROADCAST, unix.RTN_MULTICAST, unix.RTN_ANYCAST:
		return false
	}
	return true
}

// filterConflictingCIDRs returns the peers without the CIDRs that contain an address of this cluster's nodes or API
// server, even if they were configured explicitly. Such a route would cut the node off from its cluster, so the node
// could never learn that it should remove it.
func filterConflictingCIDRs(t Topology) (peers []Peer, leftOut []report.ExcludedCIDR) {
	var own []netip.Addr
	for _, n := range t.Nodes {
		own = append(own, n.Addrs...)
	}

	for _, endpoint := range append(slices.Clone(t.API.Endpoints), t.API.Service) {
		own = append(own, endpoint.Addr())
	}

	for _, peer := range t.Peers {
		remote := make([]address.Alias, 0, len(peer.Remote))
		for _, m := range peer.Remote {
			i := slices.IndexFunc(own, m.As.Contains)
			if i < 0 {
				remote = append(remote, m)
				continue
			}
			leftOut = append(leftOut, report.ExcludedCIDR{Peer: peer.Name, Range: m.As, Holds: own[i]})
		}

		peer.Remote = remote
		peers = append(peers, peer)
	}

	return peers, leftOut
}
