package policy

import (
	"cmp"
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// WithTransfers returns the set with the VolumeTransfers of its namespace, and the peers to which earlier ones have
// moved volumes. Those peers and the peers of transfers in progress are open for the pods of these volumes. The Set
// retains the transfers, so the caller must not modify them.
func (s Set) WithTransfers(transfers []*v1alpha1.VolumeTransfer, peers []string) Set {
	s.transfers = nil
	s.volumePeers = slices.Clone(peers)
	for _, t := range transfers {
		if t.Status.HasPods() {
			s.transfers = append(s.transfers, t)
			s.volumePeers = append(s.volumePeers, t.Spec.From, t.Spec.To)
		}
	}

	s.volumePeers = slices.DeleteFunc(s.volumePeers, func(peer string) bool { return peer == "" })
	slices.Sort(s.volumePeers)
	s.volumePeers = slices.Compact(s.volumePeers)
	return s
}

// HasTransfers reports whether a transfer is in progress, or a peer has a transferred volume.
func (s Set) HasTransfers() bool { return len(s.volumePeers) > 0 }

// IsMover reports whether a pod claims to copy the data of a VolumeTransfer. That exempts it from steering, but allows
// it in no peer.
func IsMover(pod metav1.Object) bool { return pod.GetLabels()[v1alpha1.LabelVolumeTransfer] != "" }

// steerByVolumes returns the changes for a new pod whose volumes are being transferred or have been. They override its
// policy and the share of its Migration.
func (s Set) steerByVolumes(pod *corev1.Pod) (Steered, bool) {
	if len(translate.Claims(&pod.Spec)) == 0 {
		return Steered{}, false
	}

	v := s.Volumes(pod)
	out := unsteered(pod)
	message := s.gateMessage(pod, v)
	switch {
	case message != "":
		// The volumes may end up at either end, and spread constraints cannot be changed later.
		out.Gates = withPlacementGate(pod)
		out.relaxSpread(pod, topologyKeys()...)
		if t := s.transferOf(pod); t != nil {
			out.preferHolder(t)
		}
	case !v.Migrated:
		return Steered{}, false
	case v.Peer == "":
		message = v.Message
		out.Affinity = HomeAffinity(pod)
	default:
		message = v.Message
		out.sendTo(pod, v.Peer)
		out.relaxSpread(pod, topologyKeys()...)
		out.relaxPodAffinity()
	}

	out.Annotations = map[string]string{v1alpha1.AnnotationPlacement: message}
	return out, true
}

// gateMessage returns why a new pod with PVCs must wait for the placer, or "". The cache of the webhook may not show a
// hold yet, so the pod also waits whenever there could be one.
func (s Set) gateMessage(pod *corev1.Pod, v volumes.Verdict) string {
	if v.Constraint == volumes.Held {
		return v.Message
	}
	if m := s.Migration(pod); m != nil && m.Spec.Volumes != nil && (!isSettled(m) || v.Constraint == volumes.Unknown) {
		return fmt.Sprintf("Migration %s moves its volumes: this pod is waiting for placement", m.Name)
	}
	if t := s.transferOf(pod); t != nil {
		return fmt.Sprintf("VolumeTransfer %s moves its volumes: this pod is waiting for placement", t.Name)
	}
	return ""
}

// transferOf returns the transfer in progress that moves a pod's PVCs, or nil.
func (s Set) transferOf(pod *corev1.Pod) *v1alpha1.VolumeTransfer {
	names := translate.Claims(&pod.Spec)
	for _, t := range s.transfers {
		if t.Status.Phase.IsInProgress() &&
			slices.ContainsFunc(t.Spec.PVCs, func(p v1alpha1.TransferPVC) bool { return slices.Contains(names, p.Name) }) {
			return t
		}
	}
	return nil
}

// preferHolder sends a pod to the pool and the node that a transfer has reserved for it.
func (s *Steered) preferHolder(t *v1alpha1.VolumeTransfer) {
	s.Affinity = cmp.Or(s.Affinity, &corev1.Affinity{})
	s.Affinity.PodAffinity = cmp.Or(s.Affinity.PodAffinity, &corev1.PodAffinity{})
	terms := &s.Affinity.PodAffinity.PreferredDuringSchedulingIgnoredDuringExecution
	for _, key := range []string{corev1.LabelHostname, v1alpha1.LabelPool} {
		term := corev1.WeightedPodAffinityTerm{Weight: 100, PodAffinityTerm: corev1.PodAffinityTerm{
			TopologyKey:   key,
			LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{batchv1.JobNameLabel: volumes.MoverName(t, volumes.RoleHolder)}},
		}}
		if !slices.ContainsFunc(*terms, func(o corev1.WeightedPodAffinityTerm) bool { return apiequality.Semantic.DeepEqual(o, term) }) {
			*terms = append(*terms, term)
		}
	}
}

