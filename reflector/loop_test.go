package reflector

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// testEnv is a Home with one Pair between two fake API servers, in a synctest bubble. The servers ignore watch
// selectors, grace periods and preconditions.
type testEnv struct {
	*testing.T
	home, peer  *fake.Clientset
	events      *record.FakeRecorder
	pair        *Pair
	state       State // the last state that was passed to the pair
	rules       testRules
	actionsSeen map[*fake.Clientset]int // how many actions writes has returned
}

// setState changes the state of the peer.
func (l *testEnv) setState(change func(*State)) {
	change(&l.state)
	l.pair.Set(l.state)
}

// runPair calls prepare, starts the Home and the Pair, lets them settle, and runs test.
func runPair(t *testing.T, atHome, atPeer []runtime.Object, prepare func(*testEnv), test func(*testEnv)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		allowed := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{"leave": "yes"}}}
		l := &testEnv{
			T: t, home: informertest.NewClientset(append(atHome, allowed)...), peer: informertest.NewClientset(atPeer...),
			events: record.NewFakeRecorder(100), actionsSeen: map[*fake.Clientset]int{},
		}
		created := 0
		l.peer.PrependReactor("create", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
			created++
			o := a.(clienttesting.CreateAction).GetObject().(metav1.Object)
			o.SetUID(types.UID(fmt.Sprintf("made-%d", created)))
			return false, nil, nil
		})
		home := NewHome(HomeConfig{
			Client: l.home, Origin: "consumer-1", VolumeNamespace: "spillway-system", Events: l.events, Log: zaptest.NewLogger(t),
			Rules: &l.rules,
		})
		l.pair = home.Attach(PairConfig{Node: "far", Peer: "west", Remote: l.peer})
		l.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e"} })
		if prepare != nil {
			prepare(l)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { home.Run(ctx) })
		running.Go(func() { l.pair.Run(ctx) })
		defer running.Wait()
		defer cancel()
		l.settle()
		test(l)
	})
}

// settle advances the clock by one second.
func (l *testEnv) settle() { l.advance(time.Second) }

// advance advances the clock and waits until all goroutines are blocked.
func (l *testEnv) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// writes returns the writes to a server since the last call, as "verb resource namespace/name".
func (l *testEnv) writes(server *fake.Clientset) []string {
	all := server.Actions()
	var out []string
	for _, a := range all[l.actionsSeen[server]:] {
		switch a.GetVerb() {
		case "get", "list", "watch":
			continue
		}
		name := ""
		switch a := a.(type) {
		case clienttesting.CreateAction:
			name = a.GetObject().(metav1.Object).GetName()
		case clienttesting.PatchAction:
			name = a.GetName()
		case clienttesting.DeleteAction:
			name = a.GetName()
		}
		resource := a.GetResource().Resource
		if a.GetSubresource() != "" {
			resource += "/" + a.GetSubresource()
		}
		out = append(out, fmt.Sprintf("%s %s %s/%s", a.GetVerb(), resource, a.GetNamespace(), name))
	}
	l.actionsSeen[server] = len(all)
	return out
}

// expectWrites fails the test unless exactly these writes happened since the last call.
func (l *testEnv) expectWrites(what string, home, peer []string) {
	l.Helper()
	if diff := cmp.Diff(home, l.writes(l.home)); diff != "" {
		l.Errorf("%s: writes at home (-want +got):\n%s", what, diff)
	}
	if diff := cmp.Diff(peer, l.writes(l.peer)); diff != "" {
		l.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

// update changes an object without recording an action, as another client would.
func (l *testEnv) update(server *fake.Clientset, resource string, o metav1.Object) {
	l.Helper()
	gvr := corev1.SchemeGroupVersion.WithResource(resource)
	o.SetResourceVersion(o.GetResourceVersion() + "1")
	if err := server.Tracker().Update(gvr, o.(runtime.Object), o.GetNamespace()); err != nil {
		l.Fatal(err)
	}
}

func (l *testEnv) remove(server *fake.Clientset, resource, namespace, name string) {
	l.Helper()
	if err := server.Tracker().Delete(corev1.SchemeGroupVersion.WithResource(resource), namespace, name); err != nil {
		l.Fatal(err)
	}
}

func (l *testEnv) localPod() *corev1.Pod {
	l.Helper()
	pod, err := l.home.CoreV1().Pods("shop").Get(l.Context(), "web", metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	return pod
}

func (l *testEnv) twin() *corev1.Pod {
	l.Helper()
	pod, err := l.peer.CoreV1().Pods("shop-1f2e").Get(l.Context(), "web", metav1.GetOptions{})
	if err != nil {
		l.Fatal(err)
	}
	return pod
}

func objs(list ...runtime.Object) []runtime.Object { return list }

// A pod costs a create and a delete at the peer, and a status patch and a delete at home.
func TestPair_PodLifecycle(t *testing.T) {
	runPair(t, objs(localPod()), nil, nil, func(l *testEnv) {
		l.expectWrites("start", nil, []string{"create pods shop-1f2e/web"})
		l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){running}))
		l.settle()
		l.expectWrites("the twin runs", []string{"patch pods/status shop/web"}, nil)
		if phase := l.localPod().Status.Phase; phase != corev1.PodRunning {
			l.Errorf("the local pod is %s, want Running", phase)
		}
		deadline := metav1.NewTime(time.Now().Add(30 * time.Second))
		grace := int64(30)
		l.update(l.home, "pods", modify(l.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = &deadline, &grace
		}}))
		l.settle()
		l.expectWrites("the pod is deleted", []string{"delete pods shop/web"}, []string{"delete pods shop-1f2e/web"})
		l.advance(time.Hour)
		l.expectWrites("an hour later", nil, nil)
	})
}

