package fit

import (
	"maps"
	"slices"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/nodedeclaredfeatures"
	"k8s.io/component-helpers/nodedeclaredfeatures/features"
	schedulingcorev1 "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Requirements are what a pod requires of a node's labels, taints and features.
type Requirements struct {
	selector    map[string]string
	affinity    nodeaffinity.RequiredNodeAffinity
	tolerations []corev1.Toleration
	features    []string
}

// RequirementsOf returns the requirements of a pod. It leaves out those on size labels, which only repeat the requests.
func RequirementsOf(pod *corev1.Pod) Requirements {
	affinity := pod.Spec.Affinity.DeepCopy()
	if affinity != nil && affinity.NodeAffinity != nil && affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		for _, term := range affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
			for i, e := range term.MatchExpressions {
				if nodepool.IsSizeLabel(e.Key) && e.Operator == corev1.NodeSelectorOpGt { // only virtual nodes have the label
					term.MatchExpressions[i] = corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpExists}
				}
			}
		}
	}

	return Requirements{pod.Spec.NodeSelector, nodeaffinity.NewRequiredNodeAffinity(pod.Spec.NodeSelector, affinity),
		pod.Spec.Tolerations, RequiredFeatures(pod)}
}

// Check returns the first requirement that a node does not meet.
func (r Requirements) Check(node *corev1.Node) Obstacle {
	if ok, err := r.affinity.Match(node); err != nil || !ok {
		o := Obstacle{Cause: Selector, Message: "does not match the pod's node selector or affinity"}
		for _, key := range slices.Sorted(maps.Keys(r.selector)) {
			if value, found := node.Labels[key]; o.Subject == "" && (!found || value != r.selector[key]) {
				o.Subject = key + "=" + r.selector[key]
			}
		}
		return o
	}

	virtual := isVirtual(node)
	if o := CheckTaints(r.tolerations, node, func(t *corev1.Taint) bool { return !virtual || !IsSpillwayTaint(t) }); o.Cause != None {
		return o
	}

	for _, feature := range r.features {
		if virtual && !slices.Contains(node.Status.DeclaredFeatures, feature) {
			return Obstacle{Cause: Conflict, Message: "does not declare the feature " + feature + ", which the pod needs"}
		}
	}
	return Obstacle{}
}

// CheckTaints returns the first taint that passes filter, prevents scheduling and is not tolerated.
func CheckTaints(tolerations []corev1.Toleration, node *corev1.Node, filter func(*corev1.Taint) bool) Obstacle {
	taint, found := schedulingcorev1.FindMatchingUntoleratedTaint(logr.Discard(), node.Spec.Taints, tolerations,
		func(t *corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule && filter(t) }, true)
	if !found {
		return Obstacle{}
	}
	return Obstacle{Cause: Taint, Message: "has the taint " + taint.Key + ", which the pod does not tolerate", Subject: taint.ToString()}
}

// IsSpillwayTaint reports whether Spillway adds a toleration for a taint when it sends a pod to a virtual node.
func IsSpillwayTaint(t *corev1.Taint) bool {
	return t.Key == v1alpha1.TaintVirtualNode || t.Key == v1alpha1.TaintPool || t.Key == corev1.TaintNodeNetworkUnavailable
}

// RequiredFeatures returns the features that the scheduler requires in status.declaredFeatures of a pod's node.
func RequiredFeatures(pod *corev1.Pod) []string {
	var names []string
	info := &nodedeclaredfeatures.PodInfo{Spec: &pod.Spec, Status: &pod.Status}
	for _, feature := range features.AllFeatures {
		if feature.InferForScheduling(info) {
			names = append(names, feature.Name())
		}
	}
	return names
}
