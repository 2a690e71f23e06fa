package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Peering describes this cluster's relationship with one other cluster: which cluster it is, how to reach it, and what
// this cluster borrows from it or shares with it. Each of the two clusters has its own Peering.
//
// A cluster that borrows is the consumer: it represents the peer as a virtual node and runs pods there. A cluster that
// shares is the provider. A cluster can have both roles.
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
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 40",message="name must have at most 40 characters, because it becomes part of node and namespace names"
// +kubebuilder:validation:XValidation:rule="!self.metadata.name.contains('.')",message="name must not contain dots, because it becomes part of namespace names"
type Peering struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec is the desired state of the peering.
	// +required
	Spec PeeringSpec `json:"spec"`

	// status is the observed state of the peering. Read-only.
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status PeeringStatus `json:"status,omitzero"`
}

// PeeringSpec is the desired state of a Peering.
//
// +kubebuilder:validation:XValidation:rule="has(self.borrow) || has(self.share)",message="set borrow (run pods in the peer), share (let the peer run pods here), or both"
// +kubebuilder:validation:XValidation:rule="!has(self.borrow) || has(self.api)",message="borrow requires api: the address of the peer's API server and the Secret with its credential"
// +kubebuilder:validation:XValidation:rule="!has(self.api) || !has(self.api.via) || self.api.via != 'Tunnel' || (has(self.tunnel) && (!has(self.tunnel.mode) || self.tunnel.mode == 'Tunnel'))",message="api.via: Tunnel requires tunnel.mode: Tunnel"
// +kubebuilder:validation:XValidation:rule="has(self.clusterID) || !has(self.borrow)",fieldPath=".clusterID",message="borrow requires clusterID: the ID of the peer"
// +kubebuilder:validation:XValidation:rule="has(self.clusterID) || !has(oldSelf.clusterID)",fieldPath=".clusterID",message="clusterID cannot be removed: add it to the manifest, or apply the manifest instead of replacing the object"
type PeeringSpec struct {
	// clusterID identifies the peer. It is the value of the peer's ClusterProperty cluster.clusterset.k8s.io (KEP-2149)
	// if that exists, otherwise the UID of its kube-system namespace. Required with borrow. If a provider leaves it
	// unset, the controller sets it to the ID of the cluster that redeems the invitation. Immutable once set.
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="clusterID is immutable: delete the Peering and peer again"
	ClusterID string `json:"clusterID,omitempty"`

	// api specifies how this cluster reaches the peer's API server. Required if borrow is set.
	// +optional
	API *APIEndpoint `json:"api,omitempty"`

	// borrow makes this cluster a consumer: the peer appears in it as a virtual node.
	// +optional
	Borrow *Borrow `json:"borrow,omitempty"`

	// share makes this cluster a provider: the peer may run pods in it, within these limits.
	// +optional
	Share *Share `json:"share,omitempty"`

	// tunnel specifies how the pod networks of the two clusters are connected. If unset, they are not (mode Off).
	// +optional
	Tunnel *Tunnel `json:"tunnel,omitempty"`

	// services specifies which exported Services (multicluster.x-k8s.io) the two clusters exchange. It requires tunnel
	// mode Tunnel, and must also be set in the peer's Peering for this cluster. If unset, none are exchanged.
	// +optional
	Services *ServiceExchange `json:"services,omitempty"`
}

// ServiceExchange specifies which exported Services two clusters exchange.
type ServiceExchange struct {
	// namespaces lists the namespaces in which Services are exported to the peer and imported from it. "*" matches
	// every namespace whose name does not start with kube-, spillway- or openshift.
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +kubebuilder:validation:items:Pattern=`^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$`
	Namespaces []string `json:"namespaces"`

	// maxImports is the maximum number of Services imported from the peer, 1 to 5000. Each import that is not headless
	// uses a ClusterIP. Lowering the limit keeps existing imports. Exports beyond it are rejected, which the
	// ServicesExchanged condition reports. Defaults to 1000.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=5000
	MaxImports int32 `json:"maxImports,omitempty"`

	// networkNamespaces lists namespaces of the provider whose pods may use the consumer's borrow.networks, as twins do.
	// Both Peerings must list a namespace. spillway handover adds those that it hands over.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +kubebuilder:validation:items:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	NetworkNamespaces []string `json:"networkNamespaces,omitempty"`
}

