package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Tunnel specifies how the pod networks of the two clusters are connected.
type Tunnel struct {
	// mode is Tunnel, External or Off. Tunnel: Spillway connects the networks. External: you route between them;
	// Spillway configures nothing and uses the peer's addresses untranslated. Off: pods cannot reach the other cluster,
	// and the agents remove what they have created for the tunnel. Defaults to Tunnel.
	// +optional
	// +kubebuilder:default=Tunnel
	// +kubebuilder:validation:Enum=Tunnel;External;Off
	Mode TunnelMode `json:"mode,omitempty"`

	// remote describes the peer's network. It is a copy of status.tunnel.local of the peer's Peering. `spillway peer`
	// writes it first, and the controllers keep it up to date. You can also set it by hand. In its fields, the
	// advertiser is the peer, and the recipient is this cluster.
	// +optional
	Remote *ClusterNetwork `json:"remote,omitempty"`

	// acceptedRanges lists the peer's pod CIDRs that this cluster may route to the peer without translation, for
	// example 10.101.0.0/16. `spillway peer` adds those that are unused here. Any other CIDR gets an alias, as does one
	// that overlaps a CIDR of this cluster or of another peer, or a route of a node. A CIDR keeps its alias if you accept
	// it later. Defaults to none.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	AcceptedRanges []string `json:"acceptedRanges,omitempty"`

	// aliases maps each CIDR of the peer to the CIDR under which this cluster sees it. The controller adds the entries.
	// If a CIDR needs no translation (see acceptedRanges), `as` equals `range`; otherwise `as` is allocated from the
	// chart's network.aliasPools. Node and API server addresses are always translated. An entry is kept as long as the
	// peer has the CIDR and the alias overlaps no CIDR or node route of this cluster. Entries that you set are never
	// changed, and their aliases may overlap node routes. No traffic is sent to a CIDR without an entry.
	// +optional
	// +listType=map
	// +listMapKey=range
	// +kubebuilder:validation:MaxItems=64
	Aliases []Alias `json:"aliases,omitempty"`

	// endpoints lists the addresses at which the peer reaches this cluster's gateways, one per gateway slot starting at
	// slot 0, as HOST:PORT with an IP address or a DNS name. The single entry "none" means that this cluster accepts no
	// inbound connections and initiates the tunnel itself. Defaults to the addresses of the gateway nodes, external
	// ones first, or of the Services spillway-gateway-0, spillway-gateway-1 and so on.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=261
	Endpoints []string `json:"endpoints,omitempty"`
}

// ReasonKeyTaken is a reason of ConditionTunnelUp: the peer advertises a WireGuard key that this cluster or another
// peer uses.
const ReasonKeyTaken = "KeyTaken"

// TunnelMode specifies what connects the pod networks.
type TunnelMode string

// Values of TunnelMode.
const (
	TunnelModeTunnel   TunnelMode = "Tunnel"
	TunnelModeExternal TunnelMode = "External"
	TunnelModeOff      TunnelMode = "Off"
)