// Statuses that follow each other within milliseconds are written once.
func TestPair_StatusesAreMerged(t *testing.T) {
	runPair(t, objs(localPod()), nil, nil, func(l *testEnv) {
		l.writes(l.peer)
		for i := range 4 {
			l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){func(pod *corev1.Pod) {
				pod.Status.PodIP = fmt.Sprintf("10.101.0.%d", i)
			}}))
			l.advance(10 * time.Millisecond)
		}
		l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){running}))
		l.settle()
		l.expectWrites("five statuses", []string{"patch pods/status shop/web"}, nil)
	})
}

func TestPair_RestartWritesNothing(t *testing.T) {
	local := localPod(running)
	runPair(t, objs(local), objs(twinOf(localPod(), running)), nil, func(l *testEnv) {
		l.advance(time.Hour)
		l.expectWrites("an hour after the start", nil, nil)
	})
}

// Nothing is created, deleted or failed while one list request fails.
func TestPair_WaitsForCacheSync(t *testing.T) {
	for name, row := range map[string]struct {
		server   func(*testEnv) *fake.Clientset
		resource string
	}{
		"pods at home":           {func(l *testEnv) *fake.Clientset { return l.home }, "pods"},
		"ConfigMaps at home":     {func(l *testEnv) *fake.Clientset { return l.home }, "configmaps"},
		"namespaces at home":     {func(l *testEnv) *fake.Clientset { return l.home }, "namespaces"},
		"twins at the peer":      {func(l *testEnv) *fake.Clientset { return l.peer }, "pods"},
		"ConfigMaps at the peer": {func(l *testEnv) *fake.Clientset { return l.peer }, "configmaps"},
	} {
		t.Run(name, func(t *testing.T) {
			unavailable := true
			// One pod ran and has lost its twin, one is new, and one twin has lost its pod.
			ran := localPod(running, restartNever)
			fresh := localPod(func(pod *corev1.Pod) { pod.Name, pod.UID = "fresh", "local-2" })
			orphan := twinOf(localPod(func(pod *corev1.Pod) { pod.Name, pod.UID = "orphan", "local-3" }), running)
			var mu sync.Mutex
			prepare := func(l *testEnv) {
				row.server(l).PrependReactor("list", row.resource, func(clienttesting.Action) (bool, runtime.Object, error) {
					mu.Lock()
					defer mu.Unlock()
					return unavailable, nil, apierrors.NewServiceUnavailable("away")
				})
			}
			runPair(t, objs(ran, fresh), objs(orphan), prepare, func(l *testEnv) {
				l.advance(time.Minute)
				l.expectWrites("while "+name+" are not synced", nil, nil)
				mu.Lock()
				unavailable = false
				mu.Unlock()
				l.advance(time.Minute)
				home, peer := l.writes(l.home), strings.Join(l.writes(l.peer), ", ")
				if diff := cmp.Diff([]string{"patch pods/status shop/web"}, home); diff != "" {
					l.Errorf("afterwards, at home (-want +got):\n%s", diff)
				}
				if !strings.Contains(peer, "create pods shop-1f2e/fresh") || !strings.Contains(peer, "delete pods shop-1f2e/orphan") {
					l.Errorf("afterwards, at the peer: %s", peer)
				}
			})
		})
	}
}

