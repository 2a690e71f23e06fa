package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Burst specifies when pods overflow to peers and when they return home.
type Burst struct {
	// after is how long a pod must be unschedulable at home before it overflows, and how long it waits for one peer
	// before the next is tried. Pods that wait for a scheduling gate, a quota or a PVC do not overflow. Defaults to
	// 10s.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) >= duration('0s')",message="after must be a duration such as 30s, 10m or 1h30m, and not negative"
	After *metav1.Duration `json:"after,omitempty"`

	// wait specifies when a pod waits for after before it first overflows. Always: every pod does. IfCapacityExpected:
	// only if it could get a node at home, because pods there are terminating or being preempted, or a new node is not
	// Ready yet. Other pods overflow at once, unless clusterAutoscaler is First. Defaults to Always.
	// +optional
	// +kubebuilder:validation:Enum=Always;IfCapacityExpected
	Wait BurstWait `json:"wait,omitempty"`

	// threshold limits this policy's pods at home. Pods beyond it overflow immediately, even if home has free capacity.
	// With a threshold, new pods wait at a scheduling gate until Spillway places them, and stay there if it goes down. A
	// pod that it sends to a peer can be bound only there. Pods that cannot run in any peer ignore the threshold.
	// Defaults to no limit.
	// +optional
	Threshold *BurstThreshold `json:"threshold,omitempty"`

	// choose selects one of the peers that have capacity for a pod. InOrder: the first in spec.peers. Weighted: in
	// proportion to their weights. Both use the peer's pool that the pod's preferred node affinity favors, and
	// otherwise the first in borrow.pools. Cheapest: the virtual node with the lowest spillway.dev/price label, which
	// you set in the Peering's borrow.labels or borrow.pools[].labels; nodes without the label come last. Defaults to
	// InOrder.
	// +optional
	// +kubebuilder:default=InOrder
	// +kubebuilder:validation:Enum=InOrder;Weighted;Cheapest
	Choose BurstChoice `json:"choose,omitempty"`

	// clusterAutoscaler specifies whether a cluster autoscaler at home acts before or after Spillway. None: there is no
	// coordination. First: a pod overflows only after the autoscaler declines to add a node (Event NotTriggerScaleUp),
	// or after autoscalerWait. Last: nodes are added only for pods that fit in no peer. New pods then wait at a
	// scheduling gate, as with a threshold, and go to a peer if home is full. Pods that stay at home ask the
	// autoscaler to wait for autoscalerWait, in case they do not fit after all (annotation
	// cluster-autoscaler.kubernetes.io/pod-scale-up-delay, which Karpenter ignores). Defaults to None.
	// +optional
	// +kubebuilder:default=None
	// +kubebuilder:validation:Enum=None;First;Last
	ClusterAutoscaler AutoscalerOrder `json:"clusterAutoscaler,omitempty"`

	// autoscalerWait is how long Spillway waits for the autoscaler (First), or the autoscaler for Spillway (Last).
	// Defaults to 2m.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) >= duration('0s')",message="autoscalerWait must be a duration such as 30s, 10m or 1h30m, and not negative"
	AutoscalerWait *metav1.Duration `json:"autoscalerWait,omitempty"`

	// together keeps groups of pods in one place. The pods of a group wait at a scheduling gate until the group is
	// complete, and then all stay at home or all go to one pool. Later pods follow the others. A group is taken back
	// only as a whole, while none of its twins has a node. The pods of a PodGroup (scheduling.k8s.io/v1beta1) with a
	// gang policy are always kept together, and are complete with the gang's minCount.
	// +optional
	Together *BurstTogether `json:"together,omitempty"`

	// zoneSpread specifies what happens to topology spread constraints over zones and regions with whenUnsatisfiable:
	// DoNotSchedule. Keep: they are unchanged, so such pods do not overflow. Prefer: they become ScheduleAnyway, at home
	// too. Defaults to Keep.
	// +optional
	// +kubebuilder:validation:Enum=Keep;Prefer
	ZoneSpread ZoneSpread `json:"zoneSpread,omitempty"`

	// comeHome specifies when overflowed pods return home. Within a peer, the most expensive pool empties first.
	// +optional
	ComeHome ComeHome `json:"comeHome,omitempty"`
}

// BurstWait specifies when an unschedulable pod waits before it overflows.
type BurstWait string

// Values of BurstWait.
const (
	BurstWaitAlways             BurstWait = "Always"
	BurstWaitIfCapacityExpected BurstWait = "IfCapacityExpected"
)

