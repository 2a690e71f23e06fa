//go:build linux

package tunnel

import "net/netip"

// VXLANPort is the UDP port on which a node exchanges packets with the gateways of its cluster.
const VXLANPort = vxlanPort

// VXLANAddr returns the link-local address, with its zone, that a node has on the VXLAN link. node is its first address.
func VXLANAddr(node netip.Addr) netip.Addr { return linkLocal(node).WithZone(underlayLink) }
