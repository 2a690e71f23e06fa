package policy

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/spillway-dev/spillway/internal/rules/podaffinity"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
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

// IsSpillwayClass reports whether a StorageClass exists and has Spillway's provisioner.
func (s Set) IsSpillwayClass(name string) bool {
	return s.volumes != nil && slices.ContainsFunc(s.volumes.StorageClasses(), func(class *storagev1.StorageClass) bool {
		return class.Name == name && class.Provisioner == v1alpha1.VolumeProvisioner
	})
}

// PeersOnly reports whether the policy of a pod has when: Always, and no Migration, data residency rule, network policy
// or transferred volume overrides it.
func (s Set) PeersOnly(pod *corev1.Pod) bool {
	placement, migrates := s.MigrationPlacement(pod)
	policyDecides := !migrates || placement.YieldsToPolicy()
	return s.ruleFor(pod.Labels).isPeersOnly() && policyDecides && s.WhyKept(pod) == "" && !s.Volumes(pod).Migrated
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
