package reflector

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// A pod costs a create and a delete at the peer, and a status patch and a delete at home.
func TestPair_PodLifecycle(t *testing.T) {
	runPair(t, objs(LocalPod()), nil, nil, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create pods shop-1f2e/web"})
		env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){Running}))
		env.settle()
		env.expectWrites("the twin runs", []string{"patch pods/status shop/web"}, nil)
		if phase := env.localPod().Status.Phase; phase != corev1.PodRunning {
			env.Errorf("the local pod is %s, want Running", phase)
		}

		deadline := metav1.NewTime(time.Now().Add(30 * time.Second))
		grace := int64(30)
		env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.DeletionTimestamp = &deadline
			pod.DeletionGracePeriodSeconds = &grace
		}}))
		env.settle()
		env.expectWrites("the pod is deleted", []string{"delete pods shop/web"}, []string{"delete pods shop-1f2e/web"})
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)
	})
}

// Statuses that follow each other within milliseconds are written once.
func TestPair_StatusesAreMerged(t *testing.T) {
	runPair(t, objs(LocalPod()), nil, nil, func(env *testEnv) {
		env.writes(env.peer)
		for i := range 4 {
			env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){func(pod *corev1.Pod) {
				pod.Status.PodIP = fmt.Sprintf("10.101.0.%d", i)
			}}))
			env.advance(10 * time.Millisecond)
		}

		env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){Running}))
		env.settle()
		env.expectWrites("five statuses", []string{"patch pods/status shop/web"}, nil)
	})
}

func TestPair_RestartWritesNothing(t *testing.T) {
	local := LocalPod(Running)
	runPair(t, objs(local), objs(TwinOf(LocalPod(), Running)), nil, func(env *testEnv) {
		env.advance(time.Hour)
		env.expectWrites("an hour after the start", nil, nil)
	})
}

// Nothing is created, deleted or failed while one list request fails.
func TestPair_WaitsForCacheSync(t *testing.T) {
	for name, row := range map[string]struct {
		server   func(*testEnv) *fake.Clientset
		resource string
	}{
		"pods at home":           {func(env *testEnv) *fake.Clientset { return env.home }, "pods"},
		"ConfigMaps at home":     {func(env *testEnv) *fake.Clientset { return env.home }, "configmaps"},
		"namespaces at home":     {func(env *testEnv) *fake.Clientset { return env.home }, "namespaces"},
		"twins at the peer":      {func(env *testEnv) *fake.Clientset { return env.peer }, "pods"},
		"ConfigMaps at the peer": {func(env *testEnv) *fake.Clientset { return env.peer }, "configmaps"},
	} {
		t.Run(name, func(t *testing.T) {
			unavailable := true
			// One pod ran and has lost its twin, one is new, and one twin has lost its pod.
			ran := LocalPod(Running, RestartNever)
			fresh := LocalPod(func(pod *corev1.Pod) {
				pod.Name = "fresh"
				pod.UID = "local-2"
			})
			orphan := TwinOf(LocalPod(func(pod *corev1.Pod) {
				pod.Name = "orphan"
				pod.UID = "local-3"
			}), Running)
			var mu sync.Mutex
			prepare := func(env *testEnv) {
				row.server(env).PrependReactor("list", row.resource, func(clienttesting.Action) (bool, runtime.Object, error) {
					mu.Lock()
					defer mu.Unlock()
					return unavailable, nil, apierrors.NewServiceUnavailable("away")
				})
			}

			runPair(t, objs(ran, fresh), objs(orphan), prepare, func(env *testEnv) {
				env.advance(time.Minute)
				env.expectWrites("while "+name+" are not synced", nil, nil)
				mu.Lock()
				unavailable = false
				mu.Unlock()

				env.advance(time.Minute)
				home := env.writes(env.home)
				peer := strings.Join(env.writes(env.peer), ", ")
				if diff := cmp.Diff([]string{"patch pods/status shop/web"}, home); diff != "" {
					env.Errorf("afterwards, at home (-want +got):\n%s", diff)
				}
				if !strings.Contains(peer, "create pods shop-1f2e/fresh") || !strings.Contains(peer, "delete pods shop-1f2e/orphan") {
					env.Errorf("afterwards, at the peer: %s", peer)
				}
			})
		})
	}
}

