//go:build linux

package tunnel

import (
	"slices"

	"go.uber.org/zap"
)

// removeLegacyLinks deletes the WireGuard and VXLAN links of an earlier release, which hold the UDP ports and the VNI
// that their replacements need. It must succeed before the nftables table is rewritten, because only the old table
// matches their names. It can be interrupted and repeated at any point. The DNS link conflicts with nothing, so Diff
// replaces it without a gap.
//
// The links are not renamed in place: Cilium never detaches its eBPF programs from a link with an excluded prefix, and
// Linux before 6.2 cannot rename a link that is up.
func removeLegacyLinks(want Config, log *zap.Logger) error {
	have, err := observe()
	if err != nil || !slices.ContainsFunc(have.Links, func(l Link) bool { return isLegacyLink(l.Name) }) {
		return err
	}
	if err := removeDeviceState(legacyDeviceName); err != nil {
		log.Warn("failed to remove the counters and sockets of an earlier release", zap.Error(err))
	}

	for _, c := range legacyChanges(have, want) {
		if l, ok := c.Item.(Link); ok && l.VXLAN {
			if err := preserveMasqueraded(have.Routes); err != nil {
				log.Warn("peers may have to reconnect to the API server and other nodes", zap.Error(err))
			}
		}
		if err := apply(c); err != nil {
			return err
		}
	}

	return nil
}

// legacyChanges returns the steps of removeLegacyLinks. Deleting a link deletes its routes, so the blackhole routes
// come first. WireGuard goes before VXLAN, so that no packet from a peer arrives while the routes to other nodes are
// missing.
func legacyChanges(have, want Config) []Change {
	var blackholes, devices, underlay []Change
	for _, r := range want.Routes {
		if r.Blackhole {
			blackholes = append(blackholes, Change{Add: true, Item: r})
		}
	}

	for _, l := range have.Links {
		switch {
		case !isLegacyLink(l.Name) || l.Dummy:
		case l.VXLAN:
			underlay = append(underlay, Change{Item: l})
		default:
			devices = append(devices, Change{Item: l})
		}
	}

	return slices.Concat(blackholes, devices, underlay)
}