// ClusterNetwork is what one cluster (the advertiser) publishes about its network so that another (the recipient) can
// connect to it. It contains no secrets.
type ClusterNetwork struct {
	// gateways lists the advertiser's gateway slots. Slot k of one cluster connects to slot k of the other. Slots that
	// exist in only one cluster carry no traffic.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	Gateways []GatewaySlot `json:"gateways,omitempty"`

	// keyVersion increases whenever a key in gateways changes, so that the recipient can determine which of two
	// announcements has the newer keys. Chart 0.2 does not set it.
	// +optional
	KeyVersion int64 `json:"keyVersion,omitempty"`

	// seenKeys lists the public keys of the recipient that the advertiser has accepted: for each slot the current key,
	// then the next one if there is one. The recipient switches to its next keys only when they are listed.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=44
	SeenKeys []string `json:"seenKeys,omitempty"`

	// ranges lists the advertiser's CIDRs.
	// +optional
	// +listType=map
	// +listMapKey=cidr
	// +kubebuilder:validation:MaxItems=64
	Ranges []NetworkRange `json:"ranges,omitempty"`

	// aliases maps CIDRs of the recipient to the CIDRs under which the advertiser sees them. A CIDR that is in
	// seenRanges and has no entry is not translated.
	// +optional
	// +listType=map
	// +listMapKey=range
	// +kubebuilder:validation:MaxItems=64
	Aliases []Alias `json:"aliases,omitempty"`

	// seenRanges lists the CIDRs of the recipient that the advertiser has processed. The recipient uses it to check
	// that aliases is up to date.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	SeenRanges []string `json:"seenRanges,omitempty"`

	// sampleNodes lists the untranslated addresses of some of the advertiser's nodes, both gateways and others. The
	// recipient's nodes probe them to test the whole path between nodes.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=45
	SampleNodes []string `json:"sampleNodes,omitempty"`

	// samplePods lists pods on some of the advertiser's nodes. The recipient's gateways probe them.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	SamplePods []SamplePod `json:"samplePods,omitempty"`

	// takenRanges lists CIDRs that the advertiser already uses for other clusters, and that the recipient must not use
	// as aliases for the advertiser. A CIDR is listed only while it collides with such an alias, which makes packets
	// ambiguous.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	TakenRanges []string `json:"takenRanges,omitempty"`

	// takesOthers is true if the advertiser accepts transit CIDRs and can allocate aliases for them. Transit CIDRs
	// belong to third clusters in which the recipient's Services have pods. The first build of chart 0.2 does not set it.
	// +optional
	TakesOthers bool `json:"takesOthers,omitempty"`

	// shortcuts lists the direct routes that the advertiser requests. If both clusters run pods of the same consumer, a
	// shortcut lets these pods reach each other without a detour through that consumer.
	// +optional
	// +listType=map
	// +listMapKey=as
	// +kubebuilder:validation:MaxItems=64
	Shortcuts []Shortcut `json:"shortcuts,omitempty"`

	// openShortcuts lists the recipient's shortcuts that the advertiser has accepted, by their `as` CIDR.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	OpenShortcuts []string `json:"openShortcuts,omitempty"`

	// networks lists the CIDRs of the advertiser's borrow.networks, without those that another one contains.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=49
	Networks []string `json:"networks,omitempty"`

	// networkNamespaces is the advertiser's services.networkNamespaces, if it has networks.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	NetworkNamespaces []string `json:"networkNamespaces,omitempty"`

	// networkAliases answers the recipient's networks. Chart 0.3 does not set it.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	NetworkAliases []NetworkAlias `json:"networkAliases,omitempty"`

	// dnsZones lists the DNS zones that the advertiser resolves for its twins.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=253
	DNSZones []string `json:"dnsZones,omitempty"`

	// seenDNSZones lists the recipient's DNS zones that the advertiser forwards to it. Chart 0.3 does not set it.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=253
	SeenDNSZones []string `json:"seenDNSZones,omitempty"`
}

// Shortcut is a direct route between two providers of the same tenant. It lets the tenant's pods in the advertiser
// reach its pods in the recipient, and the Services that the recipient exports to the tenant's cluster.
//
// +kubebuilder:validation:XValidation:rule="isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength() == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family() == cidr(self.__as__).ip().family()",message="range and as must be CIDRs of the same size and IP family, for example 10.244.0.0/16 and 100.64.0.0/16"
type Shortcut struct {
	// range is the CIDR in the recipient.
	// +required
	// +kubebuilder:validation:MaxLength=49
	Range string `json:"range"`

	// as is the CIDR under which the tenant's pods see range.
	// +required
	// +kubebuilder:validation:MaxLength=49
	As string `json:"as"`

	// tenant is a hash of the CIDR and the tenant's cluster ID. It reveals nothing to a cluster that does not know
	// both.
	// +required
	// +kubebuilder:validation:MaxLength=32
	Tenant string `json:"tenant"`
}

// SamplePod is a probe target. Its addresses are untranslated.
type SamplePod struct {
	// address is the IP address of the pod.
	// +required
	// +kubebuilder:validation:MaxLength=45
	Address string `json:"address"`

	// node is an IP address of the pod's node.
	// +required
	// +kubebuilder:validation:MaxLength=45
	Node string `json:"node"`
}

