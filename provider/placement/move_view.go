package placement

import (
	"cmp"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// terminationSlack is how long after its grace period a terminating pod still counts as a move in progress. In an
// unreachable peer termination may never finish, and must not block the other pods from leaving.
const terminationSlack = 15 * time.Second

// moveView groups the pods of a workload by their state in a move.
type moveView struct {
	Workload
	desired DesiredPlacement
	now     time.Time

	rank map[types.UID]int // the position in DesiredPlacement.Only, from 1

	arrived     []Member // owned, at the destination
	leaving     []Member // owned and allowed to move, in the order in which they do
	staying     []Member // owned, not at the destination, and not in DesiredPlacement.Only
	unplaced    []Member // owned, with Spillway's scheduling gate
	released    []Member // released and not terminating, in eviction order
	terminating int      // terminating, within terminationSlack of their grace period
	// anyTerminating is true if any pod is terminating, for however long. Its name is not free yet.
	anyTerminating bool
}

// newMoveView groups and sorts the members, so that their order in w does not matter.
func newMoveView(w Workload, desired DesiredPlacement, now time.Time) *moveView {
	v := &moveView{Workload: w, desired: desired, now: now, rank: make(map[types.UID]int, len(desired.Only))}
	for i, uid := range desired.Only {
		v.rank[uid] = i + 1
	}

	for _, m := range w.Members {
		switch {
		case podstatus.IsTerminal(m.Pod):
		case m.DeletionTimestamp != nil:
			v.anyTerminating = true
			if now.Before(m.DeletionTimestamp.Add(terminationSlack)) {
				v.terminating++
			}
		case m.Labels[v1alpha1.LabelMoving] != "":
			v.released = append(v.released, m)
		case Gated(m.Pod):
			v.unplaced = append(v.unplaced, m)
		case m.Place == desired.To:
			v.arrived = append(v.arrived, m)
		case desired.Only != nil && v.rank[m.UID] == 0:
			v.staying = append(v.staying, m)
		default:
			v.leaving = append(v.leaving, m)
		}
	}

	slices.SortFunc(v.leaving, v.compareLeaving)
	slices.SortFunc(v.released, v.compareReleased)
	return v
}

// compareLeaving orders the pods that may move: not Ready first, then as in DesiredPlacement.Only, then newest first.
func (v *moveView) compareLeaving(a, b Member) int {
	ra := Ready(a.Pod)
	rb := Ready(b.Pod)
	if ra != rb {
		if rb {
			return -1
		}
		return 1
	}

	if v.Kind == kindStatefulSet {
		return cmp.Compare(ordinal(b.Name), ordinal(a.Name))
	}

	return cmp.Or(
		cmp.Compare(v.rank[a.UID], v.rank[b.UID]),
		b.CreationTimestamp.Compare(a.CreationTimestamp.Time),
		cmp.Compare(a.Name, b.Name),
	)
}

// compareReleased orders released pods. Pods at the destination come last, because they may be restored. The others are
// in order of release, so that another release does not change which pod is next.
func (v *moveView) compareReleased(a, b Member) int {
	if at := a.Place == v.desired.To; at != (b.Place == v.desired.To) {
		if at {
			return 1
		}
		return -1
	}
	return cmp.Or(movingOf(a).At.Compare(movingOf(b).At), a.CreationTimestamp.Compare(b.CreationTimestamp.Time),
		cmp.Compare(a.Name, b.Name))
}

// owned returns the number of the controller's pods that are not terminating, and how many of them are Ready.
func (v *moveView) owned() (all, ready int) {
	for _, members := range [][]Member{v.arrived, v.leaving, v.staying, v.unplaced} {
		all += len(members)
		ready += countReady(members)
	}
	return all, ready
}

// available returns the number of owned pods that have been Ready for MinReady.
func (v *moveView) available() (n int) {
	for _, members := range [][]Member{v.arrived, v.leaving, v.staying, v.unplaced} {
		for _, m := range members {
			if Ready(m.Pod) && (v.MinReady == 0 || !v.now.Before(readySince(m.Pod).Add(v.MinReady))) {
				n++
			}
		}
	}
	return n
}

func readySince(pod *corev1.Pod) time.Time {
	cond := podstatus.Condition(pod, corev1.PodReady)
	if cond != nil {
		return cond.LastTransitionTime.Time
	}
	return time.Time{}
}

// desiredCount returns how many pods should be at the destination.
func (v *moveView) desiredCount() int { return min(v.desired.Count, int(v.Replicas)) }

// remaining returns how many more pods must move. Missing and gated pods count as arriving, because the webhook and the
// placer send them to the destination while it needs pods.
func (v *moveView) remaining() int {
	owned, _ := v.owned()
	missing := max(0, int(v.Replicas)-owned)
	return v.desiredCount() - len(v.arrived) - len(v.unplaced) - missing
}

// templateHash returns the pod-template-hash of the owned pods, and whether they all have the same one. They differ
// during a rollout, which moves must not interfere with.
func (v *moveView) templateHash() (hash string, uniform bool) {
	uniform = true
	for i, m := range slices.Concat(v.arrived, v.leaving, v.staying, v.unplaced) {
		h := m.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
		uniform = uniform && (i == 0 || h == hash)
		hash = h
	}
	return hash, uniform
}

func countReady(members []Member) int {
	n := 0
	for _, m := range members {
		if Ready(m.Pod) {
			n++
		}
	}
	return n
}

// Ready reports whether a pod's Ready condition is True and the pod is not terminating.
func Ready(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && podstatus.IsReady(pod)
}

// IsInactive reports whether a pod is terminal or terminating.
func IsInactive(pod *corev1.Pod) bool {
	return podstatus.IsTerminal(pod) || pod.DeletionTimestamp != nil
}

// Released reports whether a pod was released from its ReplicaSet.
func Released(pod *corev1.Pod) bool { return pod.Labels[v1alpha1.LabelMoving] != "" }

// Gated reports whether a pod has Spillway's scheduling gate.
func Gated(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.SchedulingGates, func(g corev1.PodSchedulingGate) bool { return g.Name == v1alpha1.GatePlacement })
}

