package placeholders

import (
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// overlapTimeout is how long a placeholder may exceed its tenant's share, which still counts the terminating receiver.
const overlapTimeout = 15 * time.Second

// input is the state of one reservation. A pod that does not exist or has terminated is nil.
type input struct {
	now                              time.Time
	receiver, placeholder, successor *corev1.Pod
	job                              *batchv1.Job
	// exceedsShare is true if the tenant's pods and placeholders together exceed its share.
	exceedsShare bool
}

// step is one write.
type step string

const (
	none                step = ""
	createJob           step = "create the Job"
	nominatePlaceholder step = "nominate the placeholder"
	confirm             step = "annotate the receiver"
	nominateSuccessor   step = "nominate the successor"
	withdrawPlaceholder step = "withdraw the placeholder's nomination"
	ungateSuccessor     step = "remove the successor's gate"
	deleteJob           step = "delete the Job"
)

// plan returns the next step of a reservation.
func plan(in input) step {
	requested := in.receiver != nil && in.receiver.Spec.NodeName != "" && in.receiver.Annotations[v1alpha1.AnnotationReservedNode] == ""
	holds := isNominated(in.placeholder)

	switch {
	case holds && canInherit(in.successor, in.placeholder):
		return nominateSuccessor
	case in.successor != nil || in.isOverdue():
		return planRelease(in)
	case requested && in.job == nil:
		return createJob
	case requested && holds:
		return confirm
	case requested && in.placeholder != nil:
		return nominatePlaceholder
	case requested || (holds && in.job != nil):
		return none
	}

	return planRelease(in)
}

// planRelease ends a reservation. Deleting the Job would not be enough, because its pod goes some time later.
func planRelease(in input) step {
	switch {
	case isNominated(in.placeholder):
		return withdrawPlaceholder
	case isGated(in.successor):
		return ungateSuccessor
	case in.job != nil:
		return deleteJob
	}
	return none
}

func (in input) isOverdue() bool {
	return in.job != nil && in.exceedsShare && in.now.Sub(in.job.CreationTimestamp.Time) > overlapTimeout
}

// canInherit reports whether a pod should get the nomination of a placeholder. A pod of another pool would hold capacity
// that its pool's share does not count.
func canInherit(pod, placeholder *corev1.Pod) bool {
	if pod == nil || pod.Spec.NodeName != "" || isNominated(pod) {
		return false
	}
	return pod.Labels[v1alpha1.LabelPool] == placeholder.Labels[v1alpha1.LabelPool]
}

func isNominated(pod *corev1.Pod) bool { return pod != nil && pod.Status.NominatedNodeName != "" }

func isGated(pod *corev1.Pod) bool {
	return pod != nil && slices.Contains(pod.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: v1alpha1.GateReservation})
}