// APIEndpoint specifies how to reach an API server and authenticate to it.
type APIEndpoint struct {
	// server is the URL of the peer's API server as seen from this cluster's pods, for example
	// https://203.0.113.7:6443.
	// +required
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="isURL(self) && url(self).getScheme() == 'https'",message="server must be an https URL, for example https://203.0.113.7:6443"
	Server string `json:"server"`

	// caBundle is the PEM-encoded CA bundle used to verify the server's certificate. If it is set, the CAs that the peer
	// later publishes in kube-root-ca.crt are trusted too; they are read every 10 minutes, and a change reconnects to the
	// peer once. Defaults to the system's trust roots.
	// +optional
	// +kubebuilder:validation:MaxLength=1048576
	CABundle []byte `json:"caBundle,omitempty"`

	// tlsServerName is the name used to verify the server's certificate, like tls-server-name in a kubeconfig. It is
	// ignored if via is Tunnel. Defaults to the host of server.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	TLSServerName string `json:"tlsServerName,omitempty"`

	// secretName is the name of the Secret in this cluster's spillway-system namespace that holds an invitation under
	// the key "invitation", or a long-lived credential under the key "token". The controller never writes to it, and
	// keeps the credentials that it receives in the Secret spillway-credential-PEERING.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SecretName string `json:"secretName"`

	// tenantNamespace is the namespace in the peer that holds this cluster's ServiceAccount.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	TenantNamespace string `json:"tenantNamespace"`

	// peeringName is the name of the peer's Peering for this cluster. Its status contains the offer.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=40
	PeeringName string `json:"peeringName"`

	// via selects the controller's route to the API server. Direct: connect to server. Tunnel: connect through the
	// tunnel to the peer's default/kubernetes Service, so that only the tunnel's port must be open; requires tunnel
	// mode Tunnel. Defaults to Direct.
	// +optional
	// +kubebuilder:default=Direct
	// +kubebuilder:validation:Enum=Direct;Tunnel
	Via APIRoute `json:"via,omitempty"`

	// rotateAfterDays is the age in days at which the credential is replaced, 0 to 3650. With 0 it is replaced only on
	// request. The old credential works until this cluster has confirmed the new one. Defaults to 30.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=3650
	RotateAfterDays *int32 `json:"rotateAfterDays,omitempty"`
}

// APIRoute is a route to the peer's API server.
type APIRoute string

// Values of APIRoute.
const (
	APIDirect    APIRoute = "Direct"
	APIViaTunnel APIRoute = "Tunnel"
)