// PlaceOf returns where a pod runs or was sent. peerOf returns the peer of a virtual node, or Home for a local node.
func PlaceOf(pod *corev1.Pod, peerOf func(node string) string) string {
	if pod.Spec.NodeName != "" {
		return peerOf(pod.Spec.NodeName)
	}
	if peer := pod.Spec.NodeSelector[v1alpha1.LabelPeer]; peer != "" {
		return peer
	}
	if place, ok := placeByAffinity(pod); ok {
		return place
	}

	sent := pod.Annotations[v1alpha1.AnnotationBurst]
	last := sent[strings.LastIndexByte(sent, ',')+1:]
	place, _, _ := strings.Cut(strings.TrimSpace(last), "=")
	peer, _, _ := strings.Cut(place, "/")
	return peer // Home when there is no such annotation
}

// placeByAffinity returns the place that a required node affinity allows, if that is exactly one peer or home.
func placeByAffinity(pod *corev1.Pod) (string, bool) {
	affinity := pod.Spec.Affinity
	if affinity == nil || affinity.NodeAffinity == nil || affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return "", false
	}

	terms := affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
	place := ""
	known := false
	for i, term := range terms { // terms are ORed
		p, ok := placeByTerm(term)
		if !ok || (i > 0 && p != place) {
			return "", false
		}
		place = p
		known = true
	}

	return place, known
}

func placeByTerm(term corev1.NodeSelectorTerm) (string, bool) {
	for _, e := range term.MatchExpressions { // expressions are ANDed
		switch {
		case e.Key != v1alpha1.LabelPeer:
		case e.Operator == corev1.NodeSelectorOpDoesNotExist:
			return Home, true
		case e.Operator == corev1.NodeSelectorOpIn && len(e.Values) == 1:
			return e.Values[0], true
		}
	}
	return "", false
}
