package address

import (
	"net/netip"
	"slices"
)

// usedByOtherSoftware returns the parts of the default pools that other software uses without a route that covers them.
// Only new aliases avoid them: an existing one stays until the administrator reserves its CIDR.
func usedByOtherSoftware(routes []netip.Prefix) []netip.Prefix {
	// Tailscale drops packets from its whole CIDR that reach the node on another link. It has routes only to single
	// addresses, and one of them is always its own service address.
	if slices.ContainsFunc(routes, netip.MustParsePrefix("100.100.100.100/32").Overlaps) {
		return []netip.Prefix{netip.MustParsePrefix("100.64.0.0/10")}
	}

	// OVN-Kubernetes uses these inside its logical routers.
	return []netip.Prefix{
		netip.MustParsePrefix("100.64.0.0/16"), // join subnet
		netip.MustParsePrefix("100.65.0.0/16"), // join subnet of user-defined networks
		netip.MustParsePrefix("100.88.0.0/16"), // transit subnet
	}
}
