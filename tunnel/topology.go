//go:build linux

package tunnel

import (
	"crypto/sha256"
	"net/netip"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// Topology is the input that one node needs to connect its cluster's network to the peers. This package never modifies
// it.
type Topology struct {
	// ClusterID of this cluster.
	ClusterID string
	// Self is the name of this node. It is among Nodes.
	Self string
	// Nodes of this cluster.
	Nodes []Node
	// Told is true if only gateways know the PodCIDRs of the nodes, because the Node objects do not have them.
	// Otherwise every node knows them, if there are any.
	Told bool
	// Slots are the gateway slots, indexed by slot number.
	Slots []Slot
	// Peers are the peers in mode Tunnel. The aliases of their Remote CIDRs overlap neither each other nor this
	// cluster's CIDRs.
	Peers []Peer
	// Pods and NodeRanges are this cluster's pod and node CIDRs.
	Pods, NodeRanges []netip.Prefix
	// API is this cluster's API server, for access by peers. The zero value means no access.
	API API
	// Answer are the node-local addresses on which this node serves DNS to its pods.
	Answer []netip.Addr
	// NodeIPs are all addresses of the nodes. They are excluded from the peers' Networks and TenantNetworks.
	NodeIPs []netip.Addr
	// Port is the UDP port of slot 0; slot k listens on Port+k on every node that holds it.
	Port uint16
}

// Node is a node of this cluster.
type Node struct {
	Name string
	// Addrs are the node's internal addresses, at most one per family.
	Addrs []netip.Addr
	// Gateway is true if the node may hold slots.
	Gateway bool
	// PodCIDRs are the node's pod CIDRs. They are empty if the CNI plugin does not allocate CIDRs per node.
	PodCIDRs []netip.Prefix
}

// Slot is a gateway slot. It keeps its key when another node takes it over.
type Slot struct {
	// Holder is the name of the node that holds the slot, or empty if the slot is vacant.
	Holder string
	// PrivateKey of the slot. Needed on the holder only.
	PrivateKey wgtypes.Key
}

// Peer is another cluster.
type Peer struct {
	// Name of the peering; unique.
	Name string
	// ClusterID of the peer; unique.
	ClusterID string
	// Slots are the peer's slots, indexed by number. Slot k connects to local slot k; a slot that only one side has is
	// unused.
	Slots []PeerSlot
	// Remote are the peer's CIDRs and their aliases in this cluster. A CIDR that overlaps nothing is its own alias.
	Remote []address.Alias
	// Local are the CIDRs of this cluster that the peer may address, and their aliases in the peer.
	Local []address.Alias
	// Shortcuts are the CIDRs in Remote that are reserved for the pods of one tenant of this cluster. Opened are
	// additional aliases that the peer has for local CIDRs, each of which reaches the pods of one tenant only.
	Shortcuts []Shortcut
	Opened    []AllowedCIDR
	// MTU is the path MTU inside the tunnel, in bytes. If it is 0, BaseMTU is used.
	MTU int
	// Reachable are the real addresses of this node's pods to which the peer may connect on any port. Ports are the
	// individual ports that it may reach on the node's other pods.
	Reachable []netip.Addr
	Ports     []AllowedPort
	// Doors are the external endpoints, outside this cluster, to which the peer may connect. Gateways masquerade that
	// traffic.
	Doors []AllowedPort
	// Services are the peer's Services that its twins address by their cluster IP at home. Twins are the addresses of
	// those twins on this node.
	Services []ServiceAddress
	Twins    []netip.Addr
	// Guarded allows only the peer's own pods to connect to it. Strangers are the known addresses of all other pods on
	// this node.
	Guarded   bool
	Strangers []netip.Addr
	// Exchanges allows Strangers to reach the peer's exported Services: the addresses in Offered on any port, and the
	// ports in Offers.
	Exchanges bool
	Offered   []netip.Addr
	Offers    []AllowedPort
	// Networks are the networks outside this cluster that the peer may reach. Gateways masquerade that traffic.
	Networks Networks
	// DNSPort, unless it is 0, is the port of Topology.Answer that gets the peer's DNS queries. The peer sends them to
	// its alias of the API server.
	DNSPort uint16
	// TenantNetworks are networks behind the peer, whose aliases are in Remote. OpenTwins are the only pods of this node
	// that reach them.
	TenantNetworks []TenantNetwork
	OpenTwins      []netip.Addr
}

// Networks are networks outside this cluster that a peer may reach through it.
type Networks struct {
	// Aliases are the networks, and the CIDRs to which the peer sends.
	Aliases []address.Alias
	// Allowed are the destinations to which it may connect, unless they are in Excluded.
	Allowed  []NetworkPorts
	Excluded []netip.Prefix
}

// NetworkPorts is a range of ports in a CIDR.
type NetworkPorts struct {
	CIDR        netip.Prefix
	Protocol    uint8 // IP protocol number
	First, Last uint16
}

// TenantNetwork is a network behind a peer. Its twins use the real addresses, other than those in Except, and their node
// rewrites them to the alias.
type TenantNetwork struct {
	address.Alias
	Except []netip.Prefix
}

// Shortcut is an alias of a peer's CIDR to which only the pods of the named tenant may send.
type Shortcut struct {
	As     netip.Prefix
	Tenant string
}

// AllowedCIDR is an alias that a peer has for a local CIDR, with the pods of this node that the peer may reach through
// it: Reachable on any port, and the individual Ports.
type AllowedCIDR struct {
	address.Alias
	Reachable []netip.Addr
	Ports     []AllowedPort
}

// ServiceAddress is the cluster IP of a peer's Service at home, and the cluster IP of its twin in this cluster.
type ServiceAddress struct{ Home, Here netip.Addr }

// AllowedPort is a port of a pod or an external host to which connections are allowed.
type AllowedPort struct {
	Addr     netip.Addr
	Protocol uint8 // IP protocol number; 6 is TCP
	Port     uint16
}

// PeerSlot is a gateway slot of a peer.
type PeerSlot struct {
	PublicKey wgtypes.Key
	// NextPublicKey, unless it is zero, replaces PublicKey as soon as the peer completes a handshake with it.
	NextPublicKey wgtypes.Key
	// Endpoint is the address to send to. If it is zero, the peer initiates the session and WireGuard learns the
	// address from its packets.
	Endpoint netip.AddrPort
}

// API is an API server behind a Service.
type API struct {
	// Service is the real cluster IP and port of the Service default/kubernetes.
	Service netip.AddrPort
	// Endpoints are the addresses on which the API servers listen.
	Endpoints []netip.AddrPort
}

// BaseMTU fits into a tunnel over any path that carries IPv6's minimum MTU of 1280 bytes. A UDP payload fits if
// it is at most the tunnel's MTU minus 28 bytes, or 48 with IPv6.
//
// A larger datagram with the don't-fragment bit is lost, and the node returns an ICMP error, which a connected socket
// reports once as EMSGSIZE. The sender's kernel then fragments until it forgets the MTU. The tunnel does not clear the
// bit, because QUIC and other protocols rely on it.
const BaseMTU = 1200

// ProbePort is the UDP port of probes, on slot addresses and nodes.
const ProbePort = 51899

// SlotAddr returns the address of a gateway slot inside the tunnel. It is a unique local address (RFC 4193) whose
// random part is a hash of the cluster ID, so every cluster can compute it without coordination.
func SlotAddr(clusterID string, slot int) netip.Addr {
	sum := sha256.Sum256([]byte("spillway slot address\n" + clusterID))
	a := [16]byte{0: 0xfd, 15: byte(slot + 1)}
	copy(a[1:8], sum[:7])
	return netip.AddrFrom16(a)
}
