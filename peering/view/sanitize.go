package view

import (
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A peer advertises its own keys and endpoints. The functions in this file drop invalid ones, regardless of who wrote
// them to the Peering.

// validSlotCount returns how many of the peer's leading slots have a unique key. It stops at the first duplicate,
// because slot numbers must not shift. On a WireGuard device, a second peer with the same key would replace the first.
func validSlotCount(p *v1alpha1.Peering, all []*v1alpha1.Peering) int {
	if p.Spec.Tunnel.Remote == nil {
		return 0
	}
	gateways := p.Spec.Tunnel.Remote.Gateways
	for slot, g := range gateways {
		sameKey := func(o v1alpha1.GatewaySlot) bool { return o.PublicKey == g.PublicKey }
		duplicate := slices.ContainsFunc(p.Status.Tunnel.Local.Gateways, sameKey) || slices.ContainsFunc(gateways[:slot], sameKey)
		for _, other := range all {
			duplicate = duplicate || other.Name != p.Name && other.OlderThan(p) && other.Spec.Tunnel.Remote != nil &&
				slices.ContainsFunc(other.Spec.Tunnel.Remote.Gateways, sameKey)
		}
		if duplicate {
			return slot
		}
	}
	return len(gateways)
}

const (
	// the Service CIDR is assumed to have this size, around the API server's cluster IP
	serviceBits4, serviceBits6 = 16, 108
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
		if err != nil || !v1alpha1.IsNonRoutable(a) && !slices.ContainsFunc(internal, func(r netip.Prefix) bool { return r.Contains(a) }) {
			out = append(out, e) // the agent checks the addresses of a host name when it resolves it
		}
	}
	return out
}
