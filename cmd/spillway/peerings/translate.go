package peerings

import (
	"net/netip"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Translate returns the alias of an IP, or the IP itself if it has none.
func Translate(aliases []v1alpha1.Alias, ip netip.Addr) netip.Addr {
	for _, alias := range aliases {
		from, fromErr := netip.ParsePrefix(alias.Range)
		to, toErr := netip.ParsePrefix(alias.As)
		if fromErr != nil || toErr != nil {
			continue
		}
		if mapped, ok := address.Map(ip, from, to); ok {
			return mapped
		}
	}
	return ip
}
