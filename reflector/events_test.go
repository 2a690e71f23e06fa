package reflector

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// remoteWarning returns a kubelet's Warning, with count n, about the twin of LocalPod.
func remoteWarning(name, message string, n int32) *corev1.Event {
	now := metav1.NewTime(time.Now().Truncate(time.Second))
	return &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Name: name, Namespace: "shop-1f2e", ResourceVersion: "1"},
		InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: "shop-1f2e", Name: "web", UID: "twin-1"},
		Type:           corev1.EventTypeWarning, Reason: "BackOff", Message: message, Count: n, FirstTimestamp: now, LastTimestamp: now,
	}
}

// emit creates or updates an Event at the peer.
func (l *testEnv) emit(e *corev1.Event) {
	l.Helper()
	if err := l.peer.Tracker().Add(e); err != nil {
		l.update(l.peer, "events", e)
	}
}

// forwardedEvents lists the Events at home as "reason xcount message".
func (l *testEnv) forwardedEvents() []string {
	l.Helper()
	list, err := l.home.CoreV1().Events("shop").List(l.Context(), metav1.ListOptions{})
	if err != nil {
		l.Fatal(err)
	}
	var out []string
	for _, e := range list.Items {
		if e.InvolvedObject.UID != "local-1" || e.InvolvedObject.Namespace != "shop" || e.InvolvedObject.Name != "web" {
			l.Errorf("Event %s is about %+v", e.Name, e.InvolvedObject)
		}
		out = append(out, fmt.Sprintf("%s x%d %s", e.Reason, e.Count, e.Message))
	}
	return out
}

// eventWrites counts, by verb, the writes to Events at home since the last call of writes.
func (l *testEnv) eventWrites() map[string]int {
	out := map[string]int{}
	for _, w := range l.writes(l.home) {
		if verb, what, _ := strings.Cut(w, " "); strings.HasPrefix(what, "events ") {
			out[verb]++
		}
	}
	return out
}

// withTwin runs test with a pod that runs at the peer.
func withTwin(t *testing.T, prepare func(*testEnv), test func(*testEnv)) {
	twin := twinOf(localPod(), running)
	twin.UID = "twin-1"
	runPair(t, objs(localPod(running)), objs(twin), prepare, test)
}

// A Warning about a twin is forwarded to the local pod with the local namespace in its message. Equal messages share
// one Event, which is patched at most every 30 seconds.
func TestPair_Events(t *testing.T) {
	withTwin(t, nil, func(l *testEnv) {
		l.emit(remoteWarning("web.1", "pod web_shop-1f2e(twin-1) failed", 1))
		l.settle()
		if diff := cmp.Diff([]string{"BackOff x1 pod web_shop(twin-1) failed"}, l.forwardedEvents()); diff != "" {
			l.Errorf("Events (-want +got):\n%s", diff)
		}
		for n := range int32(20) {
			l.emit(remoteWarning("web.1", "pod web_shop-1f2e(twin-1) failed", n+2))
			l.advance(time.Second)
		}
		l.emit(remoteWarning("web.2", "pod web_shop-1f2e(twin-1) failed", 1)) // a restarted kubelet starts a new Event
		l.advance(time.Minute)
		if diff := cmp.Diff([]string{"BackOff x21 pod web_shop(twin-1) failed"}, l.forwardedEvents()); diff != "" {
			l.Errorf("later Events (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff(map[string]int{"create": 1, "patch": 2}, l.eventWrites()); diff != "" {
			l.Errorf("writes in 80 seconds (-want +got):\n%s", diff)
		}
		l.advance(time.Hour)
		if diff := cmp.Diff(map[string]int{}, l.eventWrites()); diff != "" {
			l.Errorf("writes in an hour without changes (-want +got):\n%s", diff)
		}
	})
}

// Events that are not about a current twin are not forwarded.
func TestPair_UnrelatedEventsAreDropped(t *testing.T) {
	earlier := remoteWarning("web.1", "an earlier twin", 1)
	earlier.InvolvedObject.UID = "twin-0"
	foreign := remoteWarning("db.1", "no twin", 1)
	foreign.InvolvedObject.Name = "db"
	normal := remoteWarning("web.2", "pulled", 1)
	normal.Type = corev1.EventTypeNormal
	withTwin(t, nil, func(l *testEnv) {
		for _, e := range []*corev1.Event{earlier, foreign, normal} {
			l.emit(e)
		}
		l.advance(time.Minute)
		l.expectWrites("unrelated Events", nil, nil)
		if n := len(l.pair.home.events.pending); n != 0 {
			l.Errorf("%d Events are still pending", n)
		}
	})
}

// A pod that opts in gets Normal Events too, including earlier ones.
func TestPair_NormalEvents(t *testing.T) {
	pulled := remoteWarning("web.1", "pulled image web:1", 1)
	pulled.Type, pulled.Reason = corev1.EventTypeNormal, "Pulled"
	withTwin(t, func(l *testEnv) { l.emit(pulled) }, func(l *testEnv) {
		l.advance(twinWaitTimeout)
		if got := l.forwardedEvents(); len(got) > 0 {
			l.Errorf("forwarded without opt-in: %v", got)
		}
		l.update(l.home, "pods", modify(l.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.Annotations = map[string]string{v1alpha1.KeyEvents: "all"}
		}}))
		l.settle()
		if diff := cmp.Diff([]string{"Pulled x1 pulled image web:1"}, l.forwardedEvents()); diff != "" {
			l.Errorf("Events (-want +got):\n%s", diff)
		}
	})
}

