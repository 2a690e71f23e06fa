// Package podhistory records the lifecycle of pods so that a test can check invariants afterwards, for example that no
// pod moved twice or that enough pods were Ready at all times. It watches the consumer cluster and recognizes virtual
// nodes by name.
//
//	t := podhistory.New(home, "shop")
//	go t.Run(ctx)
//	<-t.Synced()
//	…
//	for _, l := range t.Records("web") { … }
package podhistory

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Record is the history of one pod. Each time is when the state was first observed, or zero if it never was.
type Record struct {
	UID       types.UID
	Name, App string // App is the value of the app label
	Node      string

	FirstSeen, Unschedulable, Bound, Ready, Released, Terminating, Deleted time.Time
	// Failed is true if the pod was ever in phase Failed.
	Failed bool

	ready bool // currently Ready and not terminating
}

// IsOffloaded reports whether the pod is, or was, bound to a virtual node.
func (l Record) IsOffloaded() bool { return strings.HasPrefix(l.Node, "spillway-") }

// Recorder records the history of all pods in a namespace. It is safe for concurrent use.
type Recorder struct {
	pods *informer.Cache[*corev1.Pod]

	mu       sync.Mutex // guards the fields below
	lives    map[types.UID]*Record
	minReady map[string]int // minimum number of Ready pods since TrackMinReady, by app
}

// New returns a Recorder. It records nothing until Run is called.
func New(kube kubernetes.Interface, namespace string) *Recorder {
	t := &Recorder{lives: map[types.UID]*Record{}, minReady: map[string]int{}}
	t.pods = informer.New(informer.Options[*corev1.Pod]{
		Name: "pods of " + namespace, ListWatch: informer.ListWatch(kube, kube.CoreV1().Pods(namespace), nil), Changed: t.record,
	})
	return t
}

// Run watches pods until ctx is done. Call it once.
func (t *Recorder) Run(ctx context.Context) { t.pods.Run(ctx) }

// Synced returns a channel that is closed once all existing pods have been recorded.
func (t *Recorder) Synced() <-chan struct{} { return t.pods.Synced() }

func (t *Recorder) record(oldPod, newPod *corev1.Pod) {
	t.mu.Lock()
	defer t.mu.Unlock()

	at := time.Now()
	if oldPod != nil && (newPod == nil || newPod.UID != oldPod.UID) {
		l := t.lives[oldPod.UID]
		l.Deleted = at
		l.ready = false
		t.updateMinReadyLocked(l.App)
	}

	if newPod == nil {
		return
	}

	l := t.lives[newPod.UID]
	if l == nil {
		l = &Record{UID: newPod.UID, Name: newPod.Name, App: newPod.Labels["app"], FirstSeen: at}
		t.lives[newPod.UID] = l
	}

	l.Node = newPod.Spec.NodeName
	l.Failed = l.Failed || newPod.Status.Phase == corev1.PodFailed
	l.ready = newPod.DeletionTimestamp == nil && hasCondition(newPod, corev1.PodReady, corev1.ConditionTrue)
	_, released := newPod.Labels[v1alpha1.LabelMoving]
	setOnce(&l.Unschedulable, at, l.Node == "" && hasCondition(newPod, corev1.PodScheduled, corev1.ConditionFalse))
	setOnce(&l.Bound, at, l.Node != "")
	setOnce(&l.Ready, at, l.ready)
	setOnce(&l.Released, at, released)
	setOnce(&l.Terminating, at, newPod.DeletionTimestamp != nil)
	t.updateMinReadyLocked(l.App)
}

func setOnce(when *time.Time, at time.Time, reached bool) {
	if reached && when.IsZero() {
		*when = at
	}
}

func hasCondition(pod *corev1.Pod, kind corev1.PodConditionType, status corev1.ConditionStatus) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind && c.Status == status })
}

// updateMinReadyLocked updates the minimum number of Ready pods of a marked app. The caller must hold t.mu.
func (t *Recorder) updateMinReadyLocked(app string) {
	least, marked := t.minReady[app]
	if marked {
		t.minReady[app] = min(least, t.readyLocked(app))
	}
}

func (t *Recorder) readyLocked(app string) int {
	n := 0
	for _, l := range t.lives {
		if l.App == app && l.ready {
			n++
		}
	}
	return n
}

// TrackMinReady starts tracking the minimum number of Ready pods of an app, see MinReady.
func (t *Recorder) TrackMinReady(app string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.minReady[app] = t.readyLocked(app)
}

// MinReady returns the minimum number of an app's pods that were Ready and not terminating at any time since
// TrackMinReady.
func (t *Recorder) MinReady(app string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.minReady[app]
}

// Records returns the histories of an app's pods, in the order in which they were first observed.
func (t *Recorder) Records(app string) []Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []Record
	for _, l := range t.lives {
		if l.App == app {
			out = append(out, *l)
		}
	}
	slices.SortFunc(out, func(a, b Record) int { return cmp.Or(a.FirstSeen.Compare(b.FirstSeen), cmp.Compare(a.Name, b.Name)) })
	return out
}

// Count returns how many pods of an app were ever created, and how many of them were bound at home and in a peer. Pods
// that were never scheduled count only toward created.
func (t *Recorder) Count(app string) (created, home, away int) {
	for _, l := range t.Records(app) {
		created++
		switch {
		case l.IsOffloaded():
			away++
		case l.Node != "":
			home++
		}
	}
	return created, home, away
}

// CurrentCounts returns how many pods of an app are Ready at home and in a peer, and how many others exist: pending,
// starting, released or terminating.
func (t *Recorder) CurrentCounts(app string) (home, away, others int) {
	for _, l := range t.Records(app) {
		switch {
		case !l.Deleted.IsZero():
		case !l.ready || !l.Released.IsZero():
			others++
		case l.IsOffloaded():
			away++
		default:
			home++
		}
	}

	return home, away, others
}

// String formats the history with one line per pod. Times are in seconds since the first pod was observed.
func (t *Recorder) String() string {
	t.mu.Lock()
	apps := map[string]bool{}
	for _, l := range t.lives {
		apps[l.App] = true
	}
	t.mu.Unlock()

	var all []Record
	for app := range apps {
		all = append(all, t.Records(app)...)
	}

	if len(all) == 0 {
		return "no pod was seen"
	}

	slices.SortFunc(all, func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.App, b.App), a.FirstSeen.Compare(b.FirstSeen), cmp.Compare(a.Name, b.Name))
	})
	start := slices.MinFunc(all, func(a, b Record) int { return a.FirstSeen.Compare(b.FirstSeen) }).FirstSeen
	var text strings.Builder
	fmt.Fprintf(&text, "pod history, in seconds since %s:\n", start.UTC().Format(time.TimeOnly))

	for _, l := range all {
		fmt.Fprintf(&text, "  %-32s %-16s seen %5.1f", l.Name, cmp.Or(l.Node, "(no node)"), l.FirstSeen.Sub(start).Seconds())
		for _, step := range []struct {
			what string
			at   time.Time
		}{{"unschedulable", l.Unschedulable}, {"bound", l.Bound}, {"Ready", l.Ready}, {"released", l.Released},
			{"ending", l.Terminating}, {"gone", l.Deleted}} {
			if !step.at.IsZero() {
				fmt.Fprintf(&text, ", %s %.1f", step.what, step.at.Sub(start).Seconds())
			}
		}
		text.WriteString("\n")
	}

	return text.String()
}