// A cache miss for the local pod is not enough to delete its twin.
func TestPair_OrphanIsConfirmedByLiveRead(t *testing.T) {
	exists := true
	prepare := func(l *testEnv) {
		l.home.PrependReactor("get", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return exists, localPod(running), nil
		})
	}
	runPair(t, nil, objs(twinOf(localPod(), running)), prepare, func(l *testEnv) {
		l.advance(time.Minute)
		l.expectWrites("home says that the pod is there", nil, nil)
		exists = false
		l.update(l.peer, "pods", l.twin())
		l.settle()
		l.expectWrites("home says that it is gone", nil, []string{"delete pods shop-1f2e/web"})
	})
}

// A cache miss for the twin is not enough to fail a pod.
func TestPair_MissingTwinIsConfirmedByLiveRead(t *testing.T) {
	local := localPod(running, restartNever)
	exists := true
	prepare := func(l *testEnv) {
		l.peer.PrependReactor("get", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return exists, twinOf(localPod(restartNever), running), nil
		})
	}
	runPair(t, objs(local), nil, prepare, func(l *testEnv) {
		l.advance(time.Minute)
		l.expectWrites("the peer says that the twin is there", nil, nil)
		exists = false
		l.update(l.home, "pods", l.localPod())
		l.settle()
		l.expectWrites("the peer says that it is gone", []string{"patch pods/status shop/web"}, nil)
		if phase := l.localPod().Status.Phase; phase != corev1.PodFailed {
			l.Errorf("the local pod is %s, want Failed", phase)
		}
	})
}

// A twin that the provider deletes is recreated.
func TestPair_TwinDeletedByProvider(t *testing.T) {
	runPair(t, objs(localPod(running)), objs(twinOf(localPod(), running)), nil, func(l *testEnv) {
		l.remove(l.peer, "pods", "shop-1f2e", "web")
		l.settle()
		l.expectWrites("its twin is gone", []string{"patch pods/status shop/web"}, []string{"create pods shop-1f2e/web"}) // no longer Ready
	})
}

// The peer creates the twin, but its response does not arrive.
func TestPair_CreateResponseLost(t *testing.T) {
	prepare := func(l *testEnv) {
		l.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			twin := a.(clienttesting.CreateAction).GetObject().(*corev1.Pod)
			if err := l.peer.Tracker().Add(twin); err != nil {
				return true, nil, apierrors.NewAlreadyExists(corev1.Resource("pods"), twin.Name)
			}
			return true, nil, apierrors.NewTimeoutError("the response is lost", 1)
		})
	}
	runPair(t, objs(localPod()), nil, prepare, func(l *testEnv) {
		l.advance(time.Minute)
		for _, write := range l.writes(l.peer) {
			if write != "create pods shop-1f2e/web" {
				l.Errorf("unexpected write %s", write)
			}
		}
		l.expectWrites("an existing twin is adopted", nil, nil)
	})
}

// The rejection is reported once, and the pod starts when the provider accepts it.
func TestPair_RefusedByProvider(t *testing.T) {
	full := true
	prepare := func(l *testEnv) {
		l.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return full, nil, apierrors.NewForbidden(corev1.Resource("pods"), "web", fmt.Errorf("exceeded quota: spillway"))
		})
	}
	runPair(t, objs(localPod()), nil, prepare, func(l *testEnv) {
		l.advance(5 * time.Minute)
		if diff := cmp.Diff([]string{"patch pods/status shop/web"}, l.writes(l.home)); diff != "" {
			l.Errorf("writes at home (-want +got):\n%s", diff)
		}
		c := l.localPod().Status.Conditions
		if len(c) != 1 || c[0].Reason != reasonRefused || !strings.Contains(c[0].Message, "exceeded quota: spillway") {
			l.Errorf("conditions: %v", c)
		}
		full = false
		l.writes(l.peer)
		l.advance(rejectedRetryInterval + time.Second)
		l.expectWrites("quota is available", []string{"patch pods/status shop/web"}, []string{"create pods shop-1f2e/web"})
	})
}