// Borrow specifies how the peer appears in this cluster.
//
// +kubebuilder:validation:XValidation:rule=`(has(self.nodeName) ? self.nodeName : "") == (has(oldSelf.nodeName) ? oldSelf.nodeName : "")`,fieldPath=".nodeName",message="nodeName is immutable, because pods may be bound to the node: delete the Peering and peer again"
// +kubebuilder:validation:XValidation:rule="!has(self.nodeName) || !has(self.pools) || self.pools.all(p, p.name == self.pools[0].name || size(self.nodeName) + size(p.name) < 63)",fieldPath=".pools",message="the node name NODENAME.POOL must have at most 63 characters: use shorter pool names, or peer again with a shorter nodeName"
type Borrow struct {
	// nodeName is the name of the virtual node. Defaults to "spillway-" followed by the name of the Peering. Immutable.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="size(self) == 0 || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="nodeName must be a valid node name: a-z, 0-9, - and ., starting and ending with a letter or digit"
	NodeName string `json:"nodeName,omitempty"`

	// labels are added to the virtual node, in addition to those that Spillway sets.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`

	// pools lists the provider's pools that this cluster uses, in order of preference. The first is represented by the
	// node nodeName, and each other one by a node named NODENAME.POOL. If there are several, each node also has the taint
	// spillway.dev/pool=POOL. At most 16. Defaults to the provider's first pool, if it has any.
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:XValidation:rule="size(self) <= 16",message="at most 16 pools can be borrowed: remove some"
	Pools []BorrowedPool `json:"pools,omitempty"`

	// openPorts specifies on which ports pods in the peer can reach the endpoints of this cluster's Services. Service:
	// the Service's ports, or every port for a headless Service. All: every port. It applies only to tunnel mode Tunnel.
	// Defaults to Service, or to All for a Peering from the first build of chart 0.2.
	// +optional
	// +kubebuilder:validation:Enum=Service;All
	OpenPorts OpenPorts `json:"openPorts,omitempty"`

	// openServices specifies which namespaces' Services are copied to the peer and reachable from it. Allowed: namespaces
	// that may run pods in this peer, and those labeled spillway.dev/offload=services. All: also namespaces that may run
	// pods only in other peers, as long as this peer runs or may run pods of this cluster. Defaults to Allowed, or to All
	// for a Peering from chart 0.2.
	// +optional
	// +kubebuilder:validation:Enum=Allowed;All
	OpenServices OpenServices `json:"openServices,omitempty"`

	// openPods specifies which pods of this cluster the peer can reach by IP, on any port, although no Service selects
	// them. Namespace: those of namespaces in which an OffloadPolicy or a Migration sends pods to this peer, except pods
	// that must stay at home. None: no pod. It applies only to tunnel mode Tunnel. Defaults to Namespace, or to None for a
	// Peering from chart 0.3 or earlier.
	// +optional
	// +kubebuilder:validation:Enum=Namespace;None
	OpenPods OpenPods `json:"openPods,omitempty"`

	// networks lists up to 32 networks outside this cluster that twins reach through its gateways, under their real
	// addresses. This cluster's pod and Service CIDRs and the addresses of its nodes are always excluded. It requires
	// tunnel mode Tunnel. Defaults to none.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	Networks []HomeNetwork `json:"networks,omitempty"`

	// dnsZones lists up to 32 DNS zones, such as corp.internal, that this cluster's DNS resolves for twins. The cluster
	// domains are always excluded. It requires tunnel mode Tunnel. Defaults to none.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=253
	// +kubebuilder:validation:items:XValidation:rule="self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="a zone must be a DNS name in lower case, without a wildcard or a trailing dot, such as corp.internal"
	DNSZones []string `json:"dnsZones,omitempty"`

	// acceptUnenforcedPolicies lists up to 256 network policies without which pods may run in this peer. The policies of
	// Calico, Cilium, Antrea and policy.networking.k8s.io do not follow a pod, so a new pod that an unlisted one may select
	// does not go to the peer. An entry is RESOURCE.GROUP/NAMESPACE/NAME, RESOURCE.GROUP/NAME for a cluster-wide policy,
	// RESOURCE.GROUP for a whole kind, or "*" for all. Defaults to none, or to all for a Peering from chart 0.4 or earlier.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=400
	// +kubebuilder:validation:items:XValidation:rule="self.matches('^([*]|[a-z]+policies[.][a-z0-9.]+(/[^/* ]+){0,2})$')",message="an entry must be * or a policy as spillway explain names it, such as networkpolicies.crd.projectcalico.org/shop/db"
	AcceptUnenforcedPolicies []string `json:"acceptUnenforcedPolicies,omitzero"`

	// imageMirrors rewrites the images of twins in this peer. At most 16. Those of an OffloadPolicy take precedence.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	ImageMirrors []ImageMirror `json:"imageMirrors,omitempty"`

	// prices apply to all pods in this peer, unless their pool has its own. Without prices, the cost is unknown.
	// +optional
	Prices *Prices `json:"prices,omitempty"`
}