// A cache miss for the local pod is not enough to delete its twin.
func TestPair_OrphanIsConfirmedByLiveRead(t *testing.T) {
	exists := true
	prepare := func(env *testEnv) {
		env.home.PrependReactor("get", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return exists, LocalPod(Running), nil
		})
	}

	runPair(t, nil, objs(TwinOf(LocalPod(), Running)), prepare, func(env *testEnv) {
		env.advance(time.Minute)
		env.expectWrites("home says that the pod is there", nil, nil)
		exists = false
		env.update(env.peer, "pods", env.twin())
		env.settle()
		env.expectWrites("home says that it is gone", nil, []string{"delete pods shop-1f2e/web"})
	})
}

// A cache miss for the twin is not enough to fail a pod.
func TestPair_MissingTwinIsConfirmedByLiveRead(t *testing.T) {
	local := LocalPod(Running, RestartNever)
	exists := true
	prepare := func(env *testEnv) {
		env.peer.PrependReactor("get", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return exists, TwinOf(LocalPod(RestartNever), Running), nil
		})
	}

	runPair(t, objs(local), nil, prepare, func(env *testEnv) {
		env.advance(time.Minute)
		env.expectWrites("the peer says that the twin is there", nil, nil)
		exists = false
		env.update(env.home, "pods", env.localPod())
		env.settle()
		env.expectWrites("the peer says that it is gone", []string{"patch pods/status shop/web"}, nil)
		if phase := env.localPod().Status.Phase; phase != corev1.PodFailed {
			env.Errorf("the local pod is %s, want Failed", phase)
		}
	})
}

// A twin that the provider deletes is recreated.
func TestPair_TwinDeletedByProvider(t *testing.T) {
	runPair(t, objs(LocalPod(Running)), objs(TwinOf(LocalPod(), Running)), nil, func(env *testEnv) {
		env.remove(env.peer, "pods", "shop-1f2e", "web")
		env.settle()
		// no longer Ready
		env.expectWrites("its twin is gone", []string{"patch pods/status shop/web"}, []string{"create pods shop-1f2e/web"})
	})
}

// The peer creates the twin, but its response does not arrive.
func TestPair_CreateResponseLost(t *testing.T) {
	prepare := func(env *testEnv) {
		env.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			twin := a.(clienttesting.CreateAction).GetObject().(*corev1.Pod)
			if err := env.peer.Tracker().Add(twin); err != nil {
				return true, nil, apierrors.NewAlreadyExists(corev1.Resource("pods"), twin.Name)
			}
			return true, nil, apierrors.NewTimeoutError("the response is lost", 1)
		})
	}

	runPair(t, objs(LocalPod()), nil, prepare, func(env *testEnv) {
		env.advance(time.Minute)
		for _, write := range env.writes(env.peer) {
			if write != "create pods shop-1f2e/web" {
				env.Errorf("unexpected write %s", write)
			}
		}
		env.expectWrites("an existing twin is adopted", nil, nil)
	})
}

