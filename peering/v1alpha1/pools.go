package v1alpha1

import (
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// MaxPools is the maximum number of pools of a Peering.
	MaxPools = 16
	// MaxFreeNodes is the maximum length of PoolCapacity.FreeNodes.
	MaxFreeNodes = 8
	// DefaultStartsWithin is the default of PoolGrowth.StartsWithin.
	DefaultStartsWithin = 10 * time.Minute
)

// CEL's cost estimate takes a quantity for a string of any length. The rules of grows therefore find a minus sign by
// string order, and compare only integers. ValidatePools checks the rest.

// SharedPool is a group of similar nodes that a provider offers separately.
type SharedPool struct {
	// name identifies the pool. It has at most 13 characters, because it becomes part of a node name.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=13
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	Name string `json:"name"`

	// nodeSelector selects the pool's nodes by their labels, in addition to share.nodeSelector. A node belongs to the
	// first pool that selects it and lists its taints. The pool's pods get this selector, so an autoscaler must know
	// these labels.
	// +required
	// +kubebuilder:validation:MaxProperties=16
	// +kubebuilder:validation:XValidation:rule="size(self) > 0",message="nodeSelector must not be empty: name a label of the pool's nodes, or kubernetes.io/os: linux for all nodes"
	NodeSelector map[string]string `json:"nodeSelector"`

	// taints lists the taints of the pool's nodes, as KEY (any value) or KEY=VALUE. Such nodes count towards the pool's
	// offer, and its pods tolerate them. Defaults to none.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=381
	// +kubebuilder:validation:XValidation:rule="self.all(t, t.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?(=([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?)?$'))",message="taints must have the form KEY or KEY=VALUE, without an effect, for example nvidia.com/gpu"
	// +kubebuilder:validation:XValidation:rule="self.all(t, !t.startsWith('spillway.dev/') && !t.startsWith('node.kubernetes.io/'))",message="taints in spillway.dev/ and node.kubernetes.io/ are reserved for Spillway and Kubernetes: remove them"
	Taints []string `json:"taints,omitempty"`

	// grows states that an autoscaler adds nodes to the pool, and lets the tenant's pods trigger it. By default, those
	// pods have the PriorityClass spillway-tenant-scale-up (-10), which the cluster autoscaler does not ignore. If
	// unset, only the free capacity of existing nodes is offered.
	// +optional
	// +kubebuilder:validation:XValidation:rule="'cpu' in self.upTo && 'memory' in self.upTo",message="upTo must list cpu and memory, for example {cpu: 64, memory: 256Gi}"
	// +kubebuilder:validation:XValidation:rule="'cpu' in self.nodeSize && 'memory' in self.nodeSize",message="nodeSize must list cpu and memory, for example {cpu: 15, memory: 60Gi}"
	// +kubebuilder:validation:XValidation:rule="size(self.upTo) <= 16 && size(self.nodeSize) <= 16",message="upTo and nodeSize must each list at most 16 resources"
	// +kubebuilder:validation:XValidation:rule="self.upTo.all(r, type(self.upTo[r]) == int ? self.upTo[r] >= 0 : self.upTo[r] < '-' || self.upTo[r] >= '.') && self.nodeSize.all(r, type(self.nodeSize[r]) == int ? self.nodeSize[r] >= 0 : self.nodeSize[r] < '-' || self.nodeSize[r] >= '.')",message="upTo and nodeSize must not have negative values"
	// +kubebuilder:validation:XValidation:rule="self.nodeSize.all(r, r in self.upTo || r == 'pods' || r == 'ephemeral-storage')",message="nodeSize lists a resource that upTo does not: add it to upTo"
	// +kubebuilder:validation:XValidation:rule="self.nodeSize.all(r, !(r in self.upTo) || type(self.nodeSize[r]) != int || type(self.upTo[r]) != int || int(self.nodeSize[r]) <= int(self.upTo[r]))",message="nodeSize must not exceed upTo: lower nodeSize or raise upTo"
	Grows *PoolGrowth `json:"grows,omitempty"`
}

