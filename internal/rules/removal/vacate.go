package removal

import (
	"cmp"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

// unavailableDivisor limits the unavailable pods of a controller without a Workload to a quarter, the default of a rolling update.
const unavailableDivisor = 4

// How long a pod may be without a node, or not Ready, until it counts as unable to start. The second is the default
// progress deadline of a Deployment.
const (
	scheduleTimeout = time.Minute
	readyTimeout    = 10 * time.Minute
)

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
	// Workloads has the pods' controllers by UID, as far as they are known.
	Workloads map[types.UID]Workload
	// Now is needed with Force or Workloads.
	Now time.Time
}

// Workload is the availability that a controller asks for.
type Workload struct {
	Replicas int
	// MaxUnavailable counts as 1 if it is 0, because a replacement is created only after an eviction.
	MaxUnavailable int
	MinReady       time.Duration
	// StopsFirst is true if no pod may leave while another one is terminating.
	StopsFirst bool
}

// Hold is why a pod is not removed now.
type Hold string

// The values of Hold. Each completes the sentence "The pod waits for".
const (
	HoldTerminating Hold = "its containers to stop"
	HoldWorkload    Hold = "other pods of its workload to be replaced"
	HoldNoPlace     Hold = "another place where it may run"
	HoldStalled     Hold = "a pod of its workload that cannot start"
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
	case d.Force && (stranded || workload.stalled):
		return Delete, ""
	case stranded && pod.Status.Phase == corev1.PodRunning:
		return "", HoldNoPlace
	case !podstatus.IsReady(pod), IsJobPod(pod):
		return Evict, ""
	case workload.unavailable < workload.maxUnavailable(pod):
		workload.unavailable++
		return Evict, ""
	case workload.stalled:
		return "", HoldStalled
	}

	return "", HoldWorkload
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
type availability struct {
	spec                   *Workload // nil if unknown
	available, unavailable int
	total                  int
	stalled                bool // a pod that stays cannot start, so neither would a replacement
}

func (a *availability) maxUnavailable(pod *corev1.Pod) int {
	switch {
	case IsStatefulSetPod(pod):
		return 1
	case a.spec != nil:
		return max(1, a.spec.MaxUnavailable)
	}
	return max(1, a.total/unavailableDivisor)
}

func (a *availability) add(pod *corev1.Pod, now time.Time) {
	terminating := pod.DeletionTimestamp != nil
	if podstatus.IsTerminal(pod) && !terminating {
		return
	}
	if terminating && a.spec != nil && !a.spec.StopsFirst {
		return // its replacement counts instead
	}

	a.total++
	if terminating || !a.isAvailable(pod, now) {
		a.unavailable++
		return
	}
	a.available++
}

func (a *availability) isAvailable(pod *corev1.Pod, now time.Time) bool {
	if !podstatus.IsReady(pod) {
		return false
	}
	if a.spec == nil || a.spec.MinReady == 0 {
		return true
	}
	return now.Sub(podstatus.Condition(pod, corev1.PodReady).LastTransitionTime.Time) >= a.spec.MinReady
}

func (d Departure) countByController() map[types.UID]*availability {
	counts := map[types.UID]*availability{}
	for uid, spec := range d.Workloads {
		counts[uid] = &availability{spec: &spec}
	}

	for _, pod := range slices.Concat(d.Pods, d.Others) {
		uid := controllerUID(pod)
		if counts[uid] == nil {
			counts[uid] = &availability{}
		}
		counts[uid].add(pod, d.Now)
	}

	for _, pod := range d.Others {
		if cannotStart(pod, d.Now) {
			counts[controllerUID(pod)].stalled = true
		}
	}

	// A replacement that has not been created yet is unavailable too.
	for uid, spec := range d.Workloads {
		counts[uid].unavailable = max(counts[uid].unavailable, spec.Replicas-counts[uid].available)
	}
	return counts
}

// cannotStart reports whether a pod has been without a node, or not Ready, for longer than a start takes.
func cannotStart(pod *corev1.Pod, now time.Time) bool {
	if pod.DeletionTimestamp != nil || podstatus.IsTerminal(pod) || podstatus.IsReady(pod) {
		return false
	}

	since := pod.CreationTimestamp.Time
	if pod.Spec.NodeName == "" {
		return now.Sub(since) >= scheduleTimeout
	}
	if ready := podstatus.Condition(pod, corev1.PodReady); ready != nil {
		since = ready.LastTransitionTime.Time
	}
	return now.Sub(since) >= readyTimeout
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