// Condition types of a Peering. All have positive polarity. A condition that does not apply to the spec is absent.
const (
	// ConditionTenantReady (with share) is True when the tenant's ServiceAccount, RBAC and namespaces exist. False:
	// TenantFailed (the message has the API server's error), TenantHeld (see ConditionReady), NotJoined, Revoked.
	ConditionTenantReady = "TenantReady"

	// ConditionAuthenticated (with borrow) is True when the peer accepts the credential and matches spec.clusterID.
	// False: CredentialMissing (the Secret or its key does not exist), CredentialRejected (the peer does not accept the
	// token), Forbidden (a required permission is missing), WrongCluster (another cluster answers at the address),
	// InvitationRefused, Revoked. Unknown: Starting or Unreachable (the peer has not answered yet), Joining.
	ConditionAuthenticated = "Authenticated"

	// ConditionNodeReady (with borrow) is True when the virtual node is registered and accepts pods. False: Unreachable
	// (the peer's API server has not answered for 10s), NoOffer (the provider has not published an offer), NodeFailed
	// (this cluster's API server rejected the node, or the peer exceeds a size limit). Unknown: Starting.
	ConditionNodeReady = "NodeReady"

	// ConditionNodeGuarded (with borrow) is present, and False, only while the guard pods of the virtual node cannot be
	// reconciled, because admission denies them or a finalizer keeps an outdated one, for example. It does not affect
	// Ready. Reason: GuardFailed.
	ConditionNodeGuarded = "NodeGuarded"

	// ConditionPoolsOffered (with borrow.pools) is present, and False, only while the provider does not offer a pool that
	// borrow.pools names. It does not affect Ready. Reason: UnknownPool.
	ConditionPoolsOffered = "PoolsOffered"

	// ConditionTunnelUp (with tunnel mode Tunnel) is True while MTU-sized probes pass in both directions between a
	// gateway of each cluster. False: NoGateway (no node has the gateway label), NoNetwork (the peer's network is not
	// known yet), RangesRefused (the peer advertises invalid CIDRs), KeyTaken (the peer advertises a WireGuard key that
	// is in use), AliasPending (the peer has not reported aliases for this cluster's pod CIDRs), NoHandshake (no reply
	// ever: check the endpoint, firewall and key), ProbesLost (no probe has passed for 2s), LargePacketsLost (only
	// small probes pass), PodsUnreached (the tunnel works, but the peer's pods are unreachable; a pod on each of up to
	// eight nodes is probed), Revoked.
	// Unknown: Starting.
	ConditionTunnelUp = "TunnelUp"

	// ConditionServicesExchanged (with services) is True when the two clusters can send each other their exports. It
	// does not affect Ready. False: NotExchanged (the message names what is missing, or the rejected exports).
	ConditionServicesExchanged = "ServicesExchanged"

	// ConditionReady of a Peering is True, with reason PeeringReady, when TenantReady, Authenticated, TunnelUp and
	// NodeReady are True or absent. Otherwise it repeats the first that is not. It is also False with Duplicate (an
	// older Peering has the same cluster or virtual node, and takes precedence) and TenantHeld (the Peering is being
	// deleted, and the removal of a tenant namespace is blocked).
	ConditionReady = "Ready"
)

// Reasons of the conditions of a Peering.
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
	ReasonUnknownPool        = "UnknownPool"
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

// The PodsRemoved condition of a Peering, and its reasons.
const (
	// ConditionPodsRemoved is present, and False, only while the removal of a virtual node waits for pods that may not
	// leave yet. The message says what holds them.
	ConditionPodsRemoved = "PodsRemoved"
	// ReasonPodsInPeer means that pods wait for a PodDisruptionBudget, for other pods of their workload, or for a place.
	ReasonPodsInPeer = "PodsInPeer"
	// ReasonPodsUnreachable means that pods may still run in a peer that cannot be reached.
	ReasonPodsUnreachable = "PodsUnreachable"
)

// The VolumesRemoved condition of a Peering, and its reasons.
const (
	// ConditionVolumesRemoved is present, and False, only while the removal of a virtual node waits for
	// PersistentVolumes whose data is in the peer. On a Peering that is being deleted, Ready repeats it.
	ConditionVolumesRemoved = "VolumesRemoved"

	// ReasonVolumesInPeer means that the peer is reachable, and the removal continues once the PVCs are deleted.
	ReasonVolumesInPeer = "VolumesInPeer"

	// ReasonVolumesUnreachable means that the removal also waits for the peer, or for AnnotationAbandonVolumes.
	ReasonVolumesUnreachable = "VolumesUnreachable"
)

// The TenantRemoved condition of a Peering, and its reason.
const (
	// ConditionTenantRemoved is present, and False, only while the removal of the tenant waits for PVCs that have the
	// only current copy of transferred data. The tenant has no access by then. On a Peering that is being deleted, Ready
	// repeats it.
	ConditionTenantRemoved = "TenantRemoved"

	// ReasonTransferredVolumes means that the removal continues once these PVCs are deleted, or the Peering has
	// AnnotationDiscardVolumes.
	ReasonTransferredVolumes = "TransferredVolumes"
)

