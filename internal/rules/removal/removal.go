// Package removal has the rules that every removal of a user's pod follows, whatever its cause. It is pure. Package
// placement adds what depends on workloads and nodes, and eviction.Remove carries out each Step.
package removal

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Reasons of the Offloaded condition of a pod that gets no twin on its virtual node, however long it waits.
const (
	ReasonNotAllowed  = "OffloadNotAllowed"
	ReasonPoolRemoved = "PoolRemoved"
)

// Method is how a pod is removed.
type Method string

// The methods of a Step.
const (
	// Evict uses the Eviction API, which honors PodDisruptionBudgets.
	Evict Method = "Evict"
	// Delete ignores budgets. The pod stays until its containers have stopped.
	Delete Method = "Delete"
	// ForceDelete ignores budgets, and removes the pod at once, even if its twin still runs.
	ForceDelete Method = "ForceDelete"
	// Untrack removes a Job's finalizer before it deletes the pod, so that the Job counts no failure.
	Untrack Method = "Untrack"
	// Release relabels a pod, so that its ReplicaSet replaces it while it still serves. A later step evicts it.
	Release Method = "Release"
)

// Step is the removal of one pod. It never applies to a later pod of the same name.
type Step struct {
	Pod    *corev1.Pod
	Method Method
	// IfUnchanged restricts the step to this version of the pod, which may otherwise have started since the decision.
	IfUnchanged bool
	// Labels and Annotations are what Release sets.
	Labels, Annotations map[string]string
}

// ReplaceUnbound returns the step for a pod that has no node, and that WhyNotReplaceable accepts.
func ReplaceUnbound(pod *corev1.Pod) Step {
	if IsJobPod(pod) {
		return Step{Pod: pod, Method: Untrack, IfUnchanged: true}
	}
	return Step{Pod: pod, Method: Evict, IfUnchanged: true}
}

// IsRecreated reports whether the pod's controller replaces a deleted pod with one that can get another node. An unknown
// controller is trusted to do so only for a pod that never finishes: a workflow engine may count the deletion as a failure.
func IsRecreated(pod *corev1.Pod) bool {
	switch controllerKind(pod) {
	case "", "DaemonSet", "Node":
		return false
	case "ReplicaSet", "StatefulSet":
		return true
	case "Job":
		return metav1.GetControllerOfNoCopy(pod).APIVersion == "batch/v1"
	}
	return pod.Spec.RestartPolicy == corev1.RestartPolicyAlways
}

// CanTakeBack reports whether a pod that waits in a peer may be replaced. A PVC would tie the replacement to that peer.
func CanTakeBack(pod *corev1.Pod) bool { return IsRecreated(pod) && !HasPVC(pod) }

// AfterPeerLost returns when a pod is force-deleted whose peer has been unreachable since lost, and false if it never is.
// recreateAfter is zero unless the user has accepted, with onPeerLost, that the pod may run twice.
func AfterPeerLost(pod *corev1.Pod, lost time.Time, recreateAfter time.Duration) (due time.Time, removed bool) {
	return lost.Add(recreateAfter), recreateAfter != 0 && metav1.GetControllerOfNoCopy(pod) != nil
}

// IsJobPod reports whether a Job controls a pod. A Job counts an evicted pod as failed.
func IsJobPod(pod *corev1.Pod) bool { return controllerKind(pod) == "Job" }

// IsStatefulSetPod reports whether a StatefulSet controls a pod. Such a pod must never run twice.
func IsStatefulSetPod(pod *corev1.Pod) bool { return controllerKind(pod) == "StatefulSet" }

func controllerKind(pod *corev1.Pod) string {
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return owner.Kind
	}
	return ""
}

// HasPVC reports whether a pod mounts a PVC, including that of an ephemeral volume.
func HasPVC(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil || v.Ephemeral != nil
	})
}

// WhyNotReplaceable returns why the removal of an unbound pod would lose work, as a clause, or "" if it would not.
func WhyNotReplaceable(pod *corev1.Pod) string {
	switch {
	case metav1.GetControllerOfNoCopy(pod) == nil:
		return "it has no controller"
	case !IsRecreated(pod):
		return "its controller may not create another"
	}
	return ""
}

// WhyNotOffloadedLater is WhyNotReplaceable for a pod that was Pending before its policy. Its replacement could bind a PVC
// in a peer permanently, or wait there for one that cannot leave home, so that choice is left to the user.
func WhyNotOffloadedLater(pod *corev1.Pod) string {
	if why := WhyNotReplaceable(pod); why != "" || !HasPVC(pod) {
		return why
	}
	return "it mounts a PVC"
}