// isSettled reports whether a Migration has finished, and no rollback is about to begin.
func isSettled(m *v1alpha1.Migration) bool {
	return m.Status.Phase == v1alpha1.MigrationRolledBack || (m.Status.Phase == v1alpha1.MigrationCompleted && !m.Spec.Rollback)
}

// FollowsVolumes reports whether the volumes of a pod that has not started decide alone where it runs, and the verdict
// on them. That includes a pod that was gated for a transfer which was then aborted, because no policy has steered it.
func (s Set) FollowsVolumes(pod *corev1.Pod) (volumes.Verdict, bool) {
	if len(translate.Claims(&pod.Spec)) == 0 {
		return volumes.Verdict{}, false
	}
	v := s.Volumes(pod)
	peer, known := v.Place()
	unsteered := pod.Annotations[v1alpha1.AnnotationPolicy] == "" && pod.Annotations[v1alpha1.AnnotationPlacement] != "" &&
		slices.Contains(pod.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: v1alpha1.GatePlacement})
	followsVolume := known && (v.Migrated || unsteered)
	return v, v.Constraint == volumes.Held || (followsVolume && !s.forPod(pod).excludes(peer))
}

// isAllowedByVolume reports whether a pod may run in a peer regardless of its policy, because it mounts a volume that
// a transfer has moved there or is copying. It trusts only what namespace users cannot write: the PersistentVolume, the
// phase of the PVC, and the VolumeTransfer.
func (s Set) isAllowedByVolume(object metav1.Object, peer string) bool {
	pod, ok := object.(*corev1.Pod)
	if !ok || s.volumes == nil || !slices.Contains(s.volumePeers, peer) {
		return false
	}

	return slices.ContainsFunc(translate.Claims(&pod.Spec), func(name string) bool {
		if s.isMoverIn(pod, name, peer) {
			return true
		}

		pvc, found := s.volumes.PVC(pod.Namespace, name)
		if !found || pvc.Status.Phase != corev1.ClaimBound {
			return false
		}

		pv, found := s.volumes.PV(pvc.Spec.VolumeName)
		if !found || pv.GetLabels()[v1alpha1.LabelPeer] != peer {
			return false
		}

		// A user can set this annotation too, but could as well mount the transferred volume that opens the peer.
		_, redirected := pvc.Annotations[v1alpha1.AnnotationOriginalClass]
		return redirected || pv.GetAnnotations()[v1alpha1.AnnotationTransferredBy] != ""
	})
}

// isMoverIn reports whether a pod has the label of a transfer in progress, and pvc is that transfer's PVC in the peer.
func (s Set) isMoverIn(pod *corev1.Pod, pvc, peer string) bool {
	return slices.ContainsFunc(s.transfers, func(t *v1alpha1.VolumeTransfer) bool {
		return t.Name == pod.Labels[v1alpha1.LabelVolumeTransfer] && slices.ContainsFunc(t.Status.Volumes, func(v v1alpha1.TransferVolume) bool {
			return (t.Spec.From == peer && v.SourcePVC == pvc) || (t.Spec.To == peer && v.TargetPVC == pvc)
		})
	})
}

// MigratedStatefulSets returns the placements of the StatefulSets that a Migration with spec.volumes has moved to a
// peer that takes their new pods. New PVCs of these StatefulSets must be provisioned there.
func (s Set) MigratedStatefulSets() (out []MigrationPlacement) {
	for name, c := range s.placements {
		m := c.Migration
		movedVolumes := name.Kind == v1alpha1.WorkloadStatefulSet && m.Spec.Volumes != nil && isSettled(m) &&
			m.Status.Phase == v1alpha1.MigrationCompleted
		if movedVolumes && c.Place != "" && !c.YieldsToPolicy() {
			out = append(out, c)
		}
	}
	return out
}