// The rejection is reported once, and the pod starts when the provider accepts it.
func TestPair_RefusedByProvider(t *testing.T) {
	full := true
	prepare := func(env *testEnv) {
		env.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return full, nil, apierrors.NewForbidden(corev1.Resource("pods"), "web", fmt.Errorf("exceeded quota: spillway"))
		})
	}

	runPair(t, objs(LocalPod()), nil, prepare, func(env *testEnv) {
		env.advance(5 * time.Minute)
		if diff := cmp.Diff([]string{"patch pods/status shop/web"}, env.writes(env.home)); diff != "" {
			env.Errorf("writes at home (-want +got):\n%s", diff)
		}

		c := env.localPod().Status.Conditions
		if len(c) != 1 || c[0].Reason != v1alpha1.ReasonTwinRefused || !strings.Contains(c[0].Message, "exceeded quota: spillway") {
			env.Errorf("conditions: %v", c)
		}

		full = false
		env.writes(env.peer)
		env.advance(core.RejectedRetryInterval + time.Second)
		env.expectWrites("quota is available", []string{"patch pods/status shop/web"}, []string{"create pods shop-1f2e/web"})
	})
}

// A foreign pod of the same name is not modified.
func TestPair_ForeignPod(t *testing.T) {
	foreign := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop-1f2e", UID: "foreign"}}
	runPair(t, objs(LocalPod()), objs(foreign), nil, func(env *testEnv) {
		for _, write := range env.writes(env.peer) {
			if write != "create pods shop-1f2e/web" { // refused: AlreadyExists
				env.Errorf("unexpected write %s", write)
			}
		}

		env.expectWrites("the error is reported", []string{"patch pods/status shop/web"}, nil)
		if c := env.localPod().Status.Conditions; len(c) != 1 || c[0].Reason != core.ReasonNameTaken {
			env.Errorf("conditions: %v", c)
		}

		select {
		case event := <-env.events.Events:
			if !strings.Contains(event, core.ReasonNameTaken) {
				env.Errorf("event %q", event)
			}
		default:
			env.Error("no Event")
		}
	})
}

// Writes wait while the peer is lost, and happen when it is back.
func TestPair_LostPeer(t *testing.T) {
	runPair(t, objs(LocalPod(Running, RestartNever)), objs(TwinOf(LocalPod(RestartNever), Running)), nil, func(env *testEnv) {
		env.setState(func(s *State) {
			s.Lost = true
			s.Since = time.Now()
		})
		env.advance(time.Hour)
		env.expectWrites("the pod is held", []string{"patch pods shop/web"}, nil)
		if has := env.localPod().Spec.Tolerations; has[0].TolerationSeconds != nil || *has[1].TolerationSeconds != v1alpha1.HeldSeconds {
			env.Errorf("the pod tolerates %v, want the outage indefinitely and then for %d s", has, v1alpha1.HeldSeconds)
		}

		now := metav1.NewTime(time.Now())
		grace := int64(30)
		env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.DeletionTimestamp = &now
			pod.DeletionGracePeriodSeconds = &grace
		}}))
		env.advance(10 * time.Minute)
		env.expectWrites("the pod is deleted meanwhile", nil, nil)
		env.setState(func(s *State) {
			s.Lost = false
			s.Since = time.Time{}
		})
		env.settle()
		env.expectWrites("the peer is back", []string{"delete pods shop/web"}, []string{"delete pods shop-1f2e/web"})
	})
}

// The client that removed a pod disconnected after the first of the API server's two writes.
func TestPair_InterruptedPodRemoval(t *testing.T) {
	halfDeleted := func(pod *corev1.Pod) {
		// the start time of a synctest bubble
		begin := metav1.NewTime(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC))
		grace := int64(0)
		pod.DeletionTimestamp = &begin
		pod.DeletionGracePeriodSeconds = &grace
	}

	runPair(t, objs(LocalPod(Running, halfDeleted)), nil, nil, func(env *testEnv) {
		env.expectWrites("the removal may be in progress", nil, nil)
		env.advance(10 * time.Second)
		env.expectWrites("the removal has timed out", []string{"delete pods shop/web"}, nil)
	})
}

