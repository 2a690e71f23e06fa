package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// OffloadPolicy specifies which pods of its namespace run in peers, in which peers, and how. It enables offloading for
// the namespace, like the label spillway.dev/offload=enabled. The label values disabled and services override all
// policies.
//
// The policies of a namespace are evaluated in name order, and the first whose podSelector matches a pod applies to it.
// For a pod that matches none, only the namespace's label applies.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:scope=Namespaced,categories=spillway,shortName=swo
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="When",type=string,JSONPath=`.spec.when`
// +kubebuilder:printcolumn:name="Fits",type=string,JSONPath=`.status.conditions[?(@.type=="Fits")].status`
// +kubebuilder:printcolumn:name="Remote",type=integer,JSONPath=`.status.remotePods`
// +kubebuilder:printcolumn:name="Misfits",type=integer,JSONPath=`.status.misfitCount`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type OffloadPolicy struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec is the desired state of the policy.
	// +required
	Spec OffloadPolicySpec `json:"spec"`

	// status is the observed state of the policy. Read-only.
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status OffloadPolicyStatus `json:"status,omitzero"`
}

// OffloadPolicySpec is the desired state of an OffloadPolicy.
//
// +kubebuilder:validation:XValidation:rule="!has(self.burst) || self.when == 'Burst'",message="burst requires when: Burst"
// +kubebuilder:validation:XValidation:rule="self.when == 'Burst' || !has(self.peers) || self.peers.all(p, !has(p.weight) && !has(p.maxPods) && !has(p.maxRequests))",message="weight, maxPods and maxRequests require when: Burst"
type OffloadPolicySpec struct {
	// podSelector selects pods in the namespace by their labels. Defaults to all pods.
	// +optional
	PodSelector metav1.LabelSelector `json:"podSelector,omitempty"`

	// when specifies where new pods run. Always: only in peers; pods stay pending if the peers are full. Allowed: at
	// home or in peers, as the scheduler decides. Burst: at home, and in peers while home is full. Never: only at home.
	// For pods that are already running, see misfits. Defaults to Always.
	// +optional
	// +kubebuilder:default=Always
	// +kubebuilder:validation:Enum=Always;Allowed;Burst;Never
	When OffloadWhen `json:"when,omitempty"`

	// peers lists the peers where the pods may run, in order of preference. With when: Always or Allowed, the scheduler
	// weighs that order against its other rules. Defaults to any peer, which when: Burst tries in order of name.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Peers []PeerChoice `json:"peers,omitempty"`

	// burst specifies when pods overflow to peers and when they return. It requires when: Burst. If unset, the defaults
	// of its fields apply.
	// +optional
	Burst *Burst `json:"burst,omitempty"`

	// namespace specifies the name of this namespace in a provider, if the provider allows it
	// (spec.share.namespaceNames of its Peering, or `spillway peer --same-namespaces`). A namespace that already exists
	// there is not renamed. If several policies set this field, the first applies.
	// +optional
	Namespace *RemoteNamespace `json:"namespace,omitempty"`

	// reflect specifies which objects are copied to peers. If the policies of a namespace differ, the setting that
	// copies more applies.
	// +optional
	Reflect Reflect `json:"reflect,omitempty"`

	// misfits specifies what happens to pods that run in a peer which this policy or a data residency rule no longer
	// allows. Keep: they keep running, and the status lists them. Evict: Spillway moves a tenth of each workload at a
	// time, within its PodDisruptionBudgets, once an allowed place has capacity. Defaults to Keep.
	// +optional
	// +kubebuilder:default=Keep
	// +kubebuilder:validation:Enum=Keep;Evict
	Misfits MisfitAction `json:"misfits,omitempty"`

	// failurePolicy specifies what happens to new pods of this policy while Spillway is down. Ignore: they are created
	// as if there were no policy, and stay at home unless they tolerate virtual nodes. Fail: their creation is
	// rejected, and their controllers retry. Defaults to Ignore.
	// +optional
	// +kubebuilder:default=Ignore
	// +kubebuilder:validation:Enum=Ignore;Fail
	FailurePolicy FailurePolicy `json:"failurePolicy,omitempty"`

	// onPeerLost specifies what happens to pods whose peer is unreachable. It does not apply to pods with a transferred
	// volume.
	// +optional
	OnPeerLost PeerLost `json:"onPeerLost,omitempty"`
}

