// Package invariants checks what Spillway promises about pods, whatever a test does. A [Recorder] watches home and its
// providers, and reads from their audit logs who removed each pod. The checks are pure functions of that [History].
// They share no code with the planners, so that one mistake cannot be in both.
//
//	r, err := invariants.Start(ctx, []string{"shop"}, home, cloud)
//	defer r.Stop()
//	…
//	h, err := r.History()
//	for _, v := range h.CheckSafety() {
//		t.Errorf("%s\n%s", v, h.Describe(v.Pod))
//	}
package invariants

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// History is what happened in some namespaces until Now.
type History struct {
	Now time.Time
	// Pods are at home, and Twins in the providers. Both are in the order in which they were first observed.
	Pods, Twins []*Pod
	Workloads   []Workload
	Budgets     []Budget
	Writes      []Write
	Waivers     []Waiver
}

// Period is a range of time. Until is zero while it lasts.
type Period struct{ From, Until time.Time }

func (p Period) contains(t time.Time) bool { return p.overlaps(t, t) }

func (p Period) overlaps(from, until time.Time) bool {
	return !p.From.After(until) && (p.Until.IsZero() || p.Until.After(from))
}

// Pod is the life of one pod or twin. It embeds the last version.
type Pod struct {
	*corev1.Pod
	Cluster  string
	Versions []PodVersion
}

// PodVersion is a pod as it was observed for some time.
type PodVersion struct {
	Period
	Pod *corev1.Pod
}

// Workload is one version of the spec of a Deployment or StatefulSet. A deleted one has no replicas.
type Workload struct {
	Period
	Kind, Namespace, Name string
	Selector              *metav1.LabelSelector
	// MaxUnavailable is the number of Replicas that a move may stop.
	Replicas, MaxUnavailable int
}

// Budget is one version of a PodDisruptionBudget.
type Budget struct {
	Period
	*policyv1.PodDisruptionBudget
}

// Waiver is the user's consent, by --force or onPeerLost, that Spillway gives up the pods that a namespace has in a peer.
type Waiver struct {
	Period
	Namespace, Peer string
	// OnlyMaxUnavailable limits the consent to the workloads' own maxUnavailable, as in an unpeer of an unreachable peer
	// without --force.
	OnlyMaxUnavailable bool
}

// Violation is one breach of an invariant.
type Violation struct {
	// Class names the invariant and the way in which it broke, but no object. One fault usually has one class.
	Class   string
	Message string
	// Pod is the offending pod or twin, if there is one.
	Pod *Pod
}

func (v Violation) String() string { return v.Class + ": " + v.Message }

// Exists reports whether the pod has not disappeared from the API server.
func (p *Pod) Exists() bool { return p.goneAt().IsZero() }

func (p *Pod) goneAt() time.Time { return p.Versions[len(p.Versions)-1].Until }

func (p *Pod) key() string { return p.Namespace + "/" + p.Name }

// firstTime returns when the pod first met a condition, or zero.
func (p *Pod) firstTime(condition func(*corev1.Pod) bool) time.Time {
	for _, v := range p.Versions {
		if condition(v.Pod) {
			return v.From
		}
	}
	return time.Time{}
}

// removedAt returns when the pod began to terminate or disappeared, or zero.
func (p *Pod) removedAt() time.Time {
	if at := p.firstTime(isTerminating); !at.IsZero() {
		return at
	}
	return p.goneAt()
}

// served reports whether the pod was Ready and not terminating at any time in a range.
func (p *Pod) served(from, until time.Time) bool {
	return slices.ContainsFunc(p.Versions, func(v PodVersion) bool { return v.overlaps(from, until) && isServing(v.Pod) })
}

// TwinsOf returns all twins that a pod has had, oldest first.
func (h *History) TwinsOf(pod *Pod) []*Pod {
	var twins []*Pod
	for _, twin := range h.Twins {
		if twin.Annotations[v1alpha1.AnnotationOriginUID] == string(pod.UID) {
			twins = append(twins, twin)
		}
	}
	return twins
}

// removal returns the request that began the pod's deletion. Later requests only complete it, and those before the pod
// existed were for a predecessor of the same name.
func (h *History) removal(pod *Pod) (first Write, found bool) {
	removed := pod.removedAt()
	for _, w := range h.Writes {
		if !w.removes(pod) || w.At.Before(pod.Versions[0].From) || w.At.After(removed) {
			continue
		}

		if !found || w.At.Before(first.At) {
			first = w
			found = true
		}
	}
	return first, found
}

// isWaived reports whether the pod was removed under an unlimited Waiver.
func (h *History) isWaived(pod *Pod) bool { return h.isWaivedAt(pod, pod.removedAt()) }

func (h *History) isWaivedAt(pod *Pod, at time.Time) bool {
	return slices.ContainsFunc(h.Waivers, func(w Waiver) bool { return !w.OnlyMaxUnavailable && h.covers(w, pod, at) })
}

func (h *History) covers(w Waiver, pod *Pod, at time.Time) bool {
	if w.Namespace != pod.Namespace || !w.contains(at) {
		return false
	}
	return slices.ContainsFunc(h.TwinsOf(pod), func(twin *Pod) bool { return twin.Cluster == w.Peer })
}

func (w Workload) selects(pod *Pod) bool { return selects(w.Namespace, w.Selector, pod) }

func selects(namespace string, selector *metav1.LabelSelector, pod *Pod) bool {
	if namespace != pod.Namespace {
		return false
	}
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && parsed.Matches(labels.Set(pod.Labels))
}