// BurstTogether specifies which pods form a group.
type BurstTogether struct {
	// label is the key of a pod label. Pods with the same value form a group, for example batch.kubernetes.io/job-name.
	// Pods without the label are placed singly.
	// +required
	// +kubebuilder:validation:MaxLength=317
	// +kubebuilder:validation:XValidation:rule="self.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$')",message="label must be a label key such as batch.kubernetes.io/job-name"
	Label string `json:"label"`

	// minCount is the number of pods with which a group is complete. At least 1. Defaults to the number of pods that
	// the group's Jobs run in parallel, counting only Jobs that already have a pod. A group without a Job is complete
	// at once.
	// +optional
	// +kubebuilder:validation:Minimum=1
	MinCount *int32 `json:"minCount,omitempty"`
}

// ZoneSpread specifies whether hard topology spread constraints over zones are kept.
type ZoneSpread string

// Values of ZoneSpread.
const (
	ZoneSpreadKeep   ZoneSpread = "Keep"
	ZoneSpreadPrefer ZoneSpread = "Prefer"
)

// BurstThreshold limits the pods of a policy at home. Anything that is not listed is unlimited.
//
// +kubebuilder:validation:XValidation:rule="has(self.pods) || has(self.requests)",message="set pods, requests or both"
type BurstThreshold struct {
	// pods is the maximum number of pods at home. At least 0.
	// +optional
	// +kubebuilder:validation:Minimum=0
	Pods *int32 `json:"pods,omitempty"`

	// requests is the maximum sum of the resource requests of the pods at home.
	// +optional
	Requests corev1.ResourceList `json:"requests,omitempty"`
}

// ComeHome specifies when overflowed pods return home. Only pods that a controller recreates can return. Pods of Jobs
// and pods without a controller stay in the peer until they terminate.
type ComeHome struct {
	// when is Automatic (as soon as home has capacity) or OnRequest (after `spillway repatriate`). Defaults to
	// Automatic.
	// +optional
	// +kubebuilder:default=Automatic
	// +kubebuilder:validation:Enum=Automatic;OnRequest
	When ComeHomeWhen `json:"when,omitempty"`

	// stabilization is how long home must have free capacity without interruption before pods return. It doubles each
	// time that a returning pod does not fit after all, and starts again when spillwayd restarts. `spillway repatriate`
	// ignores it. Defaults to 5m.
	// +optional
	// +kubebuilder:validation:XValidation:rule="self.matches('^[-+]?(0|(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+)$') && duration(self) >= duration('0s')",message="stabilization must be a duration such as 30s, 10m or 1h30m, and not negative"
	Stabilization *metav1.Duration `json:"stabilization,omitempty"`

	// maxConcurrent is the maximum number of pods that move at the same time. At least 1. Defaults to 5.
	// +optional
	// +kubebuilder:validation:Minimum=1
	MaxConcurrent *int32 `json:"maxConcurrent,omitempty"`

	// headroomPercent is the percentage of home's capacity that must remain free after pods return, so that they do not
	// overflow again soon. `spillway repatriate` ignores it. 0 to 90. If unset, it is 10 until a pod has fit at home for six
	// times stabilization, and then 0.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=90
	HeadroomPercent *int32 `json:"headroomPercent,omitempty"`
}

// BurstChoice is a strategy for selecting the peer that a pod overflows to.
type BurstChoice string

// Values of BurstChoice.
const (
	BurstInOrder  BurstChoice = "InOrder"
	BurstWeighted BurstChoice = "Weighted"
	BurstCheapest BurstChoice = "Cheapest"
)

// AutoscalerOrder specifies whether the cluster autoscaler acts before or after Spillway.
type AutoscalerOrder string

// Values of AutoscalerOrder.
const (
	AutoscalerNone  AutoscalerOrder = "None"
	AutoscalerFirst AutoscalerOrder = "First"
	AutoscalerLast  AutoscalerOrder = "Last"
)

// ComeHomeWhen specifies whether pods return home automatically.
type ComeHomeWhen string

// Values of ComeHomeWhen.
const (
	ComeHomeAutomatic ComeHomeWhen = "Automatic"
	ComeHomeOnRequest ComeHomeWhen = "OnRequest"
)

// Condition types of an OffloadPolicy with when: Burst.
//
// ConditionBursting is True (Overflowed) while some of its pods have overflowed to peers, and False (AtHome) otherwise.
// The message names the peers, and explains why pods are pending.
//
// ConditionComingHome is True (Returning) while pods return home. False: NothingToReturn, or Held (the message names
// the obstacle).
//
// ConditionPodsPlaced is present only while it is False (BurstStalled): pods have found no capacity anywhere, or do not
// start in their peer.
const (
	ConditionBursting   = "Bursting"
	ConditionComingHome = "ComingHome"
	ConditionPodsPlaced = "PodsPlaced"
)

// Reasons of ConditionBursting, ConditionComingHome and ConditionPodsPlaced.
const (
	ReasonOverflowed      = "Overflowed"
	ReasonAtHome          = "AtHome"
	ReasonReturning       = "Returning"
	ReasonHeld            = "Held"
	ReasonNothingToReturn = "NothingToReturn"
	ReasonBurstStalled    = "BurstStalled"
)
