package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Peering describes the relation of this cluster with one other cluster: who it is, how to reach it, what this
// cluster borrows from it and what this cluster shares with it. Each of the two clusters holds its own Peering.
//
// A cluster that borrows is the consumer: it shows the peer as a virtual node and runs pods there. A cluster that
// shares is the provider. Both parts may be set; then pods go both ways.
//
// +genclient:nonNamespaced
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:scope=Cluster,categories=spillway,shortName=swp
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Nodes",type=string,JSONPath=`.status.nodes[*].name`
// +kubebuilder:printcolumn:name="Offered-CPU",type=string,JSONPath=`.status.offer.cpu`,priority=1
// +kubebuilder:printcolumn:name="Offered-Memory",type=string,JSONPath=`.status.offer.memory`,priority=1
// +kubebuilder:printcolumn:name="Cluster",type=string,JSONPath=`.spec.clusterID`,priority=1
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 40",message="the name of a Peering becomes part of node and namespace names: use at most 40 characters"
// +kubebuilder:validation:XValidation:rule="!self.metadata.name.contains('.')",message="the name of a Peering becomes part of namespace names, which have no dots: use a-z, 0-9 and -"
type Peering struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec is the wanted state.
	// +required
	Spec PeeringSpec `json:"spec"`

	// status is the last known state. Only the controller writes it.
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status PeeringStatus `json:"status,omitzero"`
}

// PeeringSpec says what is wanted of the relation with one other cluster.
//
// +kubebuilder:validation:XValidation:rule="has(self.borrow) || has(self.share)",message="set borrow (run pods in the peer), share (let the peer run pods here), or both"
// +kubebuilder:validation:XValidation:rule="!has(self.borrow) || has(self.api)",message="borrow needs api: the address of the peer's API server and the Secret with the credential it gave out"
// +kubebuilder:validation:XValidation:rule="!has(self.api) || !has(self.api.via) || self.api.via != 'Tunnel' || (has(self.tunnel) && (!has(self.tunnel.mode) || self.tunnel.mode == 'Tunnel'))",message="api.via Tunnel needs tunnel with mode Tunnel: otherwise there is no tunnel to go through"
type PeeringSpec struct {
	// clusterID identifies the peer: the UID of its kube-system namespace, or its ClusterProperty
	// cluster.clusterset.k8s.io (KEP-2149) where that is set. Immutable.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="clusterID cannot be changed: a Peering is with one cluster for its whole life. Delete it and peer again"
	ClusterID string `json:"clusterID"`

	// api says how this cluster reaches the API server of the peer. Needed with borrow.
	// +optional
	API *APIEndpoint `json:"api,omitempty"`

	// borrow makes this cluster a consumer of the peer: the peer appears here as a virtual node.
	// +optional
	Borrow *Borrow `json:"borrow,omitempty"`

	// share makes this cluster a provider for the peer: its pods may run here, within these limits.
	// +optional
	Share *Share `json:"share,omitempty"`

	// tunnel says how the pod networks of the two clusters are joined. Absent: mode Off.
	// +optional
	Tunnel *Tunnel `json:"tunnel,omitempty"`

	// services says which exported Services (multicluster.x-k8s.io) the two clusters exchange. Needs tunnel mode Tunnel, and the same field in the
	// peer's Peering for this cluster. Absent: none.
	// +optional
	Services *ServiceExchange `json:"services,omitempty"`
}

// ServiceExchange says which exported Services two clusters exchange.
type ServiceExchange struct {
	// namespaces are those whose exported Services the peer gets, and in which its exported Services appear here. The value * stands for all
	// but those whose names begin with kube-, spillway- or openshift.
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +kubebuilder:validation:items:Pattern=`^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$`
	Namespaces []string `json:"namespaces"`

	// maxImports is how many of the peer's exports this cluster imports, 1 to 5000. Each that is not headless takes a ClusterIP here. Imports that
	// exist stay if the limit is lower; further exports are refused, and the condition ServicesExchanged says so. Default 1000.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=5000
	MaxImports int32 `json:"maxImports,omitempty"`
}