// PeeringStatus is the observed state of a Peering.
type PeeringStatus struct {
	// observedGeneration is the generation of the spec that this status is based on.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// clusterID is the ID of the cluster that holds this Peering. A consumer uses it to verify the provider's identity.
	// +optional
	ClusterID string `json:"clusterID,omitempty"`

	// conditions are Ready and, where they apply, TenantReady, Authenticated, NodeReady, TunnelUp and
	// ServicesExchanged and NetworksOpen. NodeGuarded, PoolsOffered, CredentialRotated, PodsRemoved, VolumesRemoved, TenantRemoved and
	// Readable are present only while they are False.
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// nodes lists the virtual nodes that represent the peer. Set only with borrow.
	// +optional
	// +listType=map
	// +listMapKey=name
	Nodes []VirtualNode `json:"nodes,omitempty"`

	// offer is the total capacity that the tenant may use, including what it already uses. It is updated at most once a
	// second. Set only with share.
	// +optional
	Offer corev1.ResourceList `json:"offer,omitempty"`

	// capacity describes how the offer is divided among nodes. Set only with share, and without share.pools.
	// +optional
	Capacity *PoolCapacity `json:"capacity,omitempty"`

	// pools lists what each of share.pools offers. offer, nodeLabels and tenant.terms then describe the first pool, for
	// consumers that do not know pools.
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=32
	Pools []PoolStatus `json:"pools,omitempty"`

	// nodeLabels are the labels that all offered nodes have in common, out of kubernetes.io/arch, kubernetes.io/os,
	// topology.kubernetes.io/region and topology.kubernetes.io/zone. Set only with share.
	// +optional
	NodeLabels map[string]string `json:"nodeLabels,omitempty"`

	// nodeFeatures lists the features in status.declaredFeatures of all nodes that are offered or still run the
	// tenant's pods. Set only with share.
	// +optional
	// +listType=atomic
	NodeFeatures []string `json:"nodeFeatures,omitempty"`

	// tenant describes what this cluster has created for the peer. Set only with share.
	// +optional
	Tenant *Tenant `json:"tenant,omitempty"`

	// invitation describes the latest invitation that this cluster has issued to the peer. Set only with share.
	// +optional
	Invitation *InvitationStatus `json:"invitation,omitempty"`

	// credential describes this cluster's credential for the peer. Set only with borrow.
	// +optional
	Credential *CredentialStatus `json:"credential,omitempty"`

	// openNamespaces lists the namespaces of this cluster whose Service endpoints the peer may reach. Set only with
	// borrow.
	// +optional
	// +listType=atomic
	OpenNamespaces []string `json:"openNamespaces,omitempty"`

	// openServices is the effective value of spec.borrow.openServices. Set only with borrow.
	// +optional
	OpenServices OpenServices `json:"openServices,omitempty"`

	// unenforcedPolicies applies while spec.borrow.acceptUnenforcedPolicies is unset. KeepAtHome: no policy is accepted.
	// Warn: all are, because the Peering is from chart 0.4 or earlier. Set only with borrow.
	// +optional
	UnenforcedPolicies UnenforcedPolicies `json:"unenforcedPolicies,omitempty"`

	// openPodNamespaces lists the namespaces whose pods the peer may reach because of spec.borrow.openPods.
	// +optional
	// +listType=atomic
	OpenPodNamespaces []OpenPodNamespace `json:"openPodNamespaces,omitempty"`

	// namespaceNames is the provider's share.namespaceNames. Set only with borrow.
	// +optional
	NamespaceNames NamespaceNames `json:"namespaceNames,omitempty"`

	// podRestrictions describes which pods the peer refuses. Set only with borrow.
	// +optional
	PodRestrictions *PodRestrictions `json:"podRestrictions,omitempty"`

	// violations lists up to 20 namespaces that have objects in the peer although a data residency rule forbids it.
	// `spillway audit` lists all of them. Set only with borrow.
	// +optional
	// +listType=map
	// +listMapKey=namespace
	Violations []Violation `json:"violations,omitempty"`

	// tunnel describes this cluster's network to the peer, and reports the state of the tunnel. Set only with
	// spec.tunnel.
	// +optional
	Tunnel *TunnelStatus `json:"tunnel,omitempty"`
}

// VirtualNode is a Node of this cluster that represents the peer.
type VirtualNode struct {
	// name is the name of the Node.
	// +required
	Name string `json:"name"`

	// pool is the provider's pool that the Node represents, if the provider has pools.
	// +optional
	Pool string `json:"pool,omitempty"`
}

// PeeringList is a list of Peerings.
//
// +kubebuilder:object:root=true
type PeeringList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []Peering `json:"items"`
}

// MaxExchangedNamespaces is the limit of each list of a ServiceExchange.
const MaxExchangedNamespaces = 256