// GatewaySlot is a tunnel endpoint that one gateway node holds at a time. It keeps its key when another gateway takes
// over.
type GatewaySlot struct {
	// publicKey is the slot's WireGuard public key, base64-encoded.
	// +required
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9+/]{43}=$`
	PublicKey string `json:"publicKey"`

	// nextPublicKey is the key that is about to replace publicKey. The recipient's gateways accept both, and drop
	// publicKey at the first handshake with this one.
	// +optional
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9+/]{43}=$`
	NextPublicKey string `json:"nextPublicKey,omitempty"`

	// endpoints lists UDP addresses in order of preference, as HOST:PORT with an IP address or a DNS name. If empty,
	// the slot accepts no inbound connections and initiates the tunnel itself. The recipient resolves a name again while
	// the tunnel is down. It never uses loopback, link-local or multicast addresses, or those of its own pods and Services.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=261
	Endpoints []string `json:"endpoints,omitempty"`

	// tlsEndpoints lists TCP addresses in order of preference, as HOST:PORT. They carry the same packets over TLS where
	// UDP is blocked.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=261
	TLSEndpoints []string `json:"tlsEndpoints,omitempty"`
}

// RangeKind specifies what the addresses of a CIDR are used for.
type RangeKind string

// Values of RangeKind.
const (
	RangePods  RangeKind = "Pods"
	RangeNodes RangeKind = "Nodes"
	// RangeAPI is the single address of the default/kubernetes Service.
	RangeAPI RangeKind = "API"
)

// NetworkRange is a CIDR of a cluster.
type NetworkRange struct {
	// cidr is the block of addresses, for example 10.244.0.0/16.
	// +required
	// +kubebuilder:validation:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="isCIDR(self)",message="cidr must be a CIDR such as 10.244.0.0/16 or fd00:1::/48"
	CIDR string `json:"cidr"`

	// kind specifies what the addresses are used for: Pods, Nodes or API (the default/kubernetes Service).
	// +required
	// +kubebuilder:validation:Enum=Pods;Nodes;API
	Kind RangeKind `json:"kind"`

	// standsFor is set on a transit CIDR. It is a hash of the third cluster's ID and its real CIDR, and reveals nothing
	// to a cluster that does not know both.
	// +optional
	// +kubebuilder:validation:MaxLength=32
	StandsFor string `json:"standsFor,omitempty"`
}

// Alias maps a CIDR one-to-one to another of the same size, preserving the host bits.
//
// +kubebuilder:validation:XValidation:rule="isCIDR(self.range) && isCIDR(self.__as__) && cidr(self.range).prefixLength() == cidr(self.__as__).prefixLength() && cidr(self.range).ip().family() == cidr(self.__as__).ip().family()",message="range and as must be CIDRs of the same size and IP family, for example 10.244.0.0/16 and 100.64.0.0/16"
type Alias struct {
	// range is the real CIDR, in the cluster that owns it.
	// +required
	// +kubebuilder:validation:MaxLength=49
	Range string `json:"range"`

	// as is the CIDR under which the other cluster sees range.
	// +required
	// +kubebuilder:validation:MaxLength=49
	As string `json:"as"`
}