// OffloadWhen specifies when pods run in peers.
type OffloadWhen string

// Values of OffloadWhen.
const (
	OffloadAlways  OffloadWhen = "Always"
	OffloadAllowed OffloadWhen = "Allowed"
	OffloadBurst   OffloadWhen = "Burst"
	OffloadNever   OffloadWhen = "Never"
)

// PeerChoice selects peers, by name or by the labels of their virtual nodes, and holds the settings for them.
//
// +kubebuilder:validation:XValidation:rule="has(self.name) || has(self.selector)",message="set name, selector or both"
type PeerChoice struct {
	// name is the name of a Peering. It allows all pools of that peer.
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=40
	Name string `json:"name,omitempty"`

	// selector selects virtual nodes by their labels, for example spillway.dev/region or a label from the Peering's
	// spec.borrow.labels. If name is also set, both must match.
	// +optional
	Selector *metav1.LabelSelector `json:"selector,omitempty"`

	// patch modifies the twins of pods in these peers.
	// +optional
	Patch *TwinPatch `json:"patch,omitempty"`

	// weight is the relative share of overflowing pods that each of these peers receives with burst.choose: Weighted. 1
	// to 1000. Defaults to 1.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000
	Weight *int32 `json:"weight,omitempty"`

	// maxPods is the maximum number of this policy's pods that overflow to each of these peers. It requires when:
	// Burst. Defaults to no limit.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxPods *int32 `json:"maxPods,omitempty"`

	// maxRequests is the maximum sum of the resource requests of this policy's pods that overflow to each of these
	// peers, for example cpu: 40. It requires when: Burst. Defaults to no limit.
	// +optional
	MaxRequests corev1.ResourceList `json:"maxRequests,omitempty"`
}

