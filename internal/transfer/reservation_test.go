package transfer

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// expectPassed runs a transfer, and checks the next pod at the moment when the receiver is deleted.
func (w *world) expectPassed(node string, gatesTwin bool) {
	name := w.begin(copyMethod)
	w.runTo(name, v1alpha1.TransferSwitching)
	w.runUntil("the receiver is deleted", func() bool { return !isLive(w.pods.get(name + "-receiver")) })

	next := w.pods.get("db-0")
	if next.Status.NominatedNodeName != node || (next.Annotations[v1alpha1.AnnotationReservationTime] != "") != gatesTwin {
		w.fail("the next pod is nominated to %q, and has the annotations %v", next.Status.NominatedNodeName, next.Annotations)
	}

	w.runTo(name, v1alpha1.TransferCompleted)
	if pod := w.pods.get("db-0"); pod.Labels[v1alpha1.LabelReservation] != "" || len(pod.Annotations) > 0 {
		w.fail("the pod keeps %v and %v", pod.Labels, pod.Annotations)
	}
}

func TestPlan_NominatesThePodBeforeTheReceiverEnds(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.expectPassed(peerNode, true)
	w.expectPassed(homeNode, false)
}

func TestPlan_GoesOnWithoutAPlaceholder(t *testing.T) {
	w := newWorld(t, 1, shape{})
	w.noPlaceholders = true
	w.expectPassed(peerNode, false)
}
