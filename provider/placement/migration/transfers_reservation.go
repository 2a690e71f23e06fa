package migration

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Kubernetes cannot pass capacity from one pod to another, so a waiting pod can take what a transfer's receiver has
// reserved. The workload's pod is then down. stepTimeout does not limit that, because the transfers of other workloads
// count as progress.

// minCapacityTimeout covers the time that quotas and the peer's offer take to show that the receiver is gone.
const minCapacityTimeout = time.Minute

// lostReservation explains that a pod has waited too long for capacity since its transfer to a peer, or returns "".
func (a *stateMachine) lostReservation() string {
	// Home may have an autoscaler, of which a Migration knows nothing. A peer that is not Ready reports nothing current.
	to := placeOf(a.spec.To)
	if !slices.Contains(a.view.Volumes.ReadyPeers, to) {
		return ""
	}

	for _, mw := range a.status.Workloads {
		for _, g := range a.groupsOf(mw) {
			shortage := a.capacityShortage(g.pod)
			if shortage == nil {
				continue
			}

			moved := a.newMove(mw, g, func(v Volume) bool { return v.Place == to })
			forward := a.forwardTransfer(mw, moved.spec.PVCs)
			if !wasReservedFor(forward, g.pod) {
				continue
			}

			waited := min(
				a.now.Sub(shortage.LastTransitionTime.Time),
				a.now.Sub(forward.Status.ProgressTime.Time), // PodScheduled has been False since the pod was gated
				a.now.Sub(a.status.StepTime.Time),           // a step that is retried waits again
			)
			timeout := a.capacityTimeout(mw, forward)
			if waited >= timeout {
				return fmt.Sprintf("pod %s is down, because %s has had no place for it for %s since its transfer: %s",
					g.pod.Name, to, timeout, shortenTransferMessage(shortage.Message))
			}
		}
	}

	return ""
}

// wasReservedFor reports whether a transfer, which may be nil, has completed with a reservation for a pod. A pod that was
// created afterwards had none.
func wasReservedFor(t *v1alpha1.VolumeTransfer, pod *corev1.Pod) bool {
	if t == nil || t.Status.Phase != v1alpha1.TransferCompleted || t.Spec.Skips(v1alpha1.TransferCheckReservation) {
		return false
	}

	return t.Status.ProgressTime != nil && !t.Status.ProgressTime.Before(&pod.CreationTimestamp)
}

// capacityShortage returns the condition which says that a peer has no node or quota for a pod. It returns nil if there
// is no such condition or no pod, or if an autoscaler may add a node.
func (a *stateMachine) capacityShortage(pod *corev1.Pod) *corev1.PodCondition {
	if pod == nil {
		return nil
	}

	// Only the message tells a full virtual node from one that an outage has tainted.
	scheduled := podstatus.Condition(pod, corev1.PodScheduled)
	if scheduled != nil && strings.Contains(scheduled.Message, "Insufficient ") {
		return scheduled
	}

	offloaded := podstatus.Condition(pod, v1alpha1.PodConditionOffloaded)
	if offloaded == nil {
		return nil
	}

	switch offloaded.Reason {
	case v1alpha1.ReasonTwinRefused:
		return offloaded
	case v1alpha1.ReasonTwinUnschedulable:
		if !placement.MayGetNewNode(pod, a.view.Volumes.Nodes) {
			return offloaded
		}
	}

	return nil
}

// capacityTimeout returns how long a pod waits for capacity. The pod stays down while a rollback copies its data, so
// waiting for up to that long is the cheaper way to get it running.
func (a *stateMachine) capacityTimeout(mw v1alpha1.MigratedWorkload, forward *v1alpha1.VolumeTransfer) time.Duration {
	if forward.Status.Progress == nil || a.needsNoCopy(mw, forward) {
		return minCapacityTimeout
	}

	copyTime := volumes.EstimateCopy(forward.Status.Progress.TotalBytes)
	return max(minCapacityTimeout, min(copyTime, a.stepTimeout()))
}