// TwinPatch specifies how a twin differs from its pod. It is applied when the twin is created.
type TwinPatch struct {
	// nodeSelector selects nodes of the provider, in addition to the pod's own hardware requirements.
	// +optional
	// +kubebuilder:validation:MaxProperties=16
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`

	// tolerations are added to the twin, for taints of the provider's nodes.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Tolerations []corev1.Toleration `json:"tolerations,omitempty"`

	// runtimeClassName sets the twin's RuntimeClass, overriding that of the pod.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	RuntimeClassName *string `json:"runtimeClassName,omitempty"`

	// env sets environment variables in every container, overriding the pod's own. For example, it can redirect pods
	// from a node-local agent at home to a Service in the peer.
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	Env map[string]string `json:"env,omitempty"`

	// imageMirrors rewrites the twin's images. At most 16. They take precedence over those of the Peering.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	ImageMirrors []ImageMirror `json:"imageMirrors,omitempty"`

	// storageClassName is the provider's StorageClass for the PVCs of this namespace. The annotation
	// spillway.dev/remote-class on a PVC overrides it. If several policies set this field, the first applies.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	StorageClassName *string `json:"storageClassName,omitempty"`
}

// ImageMirror replaces the prefix of an image. If several match, the longest prefix applies.
type ImageMirror struct {
	// prefix is a registry with an optional path, such as registry.corp.internal or docker.io/library. It matches whole
	// path segments of the image's full name, so docker.io also matches the image nginx.
	// +required
	// +kubebuilder:validation:MaxLength=255
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?(:[0-9]+)?(/[a-z0-9]([-._a-z0-9]*[a-z0-9])?)*$')",message="must be a registry with an optional path, without a scheme, a tag or a trailing slash, such as registry.example.com/team"
	Prefix string `json:"prefix"`

	// replacement replaces prefix, for example mirror.example.com/corp.
	// +required
	// +kubebuilder:validation:MaxLength=255
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?(:[0-9]+)?(/[a-z0-9]([-._a-z0-9]*[a-z0-9])?)*$')",message="must be a registry with an optional path, without a scheme, a tag or a trailing slash, such as registry.example.com/team"
	Replacement string `json:"replacement"`
}

// RemoteNamespace specifies the name of a namespace in a provider.
//
// +kubebuilder:validation:XValidation:rule="(self.naming == 'Chosen') == has(self.name)",message="name must be set if and only if naming is Chosen"
type RemoteNamespace struct {
	// naming selects how the name is formed. Suffixed: the name at home, plus a suffix that identifies the consumer.
	// SameIfFree: the name at home if it is available, otherwise Suffixed. Chosen: the value of name if it is
	// available, otherwise Suffixed.
	// +required
	// +kubebuilder:validation:Enum=Suffixed;SameIfFree;Chosen
	Naming RemoteNaming `json:"naming"`

	// name is the requested name in the provider. Required if and only if naming is Chosen.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	Name string `json:"name,omitempty"`
}

// RemoteNaming is a strategy for naming a namespace in a provider.
type RemoteNaming string

// Values of RemoteNaming.
const (
	RemoteNamingSuffixed   RemoteNaming = "Suffixed"
	RemoteNamingSameIfFree RemoteNaming = "SameIfFree"
	RemoteNamingChosen     RemoteNaming = "Chosen"
)

// Reflect specifies which objects of the namespace are copied to each peer that its pods may run in.
type Reflect struct {
	// configMaps selects the ConfigMaps to copy. Used: those that pods in the peer reference. All: all of them.
	// Defaults to Used.
	// +optional
	// +kubebuilder:default=Used
	// +kubebuilder:validation:Enum=Used;All
	ConfigMaps ReflectWhat `json:"configMaps,omitempty"`

	// secrets selects the Secrets to copy. Used: those that pods or Ingresses in the peer reference. All: all of them,
	// except Helm releases and ServiceAccount tokens that no pod mounts. Defaults to Used.
	// +optional
	// +kubebuilder:default=Used
	// +kubebuilder:validation:Enum=Used;All
	Secrets ReflectWhat `json:"secrets,omitempty"`

	// services selects the Services to copy, with their EndpointSlices: All or None. Defaults to All.
	// +optional
	// +kubebuilder:default=All
	// +kubebuilder:validation:Enum=All;None
	Services ReflectWhat `json:"services,omitempty"`

	// ingresses selects the Ingresses to copy, with their TLS Secrets, to providers that serve Ingresses: All or None.
	// Defaults to All.
	// +optional
	// +kubebuilder:default=All
	// +kubebuilder:validation:Enum=All;None
	Ingresses ReflectWhat `json:"ingresses,omitempty"`

	// networkPolicies selects the NetworkPolicies to copy: All or None. Defaults to All.
	// +optional
	// +kubebuilder:default=All
	// +kubebuilder:validation:Enum=All;None
	NetworkPolicies ReflectWhat `json:"networkPolicies,omitempty"`

	// tokens selects the ServiceAccount tokens that new pods get in the peer. A token is valid for at most one hour.
	// Used: those that the pods mount. None: no tokens, so the pods cannot use the API server at home; those of
	// running pods are not renewed. Defaults to Used.
	// +optional
	// +kubebuilder:default=Used
	// +kubebuilder:validation:Enum=Used;None
	Tokens ReflectWhat `json:"tokens,omitempty"`
}

// ReflectWhat selects which objects of a kind are copied to peers.
type ReflectWhat string

// Values of ReflectWhat.
const (
	ReflectUsed ReflectWhat = "Used"
	ReflectAll  ReflectWhat = "All"
	ReflectNone ReflectWhat = "None"
)

// FailurePolicy specifies what happens to new pods while the webhook is unavailable.
type FailurePolicy string

// Values of FailurePolicy.
const (
	FailurePolicyIgnore FailurePolicy = "Ignore"
	FailurePolicyFail   FailurePolicy = "Fail"
)

// MisfitAction specifies what happens to pods that run in a peer which their policy does not allow.
type MisfitAction string

// Values of MisfitAction.
const (
	MisfitsKeep  MisfitAction = "Keep"
	MisfitsEvict MisfitAction = "Evict"
)

// PeerLost specifies what happens to pods whose peer is unreachable.
//
// +kubebuilder:validation:XValidation:rule="!has(self.after) || self.action == 'RecreateAfter'",message="after requires action: RecreateAfter"
type PeerLost struct {
	// action is Keep or RecreateAfter. Keep: the pods stay bound to the peer indefinitely. RecreateAfter: after a
	// timeout, Spillway deletes the pods that have a controller, which recreates them elsewhere. The old pods may keep
	// running in the peer until it is reachable again, and then terminate within seconds. Defaults to Keep.
	// +optional
	// +kubebuilder:default=Keep
	// +kubebuilder:validation:Enum=Keep;RecreateAfter
	Action PeerLostAction `json:"action,omitempty"`

	// after is how long the peer must be unreachable before pods are recreated. It requires action: RecreateAfter. At
	// least 10s, which is how long it takes to detect a lost peer. Defaults to 5m.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) >= duration('10s')",message="after must be a duration such as 30s, 10m or 1h30m, and at least 10s"
	After *metav1.Duration `json:"after,omitempty"`
}

// PeerLostAction is the action taken for pods whose peer is unreachable.
type PeerLostAction string

// Values of PeerLostAction.
const (
	PeerLostKeep          PeerLostAction = "Keep"
	PeerLostRecreateAfter PeerLostAction = "RecreateAfter"
)

// ConditionFits of an OffloadPolicy is True (AllFit) when all of its offloaded pods run in peers that it allows. False:
// Misfits (the message gives their number and the remedy), SelectorInvalid.
const ConditionFits = "Fits"

// Reasons of ConditionFits.
const (
	ReasonAllFit  = "AllFit"
	ReasonMisfits = "Misfits"
	// ReasonSelectorInvalid means that a selector of the policy is invalid and matches nothing. The message names it.
	ReasonSelectorInvalid = "SelectorInvalid"
)

// ConditionIdentityKept of an OffloadPolicy is present, and False, only while pods in peers lack a cloud role that they
// would have at home. It does not affect Ready. Reason: CloudIdentity.
const (
	ConditionIdentityKept = "IdentityKept"
	ReasonCloudIdentity   = "CloudIdentity"
)

// ConditionNetworkPoliciesKept of an OffloadPolicy is present, and False, only while a network policy that no peer
// enforces may select its pods. It does not affect Ready. Reasons: GapNotAccepted (such pods stay out of at least one
// peer), GapAccepted (they run in peers without the network policy).
const (
	ConditionNetworkPoliciesKept = "NetworkPoliciesKept"
	ReasonGapNotAccepted         = "GapNotAccepted"
	ReasonGapAccepted            = "GapAccepted"
)

// Reasons of the ConditionReady of an OffloadPolicy, which is True when the whole policy can be applied.
const (
	ReasonPolicyFollowed = "Followed"
	// ReasonPeerUnknown means that the policy names a peer that this cluster does not borrow from. The message lists
	// the known peers.
	ReasonPeerUnknown = "PeerUnknown"
)

// MaxMisfits is the maximum length of status.misfits.
const MaxMisfits = 50

// OffloadPolicyStatus is the observed state of an OffloadPolicy.
type OffloadPolicyStatus struct {
	// observedGeneration is the generation of the spec that this status is based on.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// conditions are Ready, Fits and, for when: Burst, Bursting and ComingHome. Bursting is True (Overflowed) while
	// pods are in peers, and otherwise False (AtHome). ComingHome is True (Returning) while pods return, and otherwise
	// False (NothingToReturn, or Held with the cause). Four more are present only while they are False: Readable, if a
	// field cannot be parsed; IdentityKept, if pods in peers lack their cloud role; NetworkPoliciesKept, if a network
	// policy cannot follow its pods; and, for when: Burst, Reachable, if a
	// load balancer or a network policy would cut off the pods in a peer, and PodsPlaced, if the burst is stalled.
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// remotePods is the number of this policy's pods that are bound to virtual nodes.
	// +optional
	RemotePods int32 `json:"remotePods"`

	// misfitCount is the number of this policy's pods that run in a peer which it does not allow.
	// +optional
	MisfitCount int32 `json:"misfitCount"`

	// misfits lists up to 50 of the pods that misfitCount counts, sorted by name.
	// +optional
	// +kubebuilder:validation:MaxItems=50
	// +listType=map
	// +listMapKey=pod
	Misfits []Misfit `json:"misfits,omitempty"`
}

// Misfit is a pod that runs in a peer which its policy does not allow.
type Misfit struct {
	// pod is the name of the pod.
	// +required
	Pod string `json:"pod"`

	// node is the virtual node that the pod is bound to.
	// +required
	Node string `json:"node"`

	// message explains why the pod is not allowed there.
	// +required
	Message string `json:"message"`
}

// OffloadPolicyList is a list of OffloadPolicies.
//
// +kubebuilder:object:root=true
type OffloadPolicyList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []OffloadPolicy `json:"items"`
}
