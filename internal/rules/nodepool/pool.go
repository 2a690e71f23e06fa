package nodepool

import (
	"encoding/json"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Node is the part of a virtual node's desired state that differs between the pools of a peer.
type Node struct {
	// Name is the name of the Node. Pool is the name of the provider's pool, or empty if the provider has no pools.
	Name, Pool string
	// Labels are all labels of the Node. OwnLabels is the subset that the user set.
	Labels, OwnLabels map[string]string
	// LabelsKnown is false while the pool has no node from which the provider could publish labels.
	LabelsKnown bool
	// Taints are added to v1alpha1.TaintVirtualNode.
	Taints []corev1.Taint
	// Offer is the Node's capacity.
	Offer corev1.ResourceList
	// Info is nil if the provider does not publish its capacity by node.
	Info *Info
	// Terms are the pool's requirements for new twins.
	Terms Terms
	// Removed is true if the pool is no longer offered or borrowed; see AsRemoved.
	Removed bool
}

// Terms are a pool's requirements for new twins. They replace the PriorityClass and node selector of the peer's terms.
type Terms struct {
	PriorityClass string
	NodeSelector  map[string]string
	Taints        []string // the taints that twins must tolerate, as KEY or KEY=VALUE
	LabelDigests  []string // of the pool's nodes
}

// Info is the value of v1alpha1.AnnotationCapacity.
type Info struct {
	v1alpha1.PoolCapacity `json:",inline"`
	// Order is the index of the pool in borrow.pools.
	Order int `json:"order,omitempty"`
	// Priority describes the priority of twins, unless the pool grows.
	Priority v1alpha1.TenantPriority `json:"priority,omitempty"`
}

// Encode returns the value of the annotation.
func (i *Info) Encode() string {
	data, _ := json.Marshal(i) // no field can fail
	return string(data)
}

// InfoOf returns the capacity by node of a virtual node, or nil if its provider does not publish it.
func InfoOf(node *corev1.Node) *Info {
	var info Info
	if json.Unmarshal([]byte(node.Annotations[v1alpha1.AnnotationCapacity]), &info) != nil {
		return nil
	}
	return &info
}

// ParseTaint converts KEY or KEY=VALUE to a NoSchedule taint.
func ParseTaint(s string) corev1.Taint {
	key, value, _ := strings.Cut(s, "=")
	return corev1.Taint{Key: key, Value: value, Effect: corev1.TaintEffectNoSchedule}
}

// PlaceName names a virtual node in messages: "cloud" without a pool, otherwise "pool gpu of cloud".
func PlaceName(node *corev1.Node) string {
	peer := node.Labels[v1alpha1.LabelPeer]
	if pool := node.Labels[v1alpha1.LabelPool]; pool != "" {
		return "pool " + pool + " of " + peer
	}
	return peer
}
