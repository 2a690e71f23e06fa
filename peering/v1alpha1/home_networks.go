package v1alpha1

import corev1 "k8s.io/api/core/v1"

// Limits of Borrow.Networks, Borrow.DNSZones and ImageMirror lists.
const (
	MaxHomeNetworks     = 32
	MaxHomeNetworkPorts = 16
	MaxDNSZones         = 32
	MaxImageMirrors     = 16
)

// HomeNetwork is a network outside the cluster that twins reach through home.
type HomeNetwork struct {
	// cidr is the block of addresses, for example 192.168.77.0/24, or 192.168.77.10/32 for one host. At most a /8 (IPv6:
	// /16).
	// +required
	// +kubebuilder:validation:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="isCIDR(self) && cidr(self) in [cidr(self).masked()]",message="cidr must be a CIDR without host bits, such as 192.168.77.0/24, or 192.168.77.10/32 for one host"
	CIDR string `json:"cidr"`

	// ports lists the ports that twins may connect to. 1 to 16 entries.
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	Ports []NetworkPort `json:"ports"`
}

// NetworkPort is a port or a range of ports.
//
// +kubebuilder:validation:XValidation:rule="!has(self.endPort) || self.endPort >= self.port",message="endPort must not be less than port"
type NetworkPort struct {
	// protocol is TCP, UDP or SCTP. Defaults to TCP.
	// +optional
	// +kubebuilder:validation:Enum=TCP;UDP;SCTP
	Protocol corev1.Protocol `json:"protocol,omitempty"`

	// port is the port, or the first one of the range.
	// +required
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`

	// endPort is the last port of the range. Defaults to port.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	EndPort int32 `json:"endPort,omitempty"`
}

// NetworkAlias is a provider's answer to one of a tenant's networks.
type NetworkAlias struct {
	// range is the CIDR that the tenant has announced.
	// +required
	// +kubebuilder:validation:MaxLength=49
	Range string `json:"range"`

	// as is the CIDR that stands for range in the tunnel. Pods never see it. It is empty if range was refused.
	// +optional
	// +kubebuilder:validation:MaxLength=49
	As string `json:"as,omitempty"`

	// except lists the provider's own CIDRs that overlap range. Twins reach those in the provider.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=128
	// +kubebuilder:validation:items:MaxLength=49
	Except []string `json:"except,omitempty"`
}

// ConditionNetworksOpen (with borrow.networks or borrow.dnsZones) is True when twins reach all that is declared. It does
// not affect Ready. False: InvalidNetwork (an entry is ignored), NoTunnel, NotAccepted (the peer has not accepted an
// entry, for example because it runs chart 0.3), NetworkOverlap (the peer's own CIDRs hide a part).
const ConditionNetworksOpen = "NetworksOpen"

// Reasons of ConditionNetworksOpen.
const (
	ReasonNetworksOpen   = "NetworksOpen"
	ReasonInvalidNetwork = "InvalidNetwork"
	ReasonNoTunnel       = "NoTunnel"
	ReasonNotAccepted    = "NotAccepted"
	ReasonNetworkOverlap = "NetworkOverlap"
)
