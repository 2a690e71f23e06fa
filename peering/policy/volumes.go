package policy

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/podaffinity"
	"github.com/spillway-dev/spillway/internal/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// WithVolumes returns the set with access to the cluster's PVCs. Without it, no PVC constrains a pod.
func (s Set) WithVolumes(lister volumes.Lister) Set {
	s.volumes = lister
	return s
}

// Volumes returns where the PVCs of a pod allow it to run. The pod's namespace must be set.
func (s Set) Volumes(pod *corev1.Pod) volumes.Verdict {
	if s.volumes == nil {
		return volumes.Verdict{}
	}
	return volumes.Check(s.volumes, pod)
}

// PeersOnly reports whether the policy of a pod has when: Always, and neither a Migration nor a data residency rule
// overrides it.
func (s Set) PeersOnly(pod *corev1.Pod) bool {
	placement, migrates := s.MigrationPlacement(pod)
	return s.ruleFor(pod.Labels).isPeersOnly() && (!migrates || placement.YieldsToPolicy()) && s.KeptAtHome(&pod.Spec) == ""
}

// keptByVolume returns a message that names the PVC that keeps a pod with the given steering at home, or "".
func (s Set) keptByVolume(pod *corev1.Pod, out Steered) string {
	v := s.Volumes(pod)
	_, migrates := out.Annotations[v1alpha1.AnnotationPlacement]
	switch {
	case migrates && v.ExcludesPeers():
	case out.Policy == "" || s.PeersOnly(pod):
		return ""
	case !v.HomeOnly() || v.Constraint == volumes.BoundAtHome: // the volume's node affinity is enough
		return ""
	}
	return v.String()
}

// needsGate reports whether the scheduler could bind a steered pod to a node where it cannot run, so that the placer
// must see the pod first. Node affinity can be narrowed only while a pod is gated.
func (s Set) needsGate(pod *corev1.Pod) bool {
	if s.ruleFor(pod.Labels).isNever() {
		return false
	}
	v := s.Volumes(pod)
	switch {
	case v.Constraint == volumes.Unknown || v.Constraint == volumes.CloneInPeer:
		return true
	case s.PeersOnly(pod):
		return v.ExcludesPeers()
	}
	return podaffinity.NeedsGate(pod)
}
