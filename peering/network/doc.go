// Package network computes how two clusters address each other: a cluster's CIDRs, the network that it announces to a
// peer, the validation of a peer's announcement, the aliases for the peer's CIDRs, and the gateway keys.
//
// The package is pure: it has no API client and does not configure the data plane. The arithmetic of finding a free
// alias is in package address.
//
//	local := info.Ranges()
//	allocated := network.Allocate(peering, network.Occupied{Own: local.All()}, nil)
//	alias, ok := network.PeerAddressTable(&peering.Spec).Map(remoteAddr)
package network
