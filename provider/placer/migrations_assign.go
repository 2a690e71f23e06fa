package placer

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// migrationRules pause a running Migration for a PVC that cannot follow, as for a Secret that stays at home.
type migrationRules struct {
	policy.Set
	namespace string
}

// KeptAtHome implements migration.Residency.
func (r migrationRules) KeptAtHome(spec *corev1.PodSpec) string {
	if why := r.Set.KeptAtHome(spec); why != "" || !volumes.HasPVC(spec) {
		return why
	}
	if v := r.Volumes(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: r.namespace}, Spec: *spec}); v.ExcludesPeers() {
		return v.Message
	}
	return ""
}

// otherGates returns a pod's scheduling gates without Spillway's. If none remain it returns nil, which removes the
// field in a merge patch.
func otherGates(pod *corev1.Pod) []corev1.PodSchedulingGate {
	var others []corev1.PodSchedulingGate
	for _, g := range pod.Spec.SchedulingGates {
		if g.Name != v1alpha1.GatePlacement {
			others = append(others, g)
		}
	}
	return others
}

// keepAtHome adds an affinity that excludes virtual nodes to the merge patch of a gated pod's spec.
func keepAtHome(spec map[string]any, pod *corev1.Pod) {
	setAffinity(spec, pod, policy.HomeAffinity(pod))
}

// setAffinity adds an affinity to the merge patch of a pod's spec, unless the pod has it.
func setAffinity(spec map[string]any, pod *corev1.Pod, affinity *corev1.Affinity) {
	if !apiequality.Semantic.DeepEqual(affinity, pod.Spec.Affinity) {
		spec["affinity"] = affinity
	}
}

// assignPatch returns the merge patch that sends a gated pod to its place and removes the gate. The API server allows
// only narrowing a gated pod's constraints, so the pod's own constraints stay in force.
func assignPatch(a migration.Assignment) ([]byte, error) {
	spec := map[string]any{"schedulingGates": otherGates(a.Pod)}
	annotations := map[string]string{v1alpha1.AnnotationPlacement: a.Why}
	if a.To == placement.Home {
		keepAtHome(spec, a.Pod)
	} else {
		if _, hasCost := a.Pod.Annotations[corev1.PodDeletionCost]; !hasCost { // otherwise scaling down would raise the peer's share
			annotations[corev1.PodDeletionCost] = remoteDeletionCost
		}
		spec["nodeSelector"] = map[string]string{v1alpha1.LabelPeer: a.To}
		spec["tolerations"] = policy.TolerateAllPools(policy.ToleratePeer(a.Pod.Spec.Tolerations, a.To))
		setAffinity(spec, a.Pod, policy.PeerAffinity(a.Pod))
	}

	return json.Marshal(map[string]any{
		"metadata": map[string]any{
			"uid": a.Pod.UID, "resourceVersion": a.Pod.ResourceVersion,
			"annotations": annotations,
		},
		"spec": spec,
	})
}
