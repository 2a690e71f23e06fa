package placer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// patchLatency is the virtual time that slowAPI needs for a patch. A pass then starts writesPerPass patches.
const (
	patchLatency  = 100 * time.Millisecond
	writesPerPass = 3 * maxConcurrentWrites
)

// slowAPI accepts patches of pods after patchLatency, and records them. Its results have the annotation of a sent pod.
type slowAPI struct {
	kubernetes.Interface
	typedcore.PodInterface

	mu             sync.Mutex
	patched        []string
	inFlight, peak int
}

type slowCore struct {
	typedcore.CoreV1Interface
	api *slowAPI
}

func (a *slowAPI) CoreV1() typedcore.CoreV1Interface  { return slowCore{api: a} }
func (c slowCore) Pods(string) typedcore.PodInterface { return c.api }

func (a *slowAPI) Patch(_ context.Context, name string, _ types.PatchType, _ []byte, _ metav1.PatchOptions, _ ...string) (*corev1.Pod, error) {
	a.mu.Lock()
	a.inFlight++
	a.patched = append(a.patched, name)
	a.peak = max(a.peak, a.inFlight)
	a.mu.Unlock()
	<-time.After(patchLatency)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.inFlight--
	return webPod(name, sentTo("west")), nil
}

func (a *slowAPI) names() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.patched)
}

func wave(prefix string, n int, changes ...func(*corev1.Pod)) (pods []*corev1.Pod) {
	for i := range n {
		pods = append(pods, webPod(fmt.Sprintf("%s-%d", prefix, i), changes...))
	}
	return pods
}

func ofOtherPolicy(pod *corev1.Pod) { pod.Labels["app"] = "other" }

// newWaveFixture returns a controller with two policies that sends every pod that was not sent yet. Its caches never show
// a write. Call it inside a synctest bubble.
func newWaveFixture(t *testing.T, pods []*corev1.Pod) (*burstFixture, *slowAPI) {
	w := newBurstFixture(t, nil)
	api := &slowAPI{}
	web := burstPolicy()
	other := burstPolicy()
	web.Spec.Burst = &v1alpha1.Burst{Together: &v1alpha1.BurstTogether{Label: "group"}}
	other.Name = "other"
	other.UID = "other"
	other.Spec.PodSelector.MatchLabels["app"] = "other"
	w.policies.sets["shop"] = policy.NewSet([]*v1alpha1.OffloadPolicy{web, other}, nil)
	w.caches.pods = pods
	w.cfg.Client = api
	w.cfg.Clock = clock.RealClock{}
	w.cfg.Events = &record.FakeRecorder{}

	w.decide = func(in placement.Input) (out placement.Outcome) {
		for _, pod := range in.Pods {
			if pod.Annotations[v1alpha1.AnnotationBurst] == "" {
				out.Decisions = append(out.Decisions, placement.Decision{Pod: pod.Pod, Action: placement.Overflow, Peer: "west"})
			}
		}
		return out
	}
	return w, api
}

func TestBursts_PatchesAWaveWithoutPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pods = 1000
		w, api := newWaveFixture(t, wave("web", pods))
		go w.run(t.Context())
		<-time.After(batchDelay + pods/maxConcurrentWrites*patchLatency + patchLatency/2)
		if got := len(api.names()); got != pods {
			t.Errorf("%d patches were started in the time that the API server needs for %d", got, pods)
		}

		<-time.After(time.Second)
		w.changed.notify()
		<-time.After(time.Second)
		names := slices.Sorted(slices.Values(api.names()))
		if len(names) != pods || len(slices.Compact(names)) != pods || api.peak != maxConcurrentWrites {
			t.Errorf("%d patches, at most %d at a time; want one for each pod, %d at a time", len(names), api.peak, maxConcurrentWrites)
		}
	})
}

func TestBursts_AWaveDoesNotDelayAnotherPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, api := newWaveFixture(t, wave("web", 1000))
		w.reconcile(t.Context())
		if len(api.names()) != writesPerPass {
			t.Fatalf("%d patches in one pass, want %d", len(api.names()), writesPerPass)
		}

		w.caches.pods = append(w.caches.pods, webPod("late", ofOtherPolicy))
		w.reconcile(t.Context())
		if first := api.names()[writesPerPass:][:maxConcurrentWrites]; !slices.Contains(first, "late") {
			t.Errorf("the pod of the other policy is not among the first writes of the next pass: %v", first)
		}
	})
}

func TestBursts_WritesAGroupInOnePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := func(name string) func(*corev1.Pod) { return func(pod *corev1.Pod) { pod.Labels["group"] = name } }
		w, api := newWaveFixture(t, slices.Concat(wave("first", 100, group("1")), wave("second", 10, group("2")), wave("single", 10)))
		w.reconcile(t.Context())
		names := api.names()
		if len(names) != 100 || slices.ContainsFunc(names, func(name string) bool { return !strings.HasPrefix(name, "first") }) {
			t.Errorf("want all of the first group and nothing else, got %v", names)
		}
	})
}