// PoolGrowth specifies how far an autoscaler may grow a pool for a tenant.
type PoolGrowth struct {
	// upTo is the pool's offer: the maximum sum of the requests of the tenant's pods in it. It must list cpu and memory.
	// Extended resources that are not listed are not offered. pods defaults to 10 for each CPU, and at least 110.
	// ephemeral-storage defaults to 100Ti. At most 16 resources, each from 0 to 256Ti.
	// +required
	// +kubebuilder:validation:Type=object
	// +kubebuilder:validation:MaxProperties=32
	UpTo corev1.ResourceList `json:"upTo"`

	// nodeSize is what the largest new node has free for one pod, after its DaemonSets. It must list cpu and memory, and
	// must not exceed upTo. Other resources default to their value in upTo.
	// +required
	// +kubebuilder:validation:Type=object
	// +kubebuilder:validation:MaxProperties=32
	NodeSize corev1.ResourceList `json:"nodeSize"`

	// startsWithin is how long a pod waits for a new node. After that, the pool is exhausted for five minutes, and
	// gets a pod that needs a new node only if no other place has capacity. The cause is not examined, so a pod that is
	// unschedulable for its volume or affinity also exhausts the pool, once. 1s to 1h. Defaults to 10m.
	// +optional
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:XValidation:rule="self.matches('^(([0-9]+[.]?[0-9]*|[.][0-9]+)(ns|[uµμm]?s|m|h))+$') && duration(self) >= duration('1s') && duration(self) <= duration('1h')",message="startsWithin must be a duration from 1s to 1h, such as 90s or 10m"
	StartsWithin *metav1.Duration `json:"startsWithin,omitempty"`
}

// BorrowedPool specifies how one of the provider's pools appears in the consumer.
type BorrowedPool struct {
	// name is the name of a pool in the provider's share.pools.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=13
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	Name string `json:"name"`

	// labels are added to the pool's virtual node, and override borrow.labels. Use them for what pods select, such as a
	// GPU model, and for spillway.dev/price.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`

	// taints are added to the pool's virtual node with the effect NoSchedule, as KEY or KEY=VALUE. The node also has
	// those of the provider's taints whose key is an extended resource of the pool, such as nvidia.com/gpu.
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=381
	// +kubebuilder:validation:XValidation:rule="self.all(t, t.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?(=([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?)?$'))",message="taints must have the form KEY or KEY=VALUE, without an effect, for example kubernetes.io/arch=arm64"
	// +kubebuilder:validation:XValidation:rule="self.all(t, !t.startsWith('spillway.dev/') && !t.startsWith('node.kubernetes.io/'))",message="taints in spillway.dev/ and node.kubernetes.io/ are reserved for Spillway and Kubernetes: remove them"
	Taints []string `json:"taints,omitempty"`

	// prices apply to the pods in this pool. A price that is not set defaults to that of borrow.prices, if the currency is
	// the same.
	// +optional
	Prices *Prices `json:"prices,omitempty"`
}

