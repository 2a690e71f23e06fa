package placement

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// AnyAllowedPlace is the destination of a move for which the scheduler chooses. No peer can have that name.
const AnyAllowedPlace = "an allowed place"

// departureDivisor limits the pods that leave at once to a quarter of their workload, the default of a rolling update.
const departureDivisor = 4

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
	// Workloads has the pods' controllers by UID, without their members. The pods of an unknown controller stop first.
	Workloads map[types.UID]Workload
	// Unreachable is true if the peer does not answer, so that twins cannot be stopped.
	Unreachable bool
	// Force is true if the user accepts that pods stop whose replacements cannot start, and that pods run twice in an
	// unreachable peer.
	Force bool
	// Stranded reports whether a pod's replacement may run nowhere, so that waiting for it is futile. May be nil.
	Stranded func(*corev1.Pod) bool
	// Reserve reserves capacity for the replacement of a pod that stops first, and reports whether there was any. May be nil.
	Reserve func(*corev1.Pod) bool
	// Why is the reason for the moves, as a sentence.
	Why string
	Now time.Time
}

// Hold is why a pod is not removed now.
type Hold string

// The values of Hold. Each completes the sentence "The pod waits for".
const (
	HoldTerminating Hold = "its containers to stop"
	HoldWorkload    Hold = "replacements to become Ready"
	HoldNoPlace     Hold = "another place where it may run"
	HoldCapacity    Hold = "capacity in another place"
	HoldQuota       Hold = "a ResourceQuota to allow one more pod"
	HoldStalled     Hold = "replacements that cannot start"
	HoldTwinMayRun  Hold = "its unreachable peer, where it may still run"
)

// YieldsToForce reports whether Departure.Force ends the hold of a pod in a reachable peer.
func (h Hold) YieldsToForce() bool {
	return h == HoldNoPlace || h == HoldCapacity || h == HoldQuota || h == HoldStalled
}

// Vacate returns the steps that may happen now, and what holds each other pod. Pods that serve, or only lack a
// network, move as Next allows. It is stateless, so call it again until no pod is left.
func Vacate(d Departure) (steps []removal.Step, held map[types.UID]Hold) {
	held = map[types.UID]Hold{}
	leaving := groupByController(d.Pods)
	staying := groupByController(d.Others)
	for _, controller := range slices.Sorted(maps.Keys(leaving)) {
		w := d.planWorkload(controller, leaving[controller], staying[controller])
		for _, pod := range leaving[controller] {
			if step, hold := d.decide(pod, w); hold != "" {
				held[pod.UID] = hold
			} else {
				steps = append(steps, step)
			}
		}
	}

	return steps, held
}

// departingWorkload is what the pods of one controller share.
type departingWorkload struct {
	moves      map[types.UID]Move
	lacksQuota bool // no additional pod can be created
	stalled    bool // a pod that stays cannot start, so neither would a replacement
}

func (d Departure) planWorkload(controller types.UID, leaving, staying []*corev1.Pod) departingWorkload {
	w := d.workload(controller, slices.Concat(leaving, staying))
	desired := DesiredPlacement{To: AnyAllowedPlace, Count: int(w.Replicas), AtOnce: int(w.Replicas) / departureDivisor, Why: d.Why}
	for _, pod := range leaving {
		desired.Only = append(desired.Only, pod.UID)
	}

	view := newMoveView(w, desired, d.Now)
	owned, _ := view.owned()
	out := departingWorkload{moves: map[types.UID]Move{}, lacksQuota: w.Refused != ""}
	out.stalled = slices.ContainsFunc(staying, d.cannotStart) || (out.lacksQuota && owned < int(w.Replicas))

	moves, _ := view.next()
	for _, move := range moves {
		if move.Kind != Restore { // that is left to CleanupMoves
			out.moves[move.Pod.UID] = move
		}
	}
	return out
}