// APIEndpoint says how to reach an API server and which credential to show there.
type APIEndpoint struct {
	// server is the address of the peer's API server as seen from the pods of this cluster, for example
	// https://203.0.113.7:6443.
	// +required
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="isURL(self) && url(self).getScheme() == 'https'",message="server must be an https URL, for example https://203.0.113.7:6443"
	Server string `json:"server"`

	// caBundle is the PEM bundle that signs the certificate of server. Empty: the roots of the machine.
	// +optional
	// +kubebuilder:validation:MaxLength=1048576
	CABundle []byte `json:"caBundle,omitempty"`

	// tlsServerName is the name that the certificate of server is checked against, as tls-server-name in a kubeconfig.
	// It is not used with via Tunnel. Default: the host of server.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	TLSServerName string `json:"tlsServerName,omitempty"`

	// secretName names the Secret in the namespace spillway-system of this cluster with the long-lived credential,
	// under the key token. That credential can do one thing at the peer: request the short-lived token used for
	// everything else.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SecretName string `json:"secretName"`

	// tenantNamespace is the namespace at the peer that holds this cluster's identity there.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	TenantNamespace string `json:"tenantNamespace"`

	// peeringName is the name of the Peering at the peer that stands for this cluster. Its status carries the offer.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=40
	PeeringName string `json:"peeringName"`

	// via says which way this cluster's controller takes to the API server. Direct: to server. Tunnel: through the
	// tunnel to the peer's Service default/kubernetes, so that no other port than the tunnel's must be open; needs
	// tunnel mode Tunnel. Default Direct.
	// +optional
	// +kubebuilder:default=Direct
	// +kubebuilder:validation:Enum=Direct;Tunnel
	Via APIRoute `json:"via,omitempty"`
}

// APIRoute is a way to the peer's API server.
type APIRoute string

// The ways to the peer's API server.
const (
	APIDirect    APIRoute = "Direct"
	APIViaTunnel APIRoute = "Tunnel"
)

// Borrow says how the peer appears in this cluster.
//
// +kubebuilder:validation:XValidation:rule=`(has(self.nodeName) ? self.nodeName : "") == (has(oldSelf.nodeName) ? oldSelf.nodeName : "")`,fieldPath=".nodeName",message="nodeName cannot be changed while pods may be bound to the node. Delete the Peering and peer again"
type Borrow struct {
	// nodeName is the name of the virtual node. Default: spillway- and the name of the Peering. Immutable.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="nodeName must be a name that a Node can have: a-z, 0-9, - and ., starting and ending with a letter or digit"
	NodeName string `json:"nodeName,omitempty"`

	// labels are put on the virtual node beside those that Spillway sets.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`

	// openPorts says at which ports pods in the peer reach the endpoints of your Services at home: Service (those of the Service; every port
	// of a headless one) or All. It applies to tunnels of mode Tunnel. Default: Service; a Peering from before this field keeps All.
	// +optional
	// +kubebuilder:validation:Enum=Service;All
	OpenPorts OpenPorts `json:"openPorts,omitempty"`

	// openServices says whose Services the peer gets and reaches. Allowed: those of the namespaces that may run pods in this peer, and of
	// those with the label spillway.dev/offload=services. All: also those of namespaces that may run pods only in other peers, as long as
	// this peer runs pods of this cluster or may do so. Default: Allowed; a Peering from before this field keeps All.
	// +optional
	// +kubebuilder:validation:Enum=Allowed;All
	OpenServices OpenServices `json:"openServices,omitempty"`
}

// Conditions of a Peering. All have positive polarity: True is good. A condition that does not apply to the roles in
// spec is absent.
const (
	// ConditionTenantReady (with share) is True when the identity, the rights and the namespaces of the tenant are in
	// place. Reasons: TenantReady; TenantFailed (the message carries the API server's words).
	ConditionTenantReady = "TenantReady"

	// ConditionAuthenticated (with borrow) is True when the peer accepted our credential and is the cluster
	// that spec.clusterID names. False: CredentialMissing (the Secret or its key is not there), CredentialRejected
	// (the peer does not know the token), Forbidden (the peer denies a right that peering needs),
	// WrongCluster (another cluster answers at that address). Unknown: Unreachable, when the peer has not answered yet.
	ConditionAuthenticated = "Authenticated"

	// ConditionNodeReady (with borrow) is True when the virtual node is registered and takes pods. False:
	// Unreachable (the peer's API server has not answered for 10 s), NoOffer (the provider has not said what it
	// offers), NodeFailed (the home API server refused the node; the message has its words). Unknown: Starting.
	ConditionNodeReady = "NodeReady"

	// ConditionNodeGuarded (with borrow) is present, and False, while the guard pods of the virtual node cannot be
	// reconciled, usually because admission denies them. It does not count for Ready. Reason: GuardFailed.
	ConditionNodeGuarded = "NodeGuarded"

	// ConditionTunnelUp (with tunnel mode Tunnel) is True while probes of the largest packet size pass in both
	// directions between a gateway of each cluster. False: NoGateway (no node is labelled as gateway), NoNetwork (the
	// peer's network is not known yet), RangesRefused (the peer announces ranges that no cluster can have),
	// AliasPending (the peer has not yet said how it sees our pods' ranges), NoHandshake (no answer ever came: endpoint,
	// firewall or key), ProbesLost (it worked before; no probe has passed for 2 s), LargePacketsLost (small ones pass).
	// Unknown: Starting.
	ConditionTunnelUp = "TunnelUp"

	// ConditionServicesExchanged (with services) is True when both clusters can tell each other which Services they export. It does not count for Ready.
	// Reasons: ServicesExchanged; NotExchanged (the message says what is missing, or which exports of the peer are refused).
	ConditionServicesExchanged = "ServicesExchanged"

	// ConditionReady is True when every other condition that applies is True. Its reason and message are those of
	// the first condition that is not, or PeeringReady. Duplicate: an earlier Peering is with the same cluster,
	// or has the same virtual node, and counts. TenantHeld: this one is being removed, and something keeps a namespace of its tenant.
	ConditionReady = "Ready"
)