// A foreign pod of the same name is not modified.
func TestPair_ForeignPod(t *testing.T) {
	foreign := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop-1f2e", UID: "foreign"}}
	runPair(t, objs(localPod()), objs(foreign), nil, func(l *testEnv) {
		for _, write := range l.writes(l.peer) {
			if write != "create pods shop-1f2e/web" { // refused: AlreadyExists
				l.Errorf("unexpected write %s", write)
			}
		}
		l.expectWrites("the error is reported", []string{"patch pods/status shop/web"}, nil)
		if c := l.localPod().Status.Conditions; len(c) != 1 || c[0].Reason != reasonNameTaken {
			l.Errorf("conditions: %v", c)
		}
		select {
		case event := <-l.events.Events:
			if !strings.Contains(event, reasonNameTaken) {
				l.Errorf("event %q", event)
			}
		default:
			l.Error("no Event")
		}
	})
}

// Writes wait while the peer is lost, and happen when it is back.
func TestPair_LostPeer(t *testing.T) {
	runPair(t, objs(localPod(running, restartNever)), objs(twinOf(localPod(restartNever), running)), nil, func(l *testEnv) {
		l.setState(func(s *State) { s.Lost, s.Since = true, time.Now() })
		l.advance(time.Hour)
		l.expectWrites("the pod is held", []string{"patch pods shop/web"}, nil)
		if has := l.localPod().Spec.Tolerations; has[0].TolerationSeconds != nil || *has[1].TolerationSeconds != translate.HeldSeconds {
			l.Errorf("the pod tolerates %v, want the outage indefinitely and then for %d s", has, translate.HeldSeconds)
		}
		now, grace := metav1.NewTime(time.Now()), int64(30)
		l.update(l.home, "pods", modify(l.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = &now, &grace
		}}))
		l.advance(10 * time.Minute)
		l.expectWrites("the pod is deleted meanwhile", nil, nil)
		l.setState(func(s *State) { s.Lost, s.Since = false, time.Time{} })
		l.settle()
		l.expectWrites("the peer is back", []string{"delete pods shop/web"}, []string{"delete pods shop-1f2e/web"})
	})
}

// The client that removed a pod disconnected after the first of the API server's two writes.
func TestPair_InterruptedPodRemoval(t *testing.T) {
	halfDeleted := func(pod *corev1.Pod) {
		// the start time of a synctest bubble
		begin, grace := metav1.NewTime(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)), int64(0)
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = &begin, &grace
	}
	runPair(t, objs(localPod(running, halfDeleted)), nil, nil, func(l *testEnv) {
		l.expectWrites("the removal may be in progress", nil, nil)
		l.advance(10 * time.Second)
		l.expectWrites("the removal has timed out", []string{"delete pods shop/web"}, nil)
	})
}

// A ConfigMap is created before the pod that uses it, is kept up to date, and is deleted after the pod.
func TestPair_ReferencesComeFirst(t *testing.T) {
	settings := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "settings", Namespace: "shop", UID: "cm-1"}, Data: map[string]string{"colour": "blue"},
	}
	user := localPod(func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{Name: "settings", VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{
			LocalObjectReference: corev1.LocalObjectReference{Name: "settings"},
		}}}}
	})
	runPair(t, objs(user, settings), nil, nil, func(l *testEnv) {
		l.expectWrites("start", nil, []string{"create configmaps shop-1f2e/settings", "create pods shop-1f2e/web"})
		green := settings.DeepCopy()
		green.Data["colour"] = "green"
		l.update(l.home, "configmaps", green)
		l.settle()
		l.expectWrites("it changes", nil, []string{"update configmaps shop-1f2e/settings"})
		l.remove(l.home, "pods", "shop", "web")
		l.settle()
		got := l.writes(l.peer)
		if len(got) != 2 || !strings.Contains(strings.Join(got, ","), "delete configmaps shop-1f2e/settings") {
			l.Errorf("its only user is gone: %v", got)
		}
	})
}

// Nothing leaves a namespace that does not allow it.
func TestPair_NamespaceMustAllow(t *testing.T) {
	closed := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}}
	pod := localPod(func(pod *corev1.Pod) { pod.Namespace = "closed" })
	prepare := func(l *testEnv) {
		l.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e", "closed": "closed-1f2e"} })
	}
	runPair(t, objs(closed, pod), nil, prepare, func(l *testEnv) {
		l.advance(time.Minute)
		l.expectWrites("the error is reported", []string{"patch pods/status closed/web"}, nil)
		open := closed.DeepCopy()
		open.Labels = map[string]string{"leave": "yes"}
		l.update(l.home, "namespaces", open)
		l.settle()
		l.expectWrites("the namespace allows it", []string{"patch pods/status closed/web"}, []string{"create pods closed-1f2e/web"})
	})
}
