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
	"github.com/spillway-dev/spillway/reflector/internal/events"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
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
func (env *testEnv) emit(e *corev1.Event) {
	env.Helper()
	if err := env.peer.Tracker().Add(e); err != nil {
		env.update(env.peer, "events", e)
	}
}

// forwardedEvents lists the Events at home as "reason xcount message".
func (env *testEnv) forwardedEvents() []string {
	env.Helper()
	list, err := env.home.CoreV1().Events("shop").List(env.Context(), metav1.ListOptions{})
	if err != nil {
		env.Fatal(err)
	}

	var out []string
	for _, e := range list.Items {
		if e.InvolvedObject.UID != "local-1" || e.InvolvedObject.Namespace != "shop" || e.InvolvedObject.Name != "web" {
			env.Errorf("Event %s is about %+v", e.Name, e.InvolvedObject)
		}
		out = append(out, fmt.Sprintf("%s x%d %s", e.Reason, e.Count, e.Message))
	}
	return out
}

// eventWrites counts, by verb, the writes to Events at home since the last call of writes.
func (env *testEnv) eventWrites() map[string]int {
	out := map[string]int{}
	for _, w := range env.writes(env.home) {
		if verb, what, _ := strings.Cut(w, " "); strings.HasPrefix(what, "events ") {
			out[verb]++
		}
	}
	return out
}

// withTwin runs test with a pod that runs at the peer.
func withTwin(t *testing.T, prepare func(*testEnv), test func(*testEnv)) {
	twin := TwinOf(LocalPod(), Running)
	twin.UID = "twin-1"
	runPair(t, objs(LocalPod(Running)), objs(twin), prepare, test)
}

// A Warning about a twin is forwarded to the local pod with the local namespace in its message. Equal messages share
// one Event, which is patched at most every 30 seconds.
func TestPair_Events(t *testing.T) {
	withTwin(t, nil, func(env *testEnv) {
		env.emit(remoteWarning("web.1", "pod web_shop-1f2e(twin-1) failed", 1))
		env.settle()
		if diff := cmp.Diff([]string{"BackOff x1 pod web_shop(twin-1) failed"}, env.forwardedEvents()); diff != "" {
			env.Errorf("Events (-want +got):\n%s", diff)
		}

		for n := range int32(20) {
			env.emit(remoteWarning("web.1", "pod web_shop-1f2e(twin-1) failed", n+2))
			env.advance(time.Second)
		}

		env.emit(remoteWarning("web.2", "pod web_shop-1f2e(twin-1) failed", 1)) // a restarted kubelet starts a new Event
		env.advance(time.Minute)
		if diff := cmp.Diff([]string{"BackOff x21 pod web_shop(twin-1) failed"}, env.forwardedEvents()); diff != "" {
			env.Errorf("later Events (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff(map[string]int{"create": 1, "patch": 2}, env.eventWrites()); diff != "" {
			env.Errorf("writes in 80 seconds (-want +got):\n%s", diff)
		}

		env.advance(time.Hour)
		if diff := cmp.Diff(map[string]int{}, env.eventWrites()); diff != "" {
			env.Errorf("writes in an hour without changes (-want +got):\n%s", diff)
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

	withTwin(t, nil, func(env *testEnv) {
		for _, e := range []*corev1.Event{earlier, foreign, normal} {
			env.emit(e)
		}
		env.advance(time.Minute)
		env.expectWrites("unrelated Events", nil, nil)
		if n, _ := env.pair.home.events.Len(); n != 0 {
			env.Errorf("%d Events are still pending", n)
		}
	})
}

// A pod that opts in gets Normal Events too, including earlier ones.
func TestPair_NormalEvents(t *testing.T) {
	pulled := remoteWarning("web.1", "pulled image web:1", 1)
	pulled.Type = corev1.EventTypeNormal
	pulled.Reason = "Pulled"
	withTwin(t, func(env *testEnv) { env.emit(pulled) }, func(env *testEnv) {
		env.advance(events.TwinWaitTimeout)
		if got := env.forwardedEvents(); len(got) > 0 {
			env.Errorf("forwarded without opt-in: %v", got)
		}

		env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.Annotations = map[string]string{v1alpha1.KeyEvents: "all"}
		}}))
		env.settle()
		if diff := cmp.Diff([]string{"Pulled x1 pulled image web:1"}, env.forwardedEvents()); diff != "" {
			env.Errorf("Events (-want +got):\n%s", diff)
		}
	})
}

