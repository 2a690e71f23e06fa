package reflector

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// untilIdle is long enough for an unused watch to stop.
const untilIdle = core.WatchIdleTimeout + 2*core.WatchCheckInterval

// peerWatches counts the watches at the peer of a testEnv.
type peerWatches struct {
	silent atomic.Bool // new watches deliver nothing

	mu      sync.Mutex
	open    map[string]int // by resource
	started int
}

type countedWatch struct {
	watch.Interface
	onStop func()
}

func (w countedWatch) Stop() {
	w.Interface.Stop()
	w.onStop()
}

func (w *peerWatches) install(env *testEnv) {
	w.open = map[string]int{}
	next := env.peer.WatchReactionChain[0]
	env.peer.PrependWatchReactor("*", func(a clienttesting.Action) (handled bool, inner watch.Interface, err error) {
		if w.silent.Load() {
			inner = watch.NewFake()
		} else if _, inner, err = next.React(a); err != nil {
			return true, nil, err
		}

		resource := a.GetResource().Resource
		w.mu.Lock()
		defer w.mu.Unlock()

		w.open[resource]++
		w.started++
		return true, countedWatch{inner, sync.OnceFunc(func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.open[resource]--
			if w.open[resource] == 0 {
				delete(w.open, resource)
			}
		})}, nil
	})
}

// expect fails the test unless exactly one watch of each of the resources is open.
func (w *peerWatches) expect(env *testEnv, when string, resources ...string) {
	env.Helper()
	want := map[string]int{}
	for _, resource := range resources {
		want[resource]++
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !maps.Equal(want, w.open) {
		env.Errorf("%s: watches at the peer (-want +got):\n%s", when, cmp.Diff(want, w.open))
	}
}

func leftoverSecret() *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "old", Namespace: "shop-1f2e",
		Labels: map[string]string{v1alpha1.LabelOrigin: "consumer-1"}}}
}

func TestPeerWatches_FollowTheObjects(t *testing.T) {
	var watches peerWatches
	local, atHome, enableTokens := podWithToken()
	runPair(t, nil, nil, func(env *testEnv) {
		watches.install(env)
		enableTokens(env)
	}, func(env *testEnv) {
		watches.expect(env, "an empty namespace")
		env.add(webService())
		watches.expect(env, "a Service", "services")
		env.add(atHome[1])
		env.add(local)
		watches.expect(env, "a Service and a pod", "services", "pods", "events", "secrets")
		env.advance(2 * core.RelistInterval)
		watches.expect(env, "two hours later", "services", "pods", "events", "secrets")
		env.remove(env.home, "pods", "shop", local.Name)
		env.advance(untilIdle + time.Minute)
		watches.expect(env, "the pod is gone", "services")
		env.remove(env.home, "services", "shop", "web")
		env.advance(untilIdle)
		watches.expect(env, "the Service is gone")
		env.add(local)
		watches.expect(env, "a pod again", "pods", "events", "secrets")
		env.twin()
	})
}

func TestPeerWatches_EmptyNamespacesCostOneListPerKind(t *testing.T) {
	const (
		namespaces = 100
		kinds      = 9
	)
	var watches peerWatches
	prepare := func(env *testEnv) {
		watches.install(env)
		env.setState(func(s *State) {
			s.Namespaces = map[string]string{}
			for i := range namespaces {
				s.Namespaces[fmt.Sprintf("shop-%d", i)] = fmt.Sprintf("shop-%d-1f2e", i)
			}
		})
	}

	runPair(t, nil, nil, prepare, func(env *testEnv) {
		env.advance(core.RelistInterval / 2)
		watches.expect(env, "empty namespaces")
		if got := len(env.peer.Actions()); got != namespaces*kinds {
			t.Errorf("%d requests, want %d", got, namespaces*kinds)
		}
		if got := len(env.pair.core.SyncedNamespaces()); got != namespaces {
			t.Errorf("%d namespaces have synced, want %d", got, namespaces)
		}
	})
}

func TestPeerWatches_OutlastThePauseOfACronJob(t *testing.T) {
	var watches peerWatches
	runPair(t, nil, nil, watches.install, func(env *testEnv) {
		for range 5 {
			env.add(LocalPod())
			env.remove(env.home, "pods", "shop", "web")
			env.advance(core.WatchIdleTimeout - time.Minute)
		}
		if watches.started != 2 {
			t.Errorf("%d watches were started, want those of pods and Events", watches.started)
		}
	})
}

func TestPeerWatches_StayForAPodWithoutATwin(t *testing.T) {
	var watches peerWatches
	finished := LocalPod(func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodSucceeded })
	runPair(t, objs(finished), nil, watches.install, func(env *testEnv) {
		env.advance(untilIdle)
		watches.expect(env, "a finished pod", "pods", "events")
	})
}