// PoolStatus is what a provider offers in one pool.
type PoolStatus struct {
	// name is the name of the pool in share.pools.
	// +required
	Name string `json:"name"`

	// offer is the capacity that the tenant may use in the pool, including what it already uses.
	// +optional
	Offer corev1.ResourceList `json:"offer,omitempty"`

	// nodeLabels are the labels that the pool's nodes have in common, out of those listed for status.nodeLabels.
	// +optional
	NodeLabels map[string]string `json:"nodeLabels,omitempty"`

	// nodeLabelDigests are hashes of the labels of the pool's nodes, so that the consumer can tell which requirements of
	// a pod are about them. A pool without nodes keeps its last ones. At most 256.
	// +optional
	// +listType=atomic
	NodeLabelDigests []string `json:"nodeLabelDigests,omitempty"`

	// priorityClassName is the PriorityClass that the pool's pods must have. If empty, they have none.
	// +optional
	PriorityClassName string `json:"priorityClassName,omitempty"`

	// nodeSelector holds the labels that the pool's pods must select, including those of share.nodeSelector.
	// +optional
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`

	// taints lists the taints that the pool's pods tolerate, as KEY or KEY=VALUE.
	// +optional
	// +listType=set
	Taints []string `json:"taints,omitempty"`

	// capacity describes how the offer is divided among nodes.
	// +optional
	Capacity PoolCapacity `json:"capacity,omitzero"`
}

// PoolCapacity describes how an offer is divided among nodes, so that a consumer sends only pods that fit on one.
type PoolCapacity struct {
	// nodes is the number of offered nodes that exist.
	// +optional
	Nodes int32 `json:"nodes,omitempty"`

	// largestNode is, for each resource, the most that one node can give to a pod of the tenant: its allocatable amount
	// minus the requests of other pods, or the size of a new node if the pool grows.
	// +optional
	LargestNode corev1.ResourceList `json:"largestNode,omitempty"`

	// freeNodes groups the existing nodes by their free resources, rounded down, largest first. While the pool can grow,
	// it lists only nodes with more free resources than a new node, and does not subtract the requests of the tenant's
	// pods.
	// +optional
	// +listType=atomic
	FreeNodes []FreeNodes `json:"freeNodes,omitempty"`

	// scheduledPods is the number of the tenant's pods whose requests are subtracted in freeNodes. It is set only
	// with freeNodes.
	// +optional
	ScheduledPods int32 `json:"scheduledPods,omitempty"`

	// grows is the effective value of the pool's grows, with defaults. It is also set while the pool is exhausted.
	// +optional
	Grows *PoolGrowth `json:"grows,omitempty"`

	// exhaustedUntil is set while the pool is the last choice for pods that need a new node, because none was added in
	// time.
	// +optional
	ExhaustedUntil *metav1.Time `json:"exhaustedUntil,omitempty"`

	// exhaustedBy is the pod that got no node, as NAMESPACE/NAME in the consumer. It is set only with exhaustedUntil.
	// +optional
	ExhaustedBy string `json:"exhaustedBy,omitempty"`
}

// FreeNodes is a group of nodes with about the same free resources.
type FreeNodes struct {
	// count is the number of nodes.
	// +required
	Count int32 `json:"count"`

	// free is the minimum that each of them has free.
	// +required
	Free corev1.ResourceList `json:"free"`
}

// Selects reports whether the pool selects a node with these labels, and lists all these taints (KEY or KEY=VALUE).
func (p *SharedPool) Selects(labels map[string]string, taints []string) bool {
	for key, value := range p.NodeSelector {
		if got, ok := labels[key]; !ok || got != value {
			return false
		}
	}
	return !slices.ContainsFunc(taints, func(taint string) bool {
		key, _, _ := strings.Cut(taint, "=")
		return !slices.Contains(p.Taints, key) && !slices.Contains(p.Taints, taint)
	})
}

// CanGrow reports whether new nodes are expected in the pool: it grows, and is not exhausted.
func (c *PoolCapacity) CanGrow() bool { return c != nil && c.Grows != nil && c.ExhaustedUntil == nil }

// Timeout returns the effective value of startsWithin, or 0 if g is nil.
func (g *PoolGrowth) Timeout() time.Duration {
	switch {
	case g == nil:
		return 0
	case g.StartsWithin == nil:
		return DefaultStartsWithin
	}
	return g.StartsWithin.Duration
}

// PoolNodeOf returns the name of the virtual node of a pool in b.Pools. The first pool has the Peering's own node.
func PoolNodeOf(peering string, b *Borrow, pool string) string {
	if b == nil || len(b.Pools) == 0 || b.Pools[0].Name == pool {
		return VirtualNodeOf(peering, b)
	}
	return VirtualNodeOf(peering, b) + "." + pool
}
