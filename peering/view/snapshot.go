// Package view reads from the API what a node's agent needs to know about its cluster's peerings, and returns it as
// plain values: the nodes, the gateway slots and their keys, the peers and their CIDRs, and which of the node's pods
// each peer may reach. It also publishes the agent's probe results, routes and slot Leases. It does not program the
// network.
//
//	v, err := view.New(view.Config{REST: config, Client: client, Node: "worker-1", Changed: wake})
//	go v.Run(ctx)
//	snapshot, ok := v.Snapshot()
package view

import (
	"net/netip"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// Snapshot is the cluster state that a node's agent needs. The caller owns it, and can store it as JSON in order to
// start without an API server. It may contain private keys.
type Snapshot struct {
	// ClusterID is this cluster's ID. It is empty while no Peering has mode Tunnel.
	ClusterID string
	// Nodes are this cluster's real nodes, sorted by name.
	Nodes []Node
	// Told is true if only gateways know the PodCIDRs of the nodes, because the Node objects do not have them.
	Told bool
	// Slots is the number of gateway slots in this cluster.
	Slots int
	// Keys are the base64 WireGuard private keys, indexed by slot. They are empty unless this node is a gateway and has
	// read them. Gossip is the encryption key of the agents' membership protocol.
	Keys   []string
	Gossip []byte
	// Pods and NodeRanges are this cluster's pod and node CIDRs.
	Pods, NodeRanges []netip.Prefix
	// APIService is the address of the Service default/kubernetes, and APIEndpoints are its endpoints.
	APIService   netip.AddrPort
	APIEndpoints []netip.AddrPort
	// DNS are the cluster's DNS servers in order of preference. They are needed only if the cluster shares capacity,
	// exchanges Services or resolves DNS zones for a peer.
	DNS []netip.AddrPort
	// NodeIPs are the sorted internal and external addresses of the real nodes. They are set only if a peer has Networks or
	// TenantNetworks.
	NodeIPs []netip.Addr
	// Peers are the peers with mode Tunnel, sorted by name.
	Peers []Peer
}

// Node is a real node of this cluster.
type Node struct {
	Name     string
	Addrs    []netip.Addr // internal IPs in order of preference, at most one per family
	PodCIDRs []netip.Prefix
	Gateway  bool
}

// Peer is another cluster.
type Peer struct {
	Name, ClusterID string
	Slots           []PeerSlot
	// Remote are the peer's CIDRs that this cluster's controller has accepted, with their local aliases.
	Remote []address.Alias
	// SampleNodes are the real addresses of some of the peer's nodes.
	SampleNodes []netip.Addr
	// SamplePods are some of the peer's pods, with their real addresses.
	SamplePods []SamplePod
	// Local are this cluster's CIDRs that the peer has accepted, with their aliases in the peer.
	Local []address.Alias
	// Shortcuts are additional aliases of the peer's CIDRs, each for the pods of one tenant of this cluster. Opened are
	// the peer's shortcuts to this cluster's CIDRs.
	Shortcuts []Shortcut
	Opened    []AllowedCIDR
	// MTU is the path MTU to the peer in bytes, as last published by the gateways, or 0 if unknown.
	MTU int
	// Reachable are the sorted addresses of this node's pods to which the peer may connect on any port.
	Reachable []netip.Addr
	// Ports are the sorted Service ports of this node's other pods to which the peer may connect.
	Ports []AllowedPort
	// Doors are the sorted external endpoints, outside this cluster, to which the peer may connect.
	Doors []AllowedPort
	// Shares is true if the peer's pods may run in this cluster. Namespaces then maps the peer's namespaces to their
	// tenant namespaces, and Twins are the sorted addresses of this node's pods in those, except hostNetwork pods.
	Shares     bool
	Namespaces map[string]string
	Twins      []netip.Addr
	// Guarded allows only the peer's own pods to connect to it, because it lends no capacity to this cluster. Strangers
	// are the sorted known addresses of all other pods on this node.
	Guarded   bool
	Strangers []netip.Addr
	// Exchanges is true if the two clusters export Services to each other. Strangers may then reach the peer's exported
	// Services: the addresses in Offered on any port, and the ports in Offers. Both are sorted, and empty unless the
	// peer is Guarded.
	Exchanges bool
	Offered   []netip.Addr
	Offers    []AllowedPort
	// Lost is true if Services are exchanged with the peer and none of its pods is reachable.
	Lost bool
	// Services map the cluster IPs that the peer's pods know from home to those of the reflected Services, sorted by
	// the former.
	Services []ServiceAddress
	// Networks and Zones are the networks and DNS zones outside this cluster that the peer's twins may use.
	Networks Networks
	Zones    []string
	// TenantNetworks and TenantZones are those of the peer. OpenTwins are the Twins that may use them, and TenantDNS is
	// the address that resolves the zones.
	TenantNetworks []TenantNetwork
	TenantZones    []string
	OpenTwins      []netip.Addr
	TenantDNS      netip.Addr
}

// Networks are networks outside this cluster that a peer may reach through it.
type Networks struct {
	Aliases  []address.Alias // the networks, and the CIDRs to which the peer sends
	Allowed  []NetworkPorts
	Excluded []netip.Prefix // this cluster's pod and Service CIDRs in them
}

// NetworkPorts is a range of ports in a CIDR.
type NetworkPorts struct {
	CIDR        netip.Prefix
	Protocol    uint8 // IP protocol number
	First, Last uint16
}

// TenantNetwork is a network that a tenant's twins reach through its cluster, and its alias. Except are this cluster's
// own CIDRs in it.
type TenantNetwork struct {
	address.Alias
	Except []netip.Prefix
}

// ServiceAddress is the cluster IP of a peer's Service at home and in this cluster.
type ServiceAddress struct{ Home, Here netip.Addr }

// AllowedPort is one port of an endpoint of a Service that the peer may use. The endpoint is a pod or an external host.
type AllowedPort struct {
	Addr     netip.Addr
	Protocol uint8 // IP protocol number
	Port     uint16
}

// Shortcut is the alias under which the pods of one tenant reach a peer's CIDR directly. Tenant is the name of the
// tenant's Peering.
type Shortcut struct {
	address.Alias
	Tenant string
}

// AllowedCIDR is a peer's shortcut to one of this cluster's CIDRs. Through it, the peer may connect to the pods in
// Reachable on any port, and to Ports.
type AllowedCIDR struct {
	address.Alias
	Reachable []netip.Addr
	Ports     []AllowedPort
}

// SamplePod is the address of a peer's pod and of the pod's node.
type SamplePod struct{ Addr, Node netip.Addr }

// PeerSlot is a gateway slot of a peer.
type PeerSlot struct {
	PublicKey     string   // base64
	NextPublicKey string   // base64; empty unless the peer is about to rotate its keys
	UDP, TLS      []string // HOST:PORT, in order of preference
	OurEndpoints  bool     // this cluster advertises an endpoint for the slot, so the peer can initiate
}