// Reasons of the conditions above.
const (
	ReasonTenantReady        = "TenantReady"
	ReasonTenantFailed       = "TenantFailed"
	ReasonAuthenticated      = "Authenticated"
	ReasonCredentialMissing  = "CredentialMissing"
	ReasonCredentialRejected = "CredentialRejected"
	ReasonForbidden          = "Forbidden"
	ReasonWrongCluster       = "WrongCluster"
	ReasonUnreachable        = "Unreachable"
	ReasonNodeReady          = "NodeReady"
	ReasonNoOffer            = "NoOffer"
	ReasonNodeFailed         = "NodeFailed"
	ReasonGuardFailed        = "GuardFailed"
	ReasonStarting           = "Starting"
	ReasonPeeringReady       = "PeeringReady"
	ReasonDuplicate          = "Duplicate"
	ReasonTenantHeld         = "TenantHeld"
	ReasonTunnelUp           = "TunnelUp"
	ReasonNoGateway          = "NoGateway"
	ReasonNoNetwork          = "NoNetwork"
	ReasonRangesRefused      = "RangesRefused"
	ReasonAliasPending       = "AliasPending"
	ReasonNoHandshake        = "NoHandshake"
	ReasonProbesLost         = "ProbesLost"
	ReasonLargePacketsLost   = "LargePacketsLost"
	ReasonPodsUnreached      = "PodsUnreached"
	ReasonServicesExchanged  = "ServicesExchanged"
	ReasonNotExchanged       = "NotExchanged"
)

// PeeringStatus says what was last seen of the relation.
type PeeringStatus struct {
	// observedGeneration is the generation of the spec that the status speaks of.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// clusterID is the id of the cluster that holds this object. A consumer compares it with what it expects.
	// +optional
	ClusterID string `json:"clusterID,omitempty"`

	// conditions are TenantReady, Authenticated, NodeReady, TunnelUp and Ready. NodeGuarded is present only while it is False.
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// nodes are the virtual nodes that stand for the peer (with borrow).
	// +optional
	// +listType=map
	// +listMapKey=name
	Nodes []VirtualNode `json:"nodes,omitempty"`

	// offer is what this cluster lets the tenant use in all, what it already uses included (with share). Written at
	// most twice a second, and only when it changed.
	// +optional
	Offer corev1.ResourceList `json:"offer,omitempty"`

	// nodeLabels say what the offered nodes are: labels that all of them share, among kubernetes.io/arch,
	// kubernetes.io/os and topology.kubernetes.io/region and zone (with share).
	// +optional
	NodeLabels map[string]string `json:"nodeLabels,omitempty"`

	// nodeFeatures are the features that all lent nodes have in status.declaredFeatures (with share).
	// +optional
	// +listType=atomic
	NodeFeatures []string `json:"nodeFeatures,omitempty"`

	// tenant is what this cluster has created for the peer (with share).
	// +optional
	Tenant *Tenant `json:"tenant,omitempty"`

	// openNamespaces are the namespaces of this cluster whose Service endpoints the peer may reach (with borrow).
	// +optional
	// +listType=atomic
	OpenNamespaces []string `json:"openNamespaces,omitempty"`

	// openServices is the value of spec.borrow.openServices that is in effect (with borrow).
	// +optional
	OpenServices OpenServices `json:"openServices,omitempty"`

	// violations are the first 20 namespaces that have something in the peer although a data residency rule forbids it (with borrow).
	// `spillway audit` lists all.
	// +optional
	// +listType=map
	// +listMapKey=namespace
	Violations []Violation `json:"violations,omitempty"`

	// tunnel says what the peer must know of this cluster's network, and what was measured (with tunnel).
	// +optional
	Tunnel *TunnelStatus `json:"tunnel,omitempty"`
}

