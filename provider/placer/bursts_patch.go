package placer

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// remoteDeletionCost makes controllers delete pods in peers first when they scale down. It is not set on pods that have
// a deletion cost. A pod that is then bound at home keeps it.
const remoteDeletionCost = "-100"

// podPatch is a JSON merge patch of a pod.
type podPatch struct {
	Metadata struct {
		UID             types.UID         `json:"uid"`
		ResourceVersion string            `json:"resourceVersion"`
		Annotations     map[string]string `json:"annotations,omitempty"`
	} `json:"metadata"`
	Spec map[string]any `json:"spec,omitempty"`
}

// admitPatch removes the scheduling gate, and restricts the pod to home or to a peer if it cannot run elsewhere.
func admitPatch(d placement.Decision) podPatch {
	p := podPatch{Spec: map[string]any{"schedulingGates": otherGates(d.Pod)}}
	if d.Peer != "" {
		p.Spec["nodeSelector"] = destinationLabels(d)
	}
	if d.Reason == placement.ReasonKeptAtHome {
		keepAtHome(p.Spec, d.Pod)
	}
	p.Metadata.Annotations = map[string]string{v1alpha1.AnnotationPlacement: d.Message}
	return p
}

// overflowPatch allows a pod on a virtual node. It is a single write, so a crash leaves no partial state. A pod that
// must not run elsewhere is also restricted to that node, which is possible only for gated pods.
func overflowPatch(d placement.Decision, now time.Time) podPatch {
	tolerations := policy.ToleratePool(policy.ToleratePeer(d.Pod.Spec.Tolerations, d.Peer), d.Pool)
	p := podPatch{Spec: map[string]any{"tolerations": tolerations}}
	if placement.Gated(d.Pod) {
		p.Spec["schedulingGates"] = otherGates(d.Pod)
	}
	if d.Restrict || d.Reason == placement.ReasonOverThreshold || d.Reason == placement.ReasonRequiresPeer {
		p.Spec["nodeSelector"] = destinationLabels(d)
	}

	place := d.Peer
	if d.Pool != "" {
		place += "/" + d.Pool
	}

	sent := placement.AppendBurst(d.Pod.Annotations[v1alpha1.AnnotationBurst], place, now)
	p.Metadata.Annotations = map[string]string{v1alpha1.AnnotationBurst: sent, v1alpha1.AnnotationPlacement: d.Message}
	if _, hasCost := d.Pod.Annotations[corev1.PodDeletionCost]; !hasCost {
		p.Metadata.Annotations[corev1.PodDeletionCost] = remoteDeletionCost
	}
	return p
}

// followPatch allows a pod where its volumes are. A pod that is no longer gated can only get tolerations; the node
// affinity of its volume does the rest.
func followPatch(d placement.Decision) podPatch {
	p := podPatch{Spec: map[string]any{}}
	gated := placement.Gated(d.Pod)
	if gated {
		p = admitPatch(d)
	}

	p.Metadata.Annotations = map[string]string{v1alpha1.AnnotationPlacement: d.Message}
	if d.Peer == placement.Home {
		keepAtHome(p.Spec, d.Pod)
		return p
	}

	p.Spec["tolerations"] = policy.TolerateAllPools(policy.ToleratePeer(d.Pod.Spec.Tolerations, d.Peer))
	if gated {
		setAffinity(p.Spec, d.Pod, policy.PeerAffinity(d.Pod))
	}
	return p
}

// destinationLabels returns the node selector for the destination of a decision.
func destinationLabels(d placement.Decision) map[string]string {
	labels := map[string]string{v1alpha1.LabelPeer: d.Peer}
	if d.Pool != "" {
		labels[v1alpha1.LabelPool] = d.Pool
	}
	return labels
}

// takeBackPatch asks the reflector to delete a pod. Only the reflector can make sure that the twin has not started.
func takeBackPatch(d placement.Decision) podPatch {
	var p podPatch
	p.Metadata.Annotations = map[string]string{v1alpha1.AnnotationTakeBack: d.Message}
	return p
}