// The Event watch may be ahead of the pod watch.
func TestPair_EventAheadOfTwin(t *testing.T) {
	early := remoteWarning("web.1", "no node", 1)
	early.InvolvedObject.UID = "made-1" // the UID that runPair gives the first created object
	prepare := func(l *testEnv) { l.emit(early) }
	runPair(t, objs(localPod()), nil, prepare, func(l *testEnv) {
		l.advance(3 * time.Second)
		if diff := cmp.Diff([]string{"BackOff x1 no node"}, l.forwardedEvents()); diff != "" {
			l.Errorf("Events (-want +got):\n%s", diff)
		}
	})
}

// Events that the previous process forwarded cause no write, and missed ones are caught up.
func TestPair_EventsAfterRestart(t *testing.T) {
	translateEnv := translate.Env{NodeName: "far", RemoteNamespace: "shop-1f2e"}
	prepare := func(l *testEnv) {
		for name, n := range map[string]int32{"same": 1, "further": 4, "new": 1} {
			e := remoteWarning("web."+name, name, n)
			e.LastTimestamp = metav1.NewTime(e.LastTimestamp.Add(-time.Minute))
			e.FirstTimestamp = e.LastTimestamp
			l.emit(e)
			if name == "new" {
				continue
			}
			forwarded := translate.Event(e, localPod(), translateEnv)
			forwarded.Count = 1
			if err := l.home.Tracker().Add(forwarded); err != nil {
				l.Fatal(err)
			}
		}
	}
	withTwin(t, prepare, func(l *testEnv) {
		if diff := cmp.Diff(map[string]int{"create": 1, "patch": 1}, l.eventWrites()); diff != "" {
			l.Errorf("writes after the start (-want +got):\n%s", diff)
		}
		if got := strings.Join(l.forwardedEvents(), ", "); !strings.Contains(got, "x4 further") || !strings.Contains(got, "x1 new") {
			l.Errorf("Events: %s", got)
		}
	})
}

// A pod that keeps failing with new messages does not fill home's API server.
func TestPair_EventsAreBounded(t *testing.T) {
	withTwin(t, nil, func(l *testEnv) {
		for i := range 3 * eventBurst {
			l.emit(remoteWarning(fmt.Sprintf("web.%d", i), fmt.Sprintf("failure %d", i), 1))
		}
		l.advance(5 * time.Minute)
		if n := l.eventWrites()["create"]; n != eventBurst {
			l.Errorf("%d new Events of a pod in five minutes, want %d", n, eventBurst)
		}
		for i := range 20 {
			l.emit(remoteWarning(fmt.Sprintf("web.1%d", i), fmt.Sprintf("another failure %d", i), 1))
		}
		l.advance(time.Minute)
		if n := l.eventWrites()["create"]; n != 1 {
			l.Errorf("%d new Events after five minutes, want 1", n)
		}
		l.remove(l.home, "pods", "shop", "web")
		l.settle()
		if n := len(l.pair.home.events.histories); n != 0 {
			l.Errorf("%d pods are remembered when none is left", n)
		}
	})
}

// Pods start even if Events cannot be watched at the peer or created at home.
func TestPair_EventsBlockNoPod(t *testing.T) {
	prepare := func(l *testEnv) {
		for _, verb := range []string{"list", "watch"} {
			l.peer.PrependReactor(verb, "events", func(clienttesting.Action) (bool, runtime.Object, error) {
				return true, nil, apierrors.NewForbidden(corev1.Resource("events"), "", fmt.Errorf("no"))
			})
		}
	}
	runPair(t, objs(localPod()), nil, prepare, func(l *testEnv) {
		l.expectWrites("start", nil, []string{"create pods shop-1f2e/web"})
	})
	var unavailable atomic.Bool
	unavailable.Store(true)
	slow := func(l *testEnv) {
		l.home.PrependReactor("create", "events", func(clienttesting.Action) (bool, runtime.Object, error) {
			return unavailable.Load(), nil, apierrors.NewServiceUnavailable("away")
		})
	}
	withTwin(t, slow, func(l *testEnv) {
		l.emit(remoteWarning("web.1", "failed", 1))
		l.advance(time.Minute)
		unavailable.Store(false)
		l.advance(time.Minute)
		if diff := cmp.Diff([]string{"BackOff x1 failed"}, l.forwardedEvents()); diff != "" {
			l.Errorf("Events when home is back (-want +got):\n%s", diff)
		}
	})
}

func TestPair_UnknownValueOfEventsAnnotation(t *testing.T) {
	pod := localPod(func(pod *corev1.Pod) { pod.Annotations = map[string]string{v1alpha1.KeyEvents: "true"} })
	runPair(t, objs(pod), nil, nil, func(l *testEnv) { l.expectEvent("UnsupportedValue", v1alpha1.KeyEvents, `"true"`) })
}
