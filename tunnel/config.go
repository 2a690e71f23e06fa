//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// Config is the desired kernel state of one node. The items of a list are comparable and unordered.
type Config struct {
	Links     []Link
	Addresses []Address
	Neighbors []Neighbor
	Routes    []Route
	Rules     []Rule
	Devices   []Device
	Packets   Packets
	// LeftOut lists the peer CIDRs that were skipped because they contain an address of this cluster's nodes or API
	// server.
	LeftOut []report.ExcludedCIDR
}

// Link is a network device.
type Link struct {
	Name string
	// VXLAN marks the link to the other nodes. A link that is neither VXLAN nor Dummy is a WireGuard device.
	VXLAN bool
	// Dummy marks the link that only holds the addresses on which this node serves DNS to its pods.
	Dummy bool
	MTU   int
	// Local is the outer source address of a VXLAN link.
	Local netip.Addr
}

// Address is an IP address assigned to a Link.
type Address struct {
	Link string
	Addr netip.Prefix
}

// Neighbor is another node on the VXLAN link. Addr is the next hop that routes use, MAC is its link-layer address, and
// Node is the destination of the encapsulated packets.
type Neighbor struct {
	Addr netip.Addr
	MAC  string
	Node netip.Addr
}

// Route is a route in one of the tunnel's routing tables. All of them carry routeProtocol.
type Route struct {
	Table int
	Dst   netip.Prefix
	Link  string
	Via   netip.Addr // zero: directly on the link
	Src   netip.Addr // zero: the kernel chooses
	MTU   int        // 0: the link's MTU
	// Metric orders routes to the same destination: the lowest wins as long as its link exists.
	Metric int
	// Blackhole drops packets silently. Such a route has no Link.
	Blackhole bool
}

// Rule is a policy routing rule that selects a table.
type Rule struct {
	Priority int
	IPv6     bool
	Mark     uint32 // 0: any; otherwise compared under markMask
	From     string // input link; empty: any
	Table    int
}

// Device is the configuration of a WireGuard link.
type Device struct {
	Link  string
	Slot  int
	Key   wgtypes.Key
	Port  uint16
	Peers []DevicePeer
}

// DevicePeer is a peer of a Device. Allowed is sorted.
type DevicePeer struct {
	Peer     string
	Key      wgtypes.Key
	NextKey  wgtypes.Key    // see PeerSlot.NextPublicKey
	Endpoint netip.AddrPort // zero: learned from the peer's packets
	Allowed  []netip.Prefix
}

// Packets is the desired content of the nftables table. Each CIDR and address is given as it appears in the packet at
// the hook that evaluates it.
type Packets struct {
	// Deprecated: Resume has no effect.
	Resume bool
	// PodsAnswer forwards pod probes to the pods themselves, because this kernel cannot reject packets.
	PodsAnswer bool
	// Devices are the WireGuard links of this node. Underlay is the VXLAN link, or "".
	Devices  []string
	Underlay string
	// Uplink is the link that has the node's address. The Engine sets it; Plan does not.
	Uplink string
	Own    []netip.Prefix // this cluster's pod CIDRs
	Nodes  []netip.Addr   // node addresses; set only if pods and nodes share a subnet
	// Self are the addresses of this node and its slots, on which it accepts probes.
	Self  []netip.Addr
	Peers []PacketPeer
	// API are the endpoints of the API server. Peers reach them at PacketPeer.API and APIPort.
	API     []netip.AddrPort
	APIPort uint16
}

// PacketPeer is the nftables configuration for one peer. See Peer for the fields that they have in common.
type PacketPeer struct {
	Name string
	// Remote are the source CIDRs of the peer's packets. SlotRange is the source CIDR of its gateways' probes.
	Remote    []netip.Prefix
	SlotRange netip.Prefix
	Reachable []netip.Addr
	Ports     []AllowedPort
	Doors     []AllowedPort // empty unless this node holds a slot
	Services  []ServiceAddress
	Twins     []netip.Addr // empty without Services
	// Guarded forbids Strangers to open connections to the peer.
	Guarded   bool
	Strangers []netip.Addr
	// Exchanges exempts connections to Offered and Offers from Guarded.
	Exchanges bool
	Offered   []netip.Addr
	Offers    []AllowedPort
	// Shortcuts are a subset of Remote. Opened are additional aliases of local CIDRs.
	Shortcuts []Shortcut
	Opened    []PacketAllowedCIDR
	// Networks is empty unless this node is a gateway. Its Excluded include the addresses of nodes and API servers.
	Networks Networks
	// DNS are the local addresses to which a gateway redirects the peer's DNS queries, at most one per family.
	DNS            []netip.AddrPort
	TenantNetworks []TenantNetwork
	OpenTwins      []netip.Addr
	// Translate are the aliases of local CIDRs that this node applies to packets to and from Remote.
	Translate []address.Alias
	// API is the address at which the peer reaches this cluster's API server. Zero means no access.
	API netip.Addr
	// Slots is the number of slots over which flows to the peer are spread. First is true if the local end of a flow
	// comes first in the hash.
	Slots int
	First bool
}

// PacketAllowedCIDR is the nftables configuration for an AllowedCIDR. Translate is this node's part of the alias.
type PacketAllowedCIDR struct {
	As        netip.Prefix
	Translate []address.Alias
	Reachable []netip.Addr
	Ports     []AllowedPort
}

func (l Link) String() string {
	if l.VXLAN {
		return fmt.Sprintf("ip link add %s type vxlan id %d dstport %d local %s nolearning mtu %d", l.Name, vxlanID,
			vxlanPort, l.Local, l.MTU)
	}
	if l.Dummy {
		return fmt.Sprintf("ip link add %s type bridge mtu %d", l.Name, l.MTU)
	}
	return fmt.Sprintf("ip link add %s type wireguard mtu %d", l.Name, l.MTU)
}

func (a Address) String() string { return fmt.Sprintf("ip address add %s dev %s", a.Addr, a.Link) }

func (n Neighbor) String() string {
	return fmt.Sprintf("ip neigh replace %s lladdr %s dev %s; bridge fdb replace %s dev %s dst %s", n.Addr, n.MAC,
		underlayLink, n.MAC, underlayLink, n.Node)
}

func (r Route) String() string {
	if r.Blackhole {
		return fmt.Sprintf("ip route add blackhole %s table %d metric %d proto %d", r.Dst, r.Table, r.Metric, routeProtocol)
	}

	text := fmt.Sprintf("ip route add %s", r.Dst)
	if r.Via.IsValid() {
		text += fmt.Sprintf(" via %s", r.Via)
	}

	text += " dev " + r.Link
	if r.Via.IsValid() {
		text += " onlink"
	}
	if r.Src.IsValid() {
		text += fmt.Sprintf(" src %s", r.Src)
	}
	if r.MTU > 0 && r.Dst.Addr().Is6() {
		text += fmt.Sprintf(" mtu lock %d", r.MTU)
	} else if r.MTU > 0 {
		text += fmt.Sprintf(" mtu %d", r.MTU)
	}

	return text + fmt.Sprintf(" table %d metric %d proto %d", r.Table, r.Metric, routeProtocol)
}

func (r Rule) String() string {
	text := "ip rule add"
	if r.IPv6 {
		text = "ip -6 rule add"
	}
	if r.From != "" {
		text += " iif " + r.From
	}
	if r.Mark != 0 {
		text += fmt.Sprintf(" fwmark %#x/%#x", r.Mark, markMask)
	}

	return text + fmt.Sprintf(" lookup %d priority %d", r.Table, r.Priority)
}