// VirtualNode is a Node of this cluster that stands for (part of) the peer.
type VirtualNode struct {
	// name of the Node.
	// +required
	Name string `json:"name"`
}

// Tenant is what a provider has made for one consumer.
type Tenant struct {
	// namespace holds the tenant's identity and its requests for namespaces.
	// +required
	Namespace string `json:"namespace"`

	// renewalSecretName names the Secret in namespace with the long-lived credential to hand to the consumer.
	// +optional
	RenewalSecretName string `json:"renewalSecretName,omitempty"`

	// ingressClassName is the class by which Ingresses of the tenant are served. Empty: none are.
	// +optional
	IngressClassName string `json:"ingressClassName,omitempty"`

	// namespaces are those the tenant asked for and may use.
	// +optional
	// +listType=map
	// +listMapKey=name
	Namespaces []TenantNamespace `json:"namespaces,omitempty"`

	// dns says where pods of the tenant are answered under the names of their home, although its namespaces may have other
	// names here. Absent: they are not, and ask this cluster's own DNS.
	// +optional
	DNS *TenantDNS `json:"dns,omitempty"`

	// terms are what this cluster asks of the tenant's pods. Absent: nothing.
	// +optional
	Terms *PodTerms `json:"terms,omitempty"`

	// exchange says that the consumer may say in namespace which Services it exports.
	// +optional
	Exchange bool `json:"exchange,omitempty"`

	// maxNamespaces is the effective value of share.maxNamespaces.
	// +optional
	MaxNamespaces int32 `json:"maxNamespaces,omitempty"`

	// tokenRenewal is the effective value of share.tokenRenewal.
	// +optional
	TokenRenewal TokenRenewal `json:"tokenRenewal,omitempty"`

	// ingressEndpoints is the effective value of share.ingressEndpoints.
	// +optional
	IngressEndpoints IngressEndpoints `json:"ingressEndpoints,omitempty"`

	// warnings lists problems that do not make the TenantReady condition False.
	// +optional
	// +listType=map
	// +listMapKey=reason
	Warnings []TenantWarning `json:"warnings,omitempty"`
}

// TenantWarning describes a problem of a tenant that is otherwise ready.
type TenantWarning struct {
	// reason identifies the problem. NamespacesRetained: namespaces that the tenant has released are kept because they
	// contain PVCs. NamespaceLimitExceeded: the tenant requests more namespaces than share.maxNamespaces allows.
	// +required
	Reason string `json:"reason"`

	// message is a human-readable description of the problem.
	// +required
	Message string `json:"message"`
}

// Reasons of a TenantWarning.
const (
	ReasonNamespacesRetained     = "NamespacesRetained"
	ReasonNamespaceLimitExceeded = "NamespaceLimitExceeded"
)

// TenantDNS is where every node of a provider answers DNS for the pods of its tenants on it.
type TenantDNS struct {
	// nameservers are IP addresses, best first.
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=3
	// +kubebuilder:validation:items:MaxLength=45
	Nameservers []string `json:"nameservers"`

	// clusterDomain is the domain of the provider's Services, for example cluster.local.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ClusterDomain string `json:"clusterDomain"`

	// upstream is where the provider's own DNS answers its pods, as ADDRESS:PORT, best first: the agents of its nodes ask there. Absent: a controller of
	// an earlier version does not say it, and they ask Service kube-system/kube-dns.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=53
	Upstream []string `json:"upstream,omitempty"`
}

// TenantNamespace maps a namespace of the consumer to its twin in the provider.
type TenantNamespace struct {
	// name of the namespace in the consumer.
	// +required
	Name string `json:"name"`

	// remoteName of the namespace in the provider.
	// +required
	RemoteName string `json:"remoteName"`

	// uid of the namespace in the provider. The pods there name it as their controller.
	// +optional
	UID types.UID `json:"uid,omitempty"`
}

// PeeringList is a list of Peerings.
//
// +kubebuilder:object:root=true
type PeeringList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []Peering `json:"items"`
}