// The Event watch may be ahead of the pod watch.
func TestPair_EventAheadOfTwin(t *testing.T) {
	early := remoteWarning("web.1", "no node", 1)
	early.InvolvedObject.UID = "made-1" // the UID that runPair gives the first created object
	prepare := func(env *testEnv) { env.emit(early) }
	runPair(t, objs(LocalPod()), nil, prepare, func(env *testEnv) {
		env.advance(3 * time.Second)
		if diff := cmp.Diff([]string{"BackOff x1 no node"}, env.forwardedEvents()); diff != "" {
			env.Errorf("Events (-want +got):\n%s", diff)
		}
	})
}

// Events that the previous process forwarded cause no write, and missed ones are caught up.
func TestPair_EventsAfterRestart(t *testing.T) {
	translateEnv := translate.Env{NodeName: "far", RemoteNamespace: "shop-1f2e"}
	prepare := func(env *testEnv) {
		for name, n := range map[string]int32{"same": 1, "further": 4, "new": 1} {
			e := remoteWarning("web."+name, name, n)
			e.LastTimestamp = metav1.NewTime(e.LastTimestamp.Add(-time.Minute))
			e.FirstTimestamp = e.LastTimestamp
			env.emit(e)
			if name == "new" {
				continue
			}

			forwarded := translate.Event(e, LocalPod(), translateEnv)
			forwarded.Count = 1
			if err := env.home.Tracker().Add(forwarded); err != nil {
				env.Fatal(err)
			}
		}
	}

	withTwin(t, prepare, func(env *testEnv) {
		if diff := cmp.Diff(map[string]int{"create": 1, "patch": 1}, env.eventWrites()); diff != "" {
			env.Errorf("writes after the start (-want +got):\n%s", diff)
		}
		if got := strings.Join(env.forwardedEvents(), ", "); !strings.Contains(got, "x4 further") || !strings.Contains(got, "x1 new") {
			env.Errorf("Events: %s", got)
		}
	})
}

// A pod that keeps failing with new messages does not fill home's API server.
func TestPair_EventsAreBounded(t *testing.T) {
	withTwin(t, nil, func(env *testEnv) {
		for i := range 3 * events.EventBurst {
			env.emit(remoteWarning(fmt.Sprintf("web.%d", i), fmt.Sprintf("failure %d", i), 1))
		}

		env.advance(5 * time.Minute)
		if n := env.eventWrites()["create"]; n != events.EventBurst {
			env.Errorf("%d new Events of a pod in five minutes, want %d", n, events.EventBurst)
		}

		for i := range 20 {
			env.emit(remoteWarning(fmt.Sprintf("web.1%d", i), fmt.Sprintf("another failure %d", i), 1))
		}

		env.advance(time.Minute)
		if n := env.eventWrites()["create"]; n != 1 {
			env.Errorf("%d new Events after five minutes, want 1", n)
		}

		env.remove(env.home, "pods", "shop", "web")
		env.settle()
		if _, n := env.pair.home.events.Len(); n != 0 {
			env.Errorf("%d pods are remembered when none is left", n)
		}
	})
}

// Pods start even if Events cannot be watched at the peer or created at home.
func TestPair_EventsBlockNoPod(t *testing.T) {
	prepare := func(env *testEnv) {
		for _, verb := range []string{"list", "watch"} {
			env.peer.PrependReactor(verb, "events", func(clienttesting.Action) (bool, runtime.Object, error) {
				return true, nil, apierrors.NewForbidden(corev1.Resource("events"), "", fmt.Errorf("no"))
			})
		}
	}

	runPair(t, objs(LocalPod()), nil, prepare, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create pods shop-1f2e/web"})
	})
	var unavailable atomic.Bool
	unavailable.Store(true)

	slow := func(env *testEnv) {
		env.home.PrependReactor("create", "events", func(clienttesting.Action) (bool, runtime.Object, error) {
			return unavailable.Load(), nil, apierrors.NewServiceUnavailable("away")
		})
	}

	withTwin(t, slow, func(env *testEnv) {
		env.emit(remoteWarning("web.1", "failed", 1))
		env.advance(time.Minute)
		unavailable.Store(false)
		env.advance(time.Minute)
		if diff := cmp.Diff([]string{"BackOff x1 failed"}, env.forwardedEvents()); diff != "" {
			env.Errorf("Events when home is back (-want +got):\n%s", diff)
		}
	})
}

func TestPair_UnknownValueOfEventsAnnotation(t *testing.T) {
	pod := LocalPod(func(pod *corev1.Pod) { pod.Annotations = map[string]string{v1alpha1.KeyEvents: "true"} })
	runPair(t, objs(pod), nil, nil, func(env *testEnv) { env.expectEvent("UnsupportedValue", v1alpha1.KeyEvents, `"true"`) })
}