func TestBursts_PauseDependsOnDecidingOnly(t *testing.T) {
	for deciding, want := range map[time.Duration]time.Duration{0: batchDelay, time.Second: idleFactor * time.Second} {
		t.Run(deciding.String(), func(t *testing.T) {
			pod := webPod("web-1")
			w := newBurstFixture(t, nil, pod)
			w.decide = func(placement.Input) placement.Outcome {
				w.clock.Step(deciding)
				return placement.Outcome{Decisions: []placement.Decision{{Pod: pod, Action: placement.Overflow, Peer: "west"}}}
			}
			w.client.PrependReactor("patch", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
				w.clock.Step(time.Minute)
				return false, nil, nil
			})
			w.reconcile(t.Context())
			if w.pause != want || len(w.patches()) != 1 {
				t.Errorf("pause = %s after deciding for %s, want %s and one patch", w.pause, deciding, want)
			}
		})
	}
}

// The caches show no write, and pods of higher priority arrive.
func TestBursts_StaleCachesDoNotOverbook(t *testing.T) {
	pending := func(priority int32) func(*corev1.Pod) {
		return func(pod *corev1.Pod) {
			markUnschedulable(pod)
			pod.Spec.Priority = &priority
		}
	}

	first := wave("first", 2, pending(0))
	second := wave("second", 2, pending(1))
	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) {
		p.Spec.Peers = []v1alpha1.PeerChoice{{Name: "west", MaxPods: new(int32(3))}}
	}, slices.Concat(first, second)...)
	w.decide = placement.Decide
	w.caches.pods = first
	w.caches.nodes[1].Status = corev1.NodeStatus{
		Allocatable: corev1.ResourceList{corev1.ResourcePods: resource.MustParse("100")},
		Conditions:  []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
	}
	w.reconcile(t.Context())
	if len(w.patches()) != 2 {
		t.Fatal("the first pods were not sent")
	}

	w.caches.pods = slices.Concat(first, second)
	w.reconcile(t.Context())
	if got := w.patches(); len(got) != 1 || !strings.HasPrefix(got[0], "second") {
		t.Errorf("want one patch, for the one pod that the limit still allows: %v", got)
	}
}

func TestBursts_ConflictRequeues(t *testing.T) {
	pod := webPod("web-1", markUnschedulable)
	w := newBurstFixture(t, nil, pod)
	w.client.PrependReactor("patch", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, pod, apierrors.NewConflict(corev1.Resource("pods"), pod.Name, errRefused)
	})
	w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Overflow, Peer: "west"}}
	if w.reconcile(t.Context()).IsZero() {
		t.Error("no requeue, although the conflicting change may trigger no pass")
	}
}

func TestBursts_PendingMoveHoldsOnlyMoves(t *testing.T) {
	away := wave("away", 2, ownedBy("ReplicaSet", "web"), runsOn("spillway-west"))
	pending := webPod("pending")
	w := newBurstFixture(t, nil, away[0], away[1], pending)
	w.caches.workloads["web"] = placement.Workload{Replicas: 2}
	w.next = func(placement.Workload, placement.DesiredPlacement, time.Time) ([]placement.Move, bool) {
		return []placement.Move{{Kind: placement.Release, Pod: away[0]}, {Kind: placement.Release, Pod: away[1]}}, false
	}
	w.outcome.Decisions = []placement.Decision{{Pod: away[0], Action: placement.ComeHome}}
	w.reconcile(t.Context())

	w.outcome.Decisions = []placement.Decision{{Pod: away[1], Action: placement.ComeHome}, {Pod: pending, Action: placement.Overflow}}
	if requeueAt := w.reconcile(t.Context()); len(w.mover.moved) != 1 || w.swept != 1 || len(w.patches()) != 1 || requeueAt.IsZero() {
		t.Errorf("want a patch and a requeue, but no further move or sweep: %v, %d sweeps", w.mover.moved, w.swept)
	}

	w.clock.Step(movesTimeout)
	w.reconcile(t.Context())
	if len(w.mover.moved) != 2 {
		t.Errorf("moves after the timeout: %v", w.mover.moved)
	}
}

func TestBursts_NoPauseWithinAWave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deciding = time.Second
		w, api := newWaveFixture(t, wave("web", 1000))
		decide := w.decide
		w.decide = func(in placement.Input) placement.Outcome {
			<-time.After(deciding)
			return decide(in)
		}
		w.reconcile(t.Context())
		if want := int(idleFactor*deciding/patchLatency) * maxConcurrentWrites; w.pause != 0 || len(api.names()) != want {
			t.Errorf("%d patches and a pause of %s, want %d patches in place of the pause", len(api.names()), w.pause, want)
		}
	})
}

func TestBursts_WaitEventsBackOff(t *testing.T) {
	pod := webPod("web-1", markUnschedulable)
	w := newBurstFixture(t, nil, pod)
	var requeueAt time.Time
	for second := range 60 {
		w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Wait, Reason: "Full", Message: fmt.Sprint(second)}}
		requeueAt = w.reconcile(t.Context())
		w.clock.Step(time.Second)
	}

	w.clock.SetTime(requeueAt)
	w.reconcile(t.Context())
	if got := strings.ReplaceAll(strings.Join(w.drainEvents(), " "), "Warning Full ", ""); got != "0 1 11 31 59" {
		t.Errorf("Events for the messages %s, want 0 1 11 31 and, after the requeue, 59", got)
	}
}