// A ConfigMap is created before the pod that uses it, is kept up to date, and is deleted after the pod.
func TestPair_ReferencesComeFirst(t *testing.T) {
	settings := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: "settings", Namespace: "shop", UID: "cm-1"}, Data: map[string]string{"colour": "blue"},
	}
	user := LocalPod(func(pod *corev1.Pod) {
		pod.Spec.Volumes = []corev1.Volume{{Name: "settings", VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{
			LocalObjectReference: corev1.LocalObjectReference{Name: "settings"},
		}}}}
	})

	runPair(t, objs(user, settings), nil, nil, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create configmaps shop-1f2e/settings", "create pods shop-1f2e/web"})
		green := settings.DeepCopy()
		green.Data["colour"] = "green"
		env.update(env.home, "configmaps", green)
		env.settle()
		env.expectWrites("it changes", nil, []string{"update configmaps shop-1f2e/settings"})
		env.remove(env.home, "pods", "shop", "web")
		env.settle()

		got := env.writes(env.peer)
		if len(got) != 2 || !strings.Contains(strings.Join(got, ","), "delete configmaps shop-1f2e/settings") {
			env.Errorf("its only user is gone: %v", got)
		}
	})
}

// Nothing leaves a namespace that does not allow it.
func TestPair_NamespaceMustAllow(t *testing.T) {
	closed := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}}
	pod := LocalPod(func(pod *corev1.Pod) { pod.Namespace = "closed" })
	prepare := func(env *testEnv) {
		env.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e", "closed": "closed-1f2e"} })
	}
	runPair(t, objs(closed, pod), nil, prepare, func(env *testEnv) {
		env.advance(time.Minute)
		env.expectWrites("the error is reported", []string{"patch pods/status closed/web"}, nil)
		open := closed.DeepCopy()
		open.Labels = map[string]string{"leave": "yes"}
		env.update(env.home, "namespaces", open)
		env.settle()
		env.expectWrites("the namespace allows it", []string{"patch pods/status closed/web"}, []string{"create pods closed-1f2e/web"})
	})
}

// The provider rejects an image change. A debug container is still added, and neither patch is resent in a hot loop.
func TestPair_RejectedPatchBlocksNoOtherPatch(t *testing.T) {
	prepare := func(env *testEnv) {
		env.peer.PrependReactor("patch", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			refused := a.GetSubresource() == ""
			return refused, nil, apierrors.NewForbidden(corev1.Resource("pods"), "web", fmt.Errorf("no such registry here"))
		})
	}

	changedImage := func(pod *corev1.Pod) { pod.Spec.Containers[0].Image = "example.org/app:2" }
	runPair(t, objs(LocalPod(Running)), objs(TwinOf(LocalPod(), Running)), prepare, func(env *testEnv) {
		env.writes(env.home)
		env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){changedImage}))
		env.settle()
		env.writes(env.home)
		if diff := cmp.Diff([]string{"patch pods shop-1f2e/web"}, env.writes(env.peer)); diff != "" {
			t.Errorf("the image (-want +got):\n%s", diff)
		}

		env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: "debug", Image: "a"}}}
		}}))
		env.settle()
		if diff := cmp.Diff([]string{"patch pods/ephemeralcontainers shop-1f2e/web"}, env.writes(env.peer)); diff != "" {
			t.Errorf("the debug container (-want +got):\n%s", diff)
		}

		env.advance(2 * time.Minute)
		images := 0
		for _, w := range env.writes(env.peer) {
			if w == "patch pods shop-1f2e/web" {
				images++
			}
		}

		if images > 4 {
			t.Errorf("the image was sent %d times in two minutes", images)
		}
	})
}

