package removal

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

// unavailableDivisor limits the unavailable pods of a controller to a quarter, the default of a rolling update.
const unavailableDivisor = 4

// Departure describes pods that must all leave their place.
type Departure struct {
	// Pods are the pods that leave, including those that are terminating.
	Pods []*corev1.Pod
	// Others are pods that stay, among which the replacements appear. Without them, no pod waits for a replacement.
	Others []*corev1.Pod
	// Unreachable is true if the peer does not answer, so that twins cannot be stopped.
	Unreachable bool
	// Force is true if the user accepts that pods run twice in an unreachable peer, and that budgets which can never be
	// met are skipped.
	Force bool
	// Stranded reports whether a pod's replacement can start nowhere, so that waiting for it is futile. May be nil.
	Stranded func(*corev1.Pod) bool
}

// Hold is why a pod is not removed now.
type Hold string

// The values of Hold. Each completes the sentence "The pod waits for".
const (
	HoldTerminating Hold = "its containers to stop"
	HoldWorkload    Hold = "other pods of its workload to be replaced"
	HoldTwinMayRun  Hold = "its unreachable peer, where it may still run"
)

// Vacate returns the removals that may happen now, and what holds each other pod. It is stateless, so call it again
// until no pod is left. The same pods yield the same steps, so a stale cache repeats a step instead of adding one.
func Vacate(d Departure) (steps []Step, held map[types.UID]Hold) {
	held = map[types.UID]Hold{}
	workloads := d.countByController()
	for _, pod := range slices.SortedFunc(slices.Values(d.Pods), highestOrdinalFirst) {
		method, hold := d.decide(pod, workloads[controllerUID(pod)])
		if hold != "" {
			held[pod.UID] = hold
			continue
		}

		steps = append(steps, Step{Pod: pod, Method: method})
	}

	return steps, held
}

func (d Departure) decide(pod *corev1.Pod, workload *availability) (Method, Hold) {
	stranded := d.Stranded != nil && d.Stranded(pod)
	switch {
	case d.Unreachable:
		return d.decideUnreachable(pod)
	case pod.DeletionTimestamp != nil:
		return "", HoldTerminating
	case stranded && d.Force:
		return Delete, ""
	case stranded, !podstatus.IsReady(pod), IsJobPod(pod):
		return Evict, ""
	case workload.unavailable >= workload.maxUnavailable(pod):
		return "", HoldWorkload
	}

	workload.unavailable++
	return Evict, ""
}

func (d Departure) decideUnreachable(pod *corev1.Pod) (Method, Hold) {
	switch {
	case d.Force, podstatus.IsTerminal(pod):
		return ForceDelete, ""
	case IsStatefulSetPod(pod):
		return "", HoldTwinMayRun
	case pod.DeletionTimestamp != nil:
		return ForceDelete, ""
	}
	return Evict, ""
}

// availability counts the pods of one controller.
type availability struct{ total, unavailable int }

func (a *availability) maxUnavailable(pod *corev1.Pod) int {
	if IsStatefulSetPod(pod) {
		return 1
	}
	return max(1, a.total/unavailableDivisor)
}

func (d Departure) countByController() map[types.UID]*availability {
	counts := map[types.UID]*availability{}
	for _, pod := range slices.Concat(d.Pods, d.Others) {
		uid := controllerUID(pod)
		if counts[uid] == nil {
			counts[uid] = &availability{}
		}
		if podstatus.IsTerminal(pod) && pod.DeletionTimestamp == nil {
			continue
		}

		counts[uid].total++
		if pod.DeletionTimestamp != nil || !podstatus.IsReady(pod) {
			counts[uid].unavailable++
		}
	}

	return counts
}

// controllerUID returns the UID of a pod's controller, or the pod's own if it has none.
func controllerUID(pod *corev1.Pod) types.UID {
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return owner.UID
	}
	return pod.UID
}

// highestOrdinalFirst orders pods as a StatefulSet stops them. Among its pods, a longer name has a higher ordinal.
func highestOrdinalFirst(a, b *corev1.Pod) int {
	return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(len(b.Name), len(a.Name)), cmp.Compare(b.Name, a.Name))
}
