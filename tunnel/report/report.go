// Package report is what the agent of a node says of its tunnels, in JSON under /report: the agent writes it, and spillway doctor and
// status read it. Plain values.
package report

import (
	"net/netip"
	"time"
)

// Who reads reports through the API server shows a token of the ServiceAccount Reader, which is in the namespace of the agents, for Audience and
// nothing else. It comes in the header TokenHeader, since API servers hand on no Authorization.
const (
	Reader      = "spillway-report"
	Audience    = "spillway.dev/report"
	TokenHeader = "Spillway-Authorization"
)

// Node is what the agent of one node says of itself.
type Node struct {
	Node    string `json:"node"`
	Cluster string `json:"cluster"`
	// Kernel says that WireGuard is the kernel's and not in this process.
	Kernel  bool  `json:"kernel"`
	Gateway bool  `json:"gateway"`
	Slots   []int `json:"slots"` // held by this node
	// Holders of all slots, by number; an empty name: nobody.
	Holders []string `json:"holders"`
	// MTU is the largest packet inside the tunnel that this node's network allows, bytes.
	MTU     int      `json:"mtu"`
	Members []string `json:"members"` // nodes whose agents answer, by name
	Tunnel  Tunnel   `json:"tunnel"`  // what is really installed
	Paths   []Path   `json:"paths"`   // of the slots this node holds
	Samples []Path   `json:"samples"` // from this node to a node of each peer
	// PublicKeys of the slots, base64, by number; as far as this node knows the private ones.
	PublicKeys []string `json:"publicKeys"`
	// Problems in words, each with what to do.
	Problems []string `json:"problems"`
	// Cause classifies Problems and Tunnel.LastError. It is empty if there are none or their cause is unknown.
	Cause Cause `json:"cause,omitempty"`
	// Offline says that the API server has not been read since the start and the last known view is used.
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
	Ever   bool   `json:"ever"` // was up at some time
	// LargeLost: small packets pass and large ones do not.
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
	RemoteAnnounce bool   `json:"remoteAnnounces"` // the peer knows an endpoint of ours
}

// Tunnel is what is really installed on a node, as read from the kernel.
type Tunnel struct {
	// Kernel says that WireGuard devices are the kernel's.
	Kernel bool `json:"kernel"`
	// Links, Routes and Rules are as an operator would type them.
	Links  []string `json:"links"`
	Routes []string `json:"routes"`
	Rules  []string `json:"rules"`
	// Missing and Extra are what is wanted and not there, and there and not wanted, at the last round.
	Missing []string `json:"missing"`
	Extra   []string `json:"extra"`
	// Peers on this node's WireGuard devices.
	Peers []Peer `json:"peers"`
	// Reachable is how many addresses of this node peers may reach, in all.
	Reachable int `json:"reachable"`
	// Refused packets since the start.
	Refused []Refused `json:"refused"`
	// LeftOut are ranges of peers to which nothing is sent, since they hold addresses of this cluster's own machines.
	LeftOut []LeftOut `json:"leftOut,omitempty"`
	// Repairs is how many differences that somebody made were put right.
	Repairs uint64 `json:"repairs"`
	// LastError of the last round; empty: none. LastRoundUnix is when it was, TookMicros how long it took.
	LastError     string `json:"lastError"`
	LastRoundUnix int64  `json:"lastRoundUnix"`
	TookMicros    int64  `json:"tookMicros"`
}

// Peer is a peer on a WireGuard device, as the device says.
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
	Peer    string `json:"peer"` // empty: not known; with ByFilter: through a tunnel from no range of a peer
	Reason  string `json:"reason"`
	Packets uint64 `json:"packets"`
}

// Reasons of Refused. All but the first are WireGuard devices'.
const (
	ByFilter    = "Filter"    // to an address that the peer may not reach
	ByHandshake = "Handshake" // a key that the device does not know
	BySource    = "Source"
	ByData      = "Data"
)

// LeftOut is a range of a peer to which nothing is sent, since an address of this cluster's own machines is in it.
type LeftOut struct {
	Peer  string       `json:"peer"`
	Range netip.Prefix `json:"range"` // as seen here
	Holds netip.Addr   `json:"holds"`
}
