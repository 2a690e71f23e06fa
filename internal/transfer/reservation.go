package transfer

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The receiver must end before the workload's next pod is scheduled, and the scheduler would give its capacity to the pod
// that has waited longest. So the next pod is first nominated to the receiver's node, where the scheduler then counts it
// for all pods of equal or lower priority. For a peer, that covers the virtual node, and with it the share. The provider
// keeps the real node, as package placeholders describes.

// nominationTimeout is how long the receiver waits for the next pod and for the provider's placeholder. The wait is
// downtime, and a provider before 0.5 never responds.
const nominationTimeout = 3 * time.Second

// passReservation secures the receiver's capacity for the next pod, just before the receiver is stopped. It gives up
// after a failed request, which must not keep the pod down.
func (p *planner) passReservation() *Step {
	due := p.copies() && p.reserves() && !slices.ContainsFunc(p.volumes(), (*volume).hasSource)
	if !due || p.status.Reason == v1alpha1.ReasonTransferRequestFailed {
		return nil
	}
	return first(p.labelNextPod, p.nominateNextPod)
}

// nextPod returns the workload's pod that waits at a gate for the new volumes, or nil.
func (p *planner) nextPod() *corev1.Pod {
	for _, pod := range p.users() {
		if isLive(pod) && p.facts.Workload.selects(pod) && len(pod.Spec.SchedulingGates) > 0 {
			return pod
		}
	}
	return nil
}

// reservingReceiver returns the receiver that holds the next pod's requests on a node, or nil.
func (p *planner) reservingReceiver() *corev1.Pod {
	for _, pod := range p.facts.Pods {
		if p.isMover(pod) && hasStarted(pod) && !hasStopped(pod) && pod.Annotations[v1alpha1.AnnotationMoverReservation] != "" {
			return pod
		}
	}
	return nil
}

// labelNextPod lets the provider recognize the twin, even if its placeholder comes late or the pod is replaced.
func (p *planner) labelNextPod() *Step {
	next := p.nextPod()
	if p.spec.To == "" || next == nil || next.Labels[v1alpha1.LabelReservation] != "" || len(p.keptMovers()) == 0 {
		return nil
	}

	return patch(next, func(pod *corev1.Pod) {
		metav1.SetMetaDataLabel(&pod.ObjectMeta, v1alpha1.LabelReservation, v1alpha1.ReservationTo+string(p.transfer.UID))
	})
}

func (p *planner) nominateNextPod() *Step {
	receiver := p.reservingReceiver()
	if receiver == nil {
		return nil
	}

	began, err := time.Parse(time.RFC3339Nano, receiver.Annotations[v1alpha1.AnnotationReservationTime])
	if err != nil {
		return patch(receiver, func(pod *corev1.Pod) {
			pod.Labels[v1alpha1.LabelReservation] = v1alpha1.ReservationFrom + string(p.transfer.UID)
			p.setReservationTime(pod)
		})
	}

	switch next := p.nextPod(); {
	case next != nil && next.Status.NominatedNodeName != receiver.Spec.NodeName:
		step := patch(next, func(pod *corev1.Pod) { pod.Status.NominatedNodeName = receiver.Spec.NodeName })
		step.Kind = Nominate
		return step
	case p.facts.Now.Sub(began).Abs() > nominationTimeout:
		return nil
	case next == nil:
		return wait("", "waiting for the next pod of %s %s", p.spec.Workload.Kind, p.spec.Workload.Name)
	default:
		return p.awaitPlaceholder(next)
	}
}

// awaitPlaceholder waits for the provider's confirmation. Only then may the twin get a gate, which the provider removes.
func (p *planner) awaitPlaceholder(next *corev1.Pod) *Step {
	if p.spec.To == "" || next.Annotations[v1alpha1.AnnotationReservationTime] != "" {
		return nil
	}
	if step := need(p.facts.ListTwinPods, Step{Kind: ListTwinPods, Peer: p.spec.To}); step != nil {
		return step
	}

	for _, twin := range p.facts.ListTwinPods.Value {
		if twin.Annotations[v1alpha1.AnnotationReservedNode] != "" {
			return patch(next, p.setReservationTime)
		}
	}
	return wait("", "waiting for peer %s to keep the receiver's capacity for the pod", p.spec.To)
}

func (p *planner) setReservationTime(pod *corev1.Pod) {
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, v1alpha1.AnnotationReservationTime, p.facts.Now.Format(time.RFC3339Nano))
}

// endReservation removes the label from the pod. If the provider has not removed the twin's gate, the reflector then does.
func (p *planner) endReservation() *Step {
	for _, pod := range p.users() {
		if pod.Labels[v1alpha1.LabelReservation] != "" {
			return patch(pod, func(pod *corev1.Pod) {
				delete(pod.Labels, v1alpha1.LabelReservation)
				delete(pod.Annotations, v1alpha1.AnnotationReservationTime)
			})
		}
	}
	return nil
}