// TunnelStatus describes this cluster's network to the peer, and reports the state of the tunnel.
type TunnelStatus struct {
	// local describes this cluster's network. It belongs in spec.tunnel.remote of the peer's Peering. In its fields,
	// the advertiser is this cluster, and the recipient is the peer.
	// +optional
	Local *ClusterNetwork `json:"local,omitempty"`

	// remoteKeys holds the keys that the peer last announced. The gateways use them while spec.tunnel.remote has older
	// ones, for example from Git.
	// +optional
	RemoteKeys *RemoteKeys `json:"remoteKeys,omitempty"`

	// keyRotation is the progress of the latest rotation of this cluster's keys.
	// +optional
	KeyRotation *KeyRotation `json:"keyRotation,omitempty"`

	// apiAddress is the address at which this cluster's pods and nodes reach the peer's API server through the tunnel,
	// for example 100.127.3.9:443. The server's certificate is valid for kubernetes.default.svc.
	// +optional
	APIAddress string `json:"apiAddress,omitempty"`

	// podSource is where Spillway finds the pod addresses of each node. PodCIDRs: the Node's spec. Calico:
	// BlockAffinities. Cilium: CiliumNodes. OVN: an annotation of the Node. Pods: the pods themselves. Empty means
	// PodCIDRs.
	// +optional
	PodSource string `json:"podSource,omitempty"`

	// openPorts is the effective value of spec.borrow.openPorts. Empty means All.
	// +optional
	OpenPorts OpenPorts `json:"openPorts,omitempty"`

	// openPods is the effective value of spec.borrow.openPods. Empty means None.
	// +optional
	OpenPods OpenPods `json:"openPods,omitempty"`

	// excludedCIDRs lists this cluster's pod and Service CIDRs that overlap spec.borrow.networks. They stay closed, like
	// the addresses of its nodes.
	// +optional
	// +listType=atomic
	ExcludedCIDRs []string `json:"excludedCIDRs,omitempty"`

	// dnsUpstream lists the addresses of this cluster's DNS, which resolves spec.borrow.dnsZones.
	// +optional
	// +listType=atomic
	DNSUpstream []string `json:"dnsUpstream,omitempty"`

	// paths reports the tunnel of each gateway slot, as measured by the gateway that holds the slot. A gateway updates
	// its entry when the state changes, and at most once a minute for statistics alone.
	// +optional
	// +listType=map
	// +listMapKey=slot
	Paths []TunnelPath `json:"paths,omitempty"`

	// isolatedNodes lists the nodes of this cluster whose agents have reached no gateway for 20s. A consumer reports its
	// pods on these nodes as not Ready. Agents before chart 0.5 report nothing.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=1000
	IsolatedNodes []IsolatedNode `json:"isolatedNodes,omitempty"`
}

// OpenPorts specifies on which ports a peer can reach Service endpoints.
type OpenPorts string

// Values of OpenPorts.
const (
	OpenPortsService OpenPorts = "Service"
	OpenPortsAll     OpenPorts = "All"
)

// TunnelPath is the tunnel between the two clusters' gateway slots of the same number.
type TunnelPath struct {
	// slot is the number of the gateway slot, starting at 0.
	// +required
	Slot int32 `json:"slot"`

	// node is the node of this cluster that holds the slot.
	// +required
	Node string `json:"node"`

	// up is true if packets of size mtu pass in both directions.
	// +required
	Up bool `json:"up"`

	// reason is why the path is down: NoHandshake, ProbesLost or LargePacketsLost, as in the TunnelUp condition. It is
	// empty while the path is up.
	// +optional
	// +kubebuilder:validation:MaxLength=64
	Reason string `json:"reason,omitempty"`

	// unreached lists the peer's samplePods that are unreachable, by their addresses as seen from this cluster.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	Unreached []string `json:"unreached,omitempty"`

	// leadsOn is true if the gateway forwards the peer's packets to pods in other peers. The first build of chart 0.2
	// does not.
	// +optional
	LeadsOn bool `json:"leadsOn,omitempty"`

	// transport is UDP, or TLS if UDP is blocked. UDP is then retried every 5 minutes.
	// +optional
	Transport string `json:"transport,omitempty"`

	// endpoint is the peer's address in use, as HOST:PORT.
	// +optional
	Endpoint string `json:"endpoint,omitempty"`

	// rtt is the median round-trip time of recent probes.
	// +optional
	RTT *metav1.Duration `json:"rtt,omitempty"`

	// lossPercent is the percentage of the last 100 probes that were lost.
	// +optional
	LossPercent int32 `json:"lossPercent,omitempty"`

	// mtu is the size of the largest packet that fits through the tunnel, in bytes. It is up to 80 less than the MTU of
	// the path, and 1200 until that has been measured.
	// +optional
	MTU int32 `json:"mtu,omitempty"`

	// receivedBytes is the number of bytes received since the gateway acquired the slot.
	// +optional
	ReceivedBytes int64 `json:"receivedBytes,omitempty"`

	// sentBytes is the number of bytes sent since the gateway acquired the slot.
	// +optional
	SentBytes int64 `json:"sentBytes,omitempty"`

	// lastChangeTime is when up last changed.
	// +optional
	LastChangeTime metav1.Time `json:"lastChangeTime,omitzero"`
}
