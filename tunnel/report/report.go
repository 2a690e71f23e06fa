// Package report defines the JSON that a node's agent serves at /report about its tunnels. spillway doctor and spillway
// status read it. The package has only plain values.
package report

import (
	"net/netip"
	"time"
)

// A client that reads reports through the API server proxy presents a token of the ServiceAccount Reader, in the
// agents' namespace, whose only audience is Audience. It sends the token in TokenHeader, because the API server strips
// the Authorization header.
const (
	Reader      = "spillway-report"
	Audience    = "spillway.dev/report"
	TokenHeader = "Spillway-Authorization"
)

// Node is the report of one node's agent.
type Node struct {
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
	// Kernel is true if WireGuard runs in the kernel, and false if it runs in the agent.
	Kernel  bool  `json:"kernel"`
	Gateway bool  `json:"gateway"`
	Slots   []int `json:"slots"` // held by this node
	// Holders are the nodes that hold the slots, indexed by slot. The name is empty for a vacant slot.
	Holders []string `json:"holders"`
	// MTU is the largest tunnel MTU that this node's network allows, in bytes.
	MTU     int      `json:"mtu"`
	Members []string `json:"members"` // names of the nodes whose agents are alive
	Tunnel  Tunnel   `json:"tunnel"`  // the installed kernel state
	Paths   []Path   `json:"paths"`   // for the slots that this node holds
	Samples []Path   `json:"samples"` // from this node to a node of each peer
	// PublicKeys are the base64 public keys, indexed by slot, of the slots whose private keys this node has.
	PublicKeys []string `json:"publicKeys"`
	// Problems are human-readable descriptions of the agent's current errors.
	Problems []string `json:"problems"`
	// Cause classifies Problems and Tunnel.LastError. It is empty if there are none or their cause is unknown.
	Cause Cause `json:"cause,omitempty"`
	// Offline is true if the agent has not synced with the API server since it started, and works from its state file.
	Offline bool `json:"offline"`
	// ForwardDrops are the firewall's chains that do not accept the tunnel's links.
	ForwardDrops []ForwardDrop `json:"forwardDrops,omitempty"`
}

// Cause is a machine-readable reason why an agent cannot set up its node. Readers must tolerate unknown values.
type Cause string

// Causes of an agent's problems.
const (
	CauseForwardingDisabled  Cause = "ForwardingDisabled"  // IP forwarding is off and cannot be enabled
	CauseTUNUnavailable      Cause = "TUNUnavailable"      // neither kernel WireGuard nor /dev/net/tun is usable
	CausePermissionDenied    Cause = "PermissionDenied"    // the agent lacks CAP_NET_ADMIN
	CauseVXLANUnavailable    Cause = "VXLANUnavailable"    // the VXLAN link cannot be created
	CauseNftablesUnavailable Cause = "NftablesUnavailable" // the nftables table cannot be read or written
	CausePortInUse           Cause = "PortInUse"           // another process listens on one of the agent's ports
)

// ForwardDrop is a forward chain of the node's firewall whose policy is DROP.
type ForwardDrop struct {
	Chain string `json:"chain"`
	// Commands are shell commands that make the chain accept the tunnel's links.
	Commands []string `json:"commands"`
}

// Path is one probed path.
type Path struct {
	Peer   string `json:"peer"`
	Slot   int    `json:"slot"` // -1 for a sample
	Remote string `json:"remote"`
	Up     bool   `json:"up"`
	Ever   bool   `json:"ever"` // the path has been up at least once
	// LargeLost is true if small packets pass and large ones do not.
	LargeLost      bool   `json:"largeLost"`
	Transport      string `json:"transport,omitempty"` // UDP or TLS
	Endpoint       string `json:"endpoint,omitempty"`
	RTTMicros      int64  `json:"rttMicros"`
	LossPercent    int    `json:"lossPercent"`
	MTU            int    `json:"mtu"`
	SinceUnix      int64  `json:"sinceUnix"`
	RxBytes        uint64 `json:"rxBytes"`
	TxBytes        uint64 `json:"txBytes"`
	HandshakeUnix  int64  `json:"handshakeUnix"`
	PeerPublicKey  string `json:"peerPublicKey,omitempty"`
	RemoteAnnounce bool   `json:"remoteAnnounces"` // this cluster advertises an endpoint to the peer
}

// Tunnel is the state that is installed on a node, as read from the kernel.
type Tunnel struct {
	// Kernel is true if the WireGuard devices are kernel devices.
	Kernel bool `json:"kernel"`
	// Links, Routes and Rules are formatted as ip commands.
	Links  []string `json:"links"`
	Routes []string `json:"routes"`
	Rules  []string `json:"rules"`
	// Missing is the desired state that the last reconcile did not find, and Extra the state that it found and that is
	// not desired.
	Missing []string `json:"missing"`
	Extra   []string `json:"extra"`
	// Peers are the peers on this node's WireGuard devices.
	Peers []Peer `json:"peers"`
	// Reachable is the total number of addresses on this node that peers may reach.
	Reachable int `json:"reachable"`
	// Refused counts the packets that were refused since the agent started.
	Refused []Refused `json:"refused"`
	// ExcludedCIDR are the peers' CIDRs that are not routed, because they contain addresses of this cluster's own hosts.
	LeftOut []ExcludedCIDR `json:"leftOut,omitempty"`
	// Repairs counts the external changes to the kernel state that the agent has reverted.
	Repairs uint64 `json:"repairs"`
	// LastError is the error of the last reconcile, if any. LastRoundUnix is the time of that reconcile, and TookMicros
	// its duration.
	LastError     string `json:"lastError"`
	LastRoundUnix int64  `json:"lastRoundUnix"`
	TookMicros    int64  `json:"tookMicros"`
}

// Peer is the state of a peer on a WireGuard device.
type Peer struct {
	Peer      string    `json:"peer"` // name of the Peering
	Slot      int       `json:"slot"`
	PublicKey string    `json:"publicKey"`
	Endpoint  string    `json:"endpoint"`
	Handshake time.Time `json:"handshake"`
	RxBytes   uint64    `json:"rxBytes"`
	TxBytes   uint64    `json:"txBytes"`
}

// Refused counts packets that were refused since the agent started, by reason and, for ByFilter, by peer.
type Refused struct {
	// empty if unknown; with ByFilter, the packet came through a tunnel from outside all peers' CIDRs
	Peer    string `json:"peer"`
	Reason  string `json:"reason"`
	Packets uint64 `json:"packets"`
}

// Values of Refused.Reason. All except ByFilter are counted by WireGuard devices.
const (
	ByFilter    = "Filter"    // the peer may not reach the destination
	ByHandshake = "Handshake" // the device does not know the key
	BySource    = "Source"
	ByData      = "Data"
)

// ExcludedCIDR is a peer's CIDR that is not routed, because it contains an address of one of this cluster's own hosts.
type ExcludedCIDR struct {
	Peer  string       `json:"peer"`
	Range netip.Prefix `json:"range"` // the local alias
	Holds netip.Addr   `json:"holds"`
}