// A pod that waits for quota starts soon after another has terminated.
func TestPair_QuotaReleased(t *testing.T) {
	other := LocalPod(func(pod *corev1.Pod) {
		pod.Name = "other"
		pod.UID = "local-2"
	})

	prepare := func(env *testEnv) {
		env.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			existing, err := env.peer.Tracker().List(corev1.SchemeGroupVersion.WithResource("pods"),
				corev1.SchemeGroupVersion.WithKind("Pod"), "shop-1f2e")
			if err != nil {
				return true, nil, err
			}
			if !slices.ContainsFunc(existing.(*corev1.PodList).Items,
				func(pod corev1.Pod) bool { return pod.Status.Phase != corev1.PodSucceeded }) {
				return false, nil, nil
			}

			return true, nil, apierrors.NewForbidden(corev1.Resource("pods"), "web",
				errors.New("exceeded quota: spillway, requested: pods=1, used: pods=1, limited: pods=1"))
		})
	}

	runPair(t, objs(LocalPod(), other), nil, prepare, func(env *testEnv) {
		env.advance(5 * time.Second)
		first := env.twins()
		if len(first) != 1 {
			t.Fatalf("%d pods at a peer that has quota for one", len(first))
		}

		done := first[0].DeepCopy()
		done.Status.Phase = corev1.PodSucceeded
		env.update(env.peer, "pods", done)
		env.advance(5 * time.Second)
		if now := env.twins(); len(now) != 2 {
			t.Errorf("five seconds after a pod has terminated there are %d twins, want 2", len(now))
		}
	})
}

func ownedByDaemonSet(pod *corev1.Pod) {
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: "agent", Controller: new(true)}}
}

// A DaemonSet pod is reported Ready, so that rolling updates continue, and blocks nothing else.
func TestPair_PodsOfDaemonSets(t *testing.T) {
	elsewhere := func(pod *corev1.Pod) { pod.Namespace = "kube-system" }
	runPair(t, objs(LocalPod(ownedByDaemonSet), LocalPod(ownedByDaemonSet, elsewhere)), nil, nil, func(env *testEnv) {
		env.writes(env.peer)
		for _, namespace := range []string{"shop", "kube-system"} {
			pod, err := env.home.CoreV1().Pods(namespace).Get(env.Context(), "web", metav1.GetOptions{})
			if err != nil {
				env.Fatal(err)
			}

			ready := translate.Condition(pod.Status.Conditions,
				corev1.PodReady)
			offloaded := translate.Condition(pod.Status.Conditions, "spillway.dev/Offloaded")
			if pod.Status.Phase != corev1.PodRunning || ready == nil || ready.Status != corev1.ConditionTrue {
				env.Errorf("%s: the pod is %s, Ready %v", namespace, pod.Status.Phase, ready)
			}
			if offloaded == nil || offloaded.Status != corev1.ConditionFalse || offloaded.Reason != core.ReasonNotAllowed {
				env.Errorf("%s: unexpected Offloaded condition: %v", namespace, offloaded)
			}
			if pod.Status.PodIP != "" || len(pod.Status.PodIPs) > 0 {
				env.Errorf("%s: it has the address %s, so Services route to it", namespace, pod.Status.PodIP)
			}
		}

		env.writes(env.home)
		env.setState(func(s *State) {
			s.Lost = true
			s.Since = time.Now()
		})
		env.setState(func(s *State) {
			s.Lost = false
			s.Since = time.Now()
		})
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)
		if left, err := env.pair.Drain(env.Context(), false); left > 0 || err != nil {
			env.Errorf("un-peering waits for %d pods (%v)", left, err)
		}

		for _, namespace := range env.pair.Wanted() {
			if namespace == "kube-system" {
				env.Error("the peer is asked for a namespace in which nothing will run")
			}
		}

		if len(env.events.Events) > 0 {
			env.Errorf("unexpected Event: %s", <-env.events.Events)
		}

		deadline := metav1.NewTime(time.Now().Add(30 * time.Second))
		grace := int64(30)
		env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){func(pod *corev1.Pod) {
			pod.DeletionTimestamp = &deadline
			pod.DeletionGracePeriodSeconds = &grace
		}}))
		env.settle()
		env.expectWrites("it is deleted", []string{"delete pods shop/web"}, nil)
	})
}
