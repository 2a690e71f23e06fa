// Package network computes how two clusters address each other: a cluster's CIDRs, the network that it announces to a
// peer, the validation of a peer's announcement, the aliases for the peer's CIDRs, and the gateway keys.
//
// The package is pure: it has no API client and does not configure the data plane. The arithmetic of finding a free
// alias is in package address.
//
// The API has no cluster-wide pod CIDR, so the package assumes the /16 (IPv6: /56) around the pod CIDRs of the nodes, and
// rounds node addresses to a /24 (IPv6: /64). If two clusters choose colliding aliases, the one with the greater ID moves.
//
//	local := info.Ranges()
//	allocated := network.Allocate(peering, network.Occupied{Own: local.All()}, nil)
//	alias, ok := network.PeerAddressTable(&peering.Spec).Map(remoteAddr)
package network