// workload returns a controller with its members. The size of an unknown one is the number of its pods.
func (d Departure) workload(controller types.UID, pods []*corev1.Pod) Workload {
	w, known := d.Workloads[controller]
	if !known {
		w.Kind, w.Name, _ = ControllerOf(pods[0])
		w.NoSurge = true
	}

	for _, pod := range pods {
		w.Members = append(w.Members, Member{Pod: pod})
		if !known && !Released(pod) && !podstatus.IsTerminal(pod) {
			w.Replicas++
		}
	}
	return w
}

func (d Departure) decide(pod *corev1.Pod, w departingWorkload) (removal.Step, Hold) {
	if d.Unreachable {
		return d.decideUnreachable(pod)
	}

	stranded := d.Stranded != nil && d.Stranded(pod)
	failing := !podstatus.IsReady(pod) && !podstatus.LacksNetwork(pod)
	move, mayMove := w.moves[pod.UID]
	switch {
	case pod.DeletionTimestamp != nil:
		return removal.Step{}, HoldTerminating
	case d.Force && (stranded || w.stalled || podstatus.LacksNetwork(pod)): // no budget would recover
		return removal.Step{Pod: pod, Method: removal.Delete}, ""
	case stranded && pod.Status.Phase == corev1.PodRunning:
		return removal.Step{}, HoldNoPlace
	case failing, removal.IsJobPod(pod), controllerUID(pod) == pod.UID:
		return removal.Step{Pod: pod, Method: removal.Evict}, ""
	case mayMove:
		return d.decideMove(move, w)
	case w.stalled:
		return removal.Step{}, HoldStalled
	}

	return removal.Step{}, HoldWorkload
}

// decideMove holds a move whose replacement could not start. A Release needs no capacity, because its pod keeps serving
// while an autoscaler reacts to the replacement.
func (d Departure) decideMove(move Move, w departingWorkload) (removal.Step, Hold) {
	lacksQuota := move.Kind == Release && w.lacksQuota
	switch {
	case d.Force && (move.StopsFirst() || lacksQuota):
		return removal.Step{Pod: move.Pod, Method: removal.Evict}, ""
	case lacksQuota:
		return removal.Step{}, HoldQuota
	case move.StopsFirst() && d.Reserve != nil && !d.Reserve(move.Pod):
		return removal.Step{}, HoldCapacity
	}

	return move.Step(), ""
}

func (d Departure) decideUnreachable(pod *corev1.Pod) (removal.Step, Hold) {
	step := removal.Step{Pod: pod, Method: removal.ForceDelete}
	switch {
	case d.Force, podstatus.IsTerminal(pod):
	case removal.IsStatefulSetPod(pod):
		return removal.Step{}, HoldTwinMayRun
	case pod.DeletionTimestamp == nil:
		step.Method = removal.Evict
	}
	return step, ""
}

// cannotStart reports whether a pod has been without a node, or not Ready, for longer than a start takes.
func (d Departure) cannotStart(pod *corev1.Pod) bool {
	if IsInactive(pod) || podstatus.IsReady(pod) {
		return false
	}
	if pod.Spec.NodeName == "" {
		return d.Now.Sub(pod.CreationTimestamp.Time) >= scheduleTimeout
	}
	return d.Now.Sub(unreadySince(pod)) >= readyTimeout
}

// groupByController groups pods by controllerUID. Each group is sorted by descending name, so that the order of the
// input does not matter.
func groupByController(pods []*corev1.Pod) map[types.UID][]*corev1.Pod {
	groups := map[types.UID][]*corev1.Pod{}
	for _, pod := range slices.SortedFunc(slices.Values(pods), func(a, b *corev1.Pod) int { return cmp.Compare(b.Name, a.Name) }) {
		uid := controllerUID(pod)
		groups[uid] = append(groups[uid], pod)
	}
	return groups
}

// controllerUID returns the UID of the controller that replaces a pod, or the pod's own UID if it has none.
func controllerUID(pod *corev1.Pod) types.UID {
	if uid := pod.Labels[v1alpha1.LabelMoving]; uid != "" {
		return types.UID(uid)
	}
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
		return owner.UID
	}
	return pod.UID
}