func TestPeerWatches_LeftoversAreDeleted(t *testing.T) {
	for name, row := range map[string]struct {
		atStart []runtime.Object
		later   func(*testEnv)
	}{
		"at the start": {atStart: objs(leftoverSecret())},
		"after an outage": {later: func(env *testEnv) {
			env.setState(func(s *State) { s.Lost = true })
			env.setState(func(s *State) { s.Lost = false })
			env.settle()
		}},
		"without an outage": {later: func(env *testEnv) { env.advance(core.RelistInterval + core.WatchCheckInterval) }},
	} {
		t.Run(name, func(t *testing.T) {
			var watches peerWatches
			runPair(t, nil, row.atStart, watches.install, func(env *testEnv) {
				if row.later != nil {
					if err := env.peer.Tracker().Add(leftoverSecret()); err != nil {
						t.Fatal(err)
					}
					row.later(env)
				}
				env.expectPeerWrites("a leftover", "delete secrets shop-1f2e/old")
				env.advance(untilIdle)
				watches.expect(env, "it is gone")
			})
		})
	}
}

// The response to a create is lost, and the watch is broken. The empty cache must not stop the watch.
func TestPeerWatches_StayForAnObjectThatTheyMissed(t *testing.T) {
	var watches peerWatches
	prepare := func(env *testEnv) {
		watches.install(env)
		watches.silent.Store(true)
		env.peer.PrependReactor("create", "services", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, errors.New("connection reset")
		})
	}

	runPair(t, objs(webService()), nil, prepare, func(env *testEnv) {
		env.remove(env.home, "services", "shop", "web")
		late := &corev1.Service{ObjectMeta: leftoverSecret().ObjectMeta}
		if err := env.peer.Tracker().Add(late); err != nil {
			t.Fatal(err)
		}
		env.advance(2 * untilIdle)
		watches.expect(env, "the peer has a Service", "services")
	})
}

func TestPeerWatches_FailedListIsNotEmpty(t *testing.T) {
	for name, row := range map[string]struct {
		resource string
		err      error
		synced   bool
	}{
		"a required kind is forbidden":  {"secrets", apierrors.NewForbidden(corev1.Resource("secrets"), "", errors.New("no")), false},
		"an optional kind is forbidden": {"ingresses", apierrors.NewForbidden(corev1.Resource("ingresses"), "", errors.New("no")), true},
		"an optional kind fails":        {"ingresses", apierrors.NewServiceUnavailable("later"), false},
	} {
		t.Run(name, func(t *testing.T) {
			var watches peerWatches
			var fixed atomic.Bool
			prepare := func(env *testEnv) {
				watches.install(env)
				env.peer.PrependReactor("list", row.resource, func(clienttesting.Action) (bool, runtime.Object, error) {
					return !fixed.Load(), nil, row.err
				})
			}

			runPair(t, nil, nil, prepare, func(env *testEnv) {
				env.advance(10 * time.Second)
				synced := env.pair.core.Namespace("shop").HasSynced()
				counted := env.pair.Inventory() != nil
				if synced != row.synced || counted != row.synced {
					t.Errorf("synced %t, has an inventory %t, want %t", synced, counted, row.synced)
				}

				fixed.Store(true)
				env.advance(10 * time.Second)
				if !env.pair.core.Namespace("shop").HasSynced() {
					t.Error("the namespace has not synced although lists succeed")
				}
				watches.expect(env, "an empty namespace")
			})
		})
	}
}

// A running pod appears while pods are not watched. It fails only when a watch has shown that it has no twin.
func TestPeerWatches_RunningPodWaitsForTheTwins(t *testing.T) {
	runPair(t, nil, nil, nil, func(env *testEnv) {
		var failing atomic.Bool
		failing.Store(true)
		env.peer.PrependReactor("list", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return failing.Load(), nil, apierrors.NewServiceUnavailable("later")
		})
		env.add(LocalPod(RestartNever, Running))
		env.advance(time.Minute)
		env.expectWrites("the twins are not known", nil, nil)
		failing.Store(false)
		env.advance(10 * time.Second)
		if phase := env.localPod().Status.Phase; phase != corev1.PodFailed {
			t.Errorf("phase %s after a list without its twin, want Failed", phase)
		}
	})
}

// The watch never reports a twin that is created and deleted before its first list.
func TestPeerWatches_TwinDeletedBeforeTheFirstListIsRecreated(t *testing.T) {
	var failing atomic.Bool
	prepare := func(env *testEnv) {
		env.peer.PrependReactor("list", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return failing.Load(), nil, apierrors.NewServiceUnavailable("later")
		})
	}

	runPair(t, nil, nil, prepare, func(env *testEnv) {
		failing.Store(true)
		env.add(LocalPod())
		env.advance(time.Minute)
		env.remove(env.peer, "pods", "shop-1f2e", "web")
		failing.Store(false)
		env.advance(10 * time.Second)
		if got := len(env.twins()); got != 1 {
			env.Errorf("%d twins after the watch has synced, want 1", got)
		}
	})
}
