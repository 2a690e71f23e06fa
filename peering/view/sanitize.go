package view

import (
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A peer advertises its own keys and endpoints. The functions in this file drop invalid ones, regardless of who wrote
// them to the Peering.

// withUniqueKeys returns the leading slots of the peer of p that have a unique key, and clears their next keys that are
// not unique. It stops at the first duplicate, because slot numbers must not shift. On a WireGuard device, a second
// peer with the same key would replace the first.
func withUniqueKeys(slots []PeerSlot, p *v1alpha1.Peering, all []*v1alpha1.Peering) []PeerSlot {
	gateways := network.RemoteGateways(p)
	isTaken := func(key string, slot int) bool {
		return network.HasKey(p.Status.Tunnel.Local.Gateways, key) || network.HasKey(gateways[:slot], key) ||
			slices.ContainsFunc(all, func(other *v1alpha1.Peering) bool {
				return other.Name != p.Name && other.OlderThan(p) && network.HasKey(network.RemoteGateways(other), key)
			})
	}

	for k, slot := range slots {
		if isTaken(slot.PublicKey, k) {
			return slots[:k]
		}
		if next := slot.NextPublicKey; next != "" && (next == slot.PublicKey || isTaken(next, k)) {
			slots[k].NextPublicKey = ""
		}
	}

	return slots
}

const (
	// the Service CIDR is assumed to have this size, around the API server's cluster IP
	serviceBits4 = 16
	serviceBits6 = 108
)

// InternalCIDRs returns the CIDRs of this cluster's pods and Services. No endpoint of a peer may be in them.
func (s *Snapshot) InternalCIDRs() []netip.Prefix {
	internal := slices.Clone(s.Pods)
	if api := s.APIService.Addr(); api.IsValid() {
		bits := serviceBits4
		if api.Is6() {
			bits = serviceBits6
		}
		internal = append(internal, address.Widen(netip.PrefixFrom(api, api.BitLen()), bits))
	}
	return internal
}

// externalEndpoints drops the endpoints that cannot belong to another cluster: addresses of this host, of pods and of
// Services.
func (s *Snapshot) externalEndpoints(endpoints []string) []string {
	internal := s.InternalCIDRs()
	var out []string
	for _, e := range endpoints {
		addrPort, err := netip.ParseAddrPort(e)
		a := addrPort.Addr().Unmap().WithZone("")
		if err != nil || (!v1alpha1.IsNonRoutable(a) && !slices.ContainsFunc(internal, func(r netip.Prefix) bool { return r.Contains(a) })) {
			out = append(out, e) // the agent checks the addresses of a host name when it resolves it
		}
	}
	return out
}
