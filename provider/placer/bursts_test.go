package placer

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/clock"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

func TestBursts_OverflowOnceWithEvent(t *testing.T) {
	pod := webPod("web-1", markUnschedulable)
	w := newBurstFixture(t, nil, pod)
	w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Overflow, Peer: "west", Reason: "Overflowed",
		Message: "unschedulable at home for 10s"}}
	requeueAt := w.reconcile(t.Context())

	want := []string{`web-1 {"metadata":{"uid":"uid-web-1","resourceVersion":"7","annotations":{` +
		`"controller.kubernetes.io/pod-deletion-cost":"-100","spillway.dev/burst":"west=2026-01-02T15:04:05Z",` +
		`"spillway.dev/placement":"Unschedulable at home for 10s"}},"spec":{"tolerations":[` +
		`{"key":"spillway.dev/virtual-node","operator":"Equal","value":"west","effect":"NoSchedule"},` +
		`{"key":"node.kubernetes.io/network-unavailable","operator":"Exists","effect":"NoSchedule"}]}}`}

	if diff := cmp.Diff(want, w.patches()); diff != "" {
		t.Errorf("patches (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"Normal Overflowed Unschedulable at home for 10s"}, w.drainEvents()); diff != "" {
		t.Errorf("Events (-want +got):\n%s", diff)
	}
	if !requeueAt.IsZero() {
		t.Errorf("unexpected requeue at %s", requeueAt)
	}

	requeueAt = w.reconcile(t.Context())
	if len(w.patches()) != 0 || requeueAt.IsZero() {
		t.Error("want no patch and a requeue while the write is not in the cache")
	}

	seen := pod.DeepCopy()
	seen.ResourceVersion = "8"
	w.caches.pods = []*corev1.Pod{seen}
	w.outcome.Decisions = nil
	w.lastInput = placement.Input{}
	w.reconcile(t.Context())
	if len(w.lastInput.Pods) != 1 || len(w.patches()) != 0 {
		t.Error("no pass after the cache showed the write")
	}
}

func TestBursts_ExpectationsExpire(t *testing.T) {
	pod := webPod("web-1", markUnschedulable)
	w := newBurstFixture(t, nil, pod)
	w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Overflow, Peer: "west"}}
	w.reconcile(t.Context())
	w.clock.Step(expectationsTimeout)
	w.patches()
	w.reconcile(t.Context())
	if len(w.patches()) != 1 {
		t.Error("not retried")
	}
}

func TestBursts_RetriesFailedWrites(t *testing.T) {
	for name, row := range map[string]struct {
		err   error
		wait  time.Duration // the delay before the retry
		event bool
	}{
		"refused by the API server":     {errRefused, failedRetryDelay, false},
		"changed in the meantime":       {apierrors.NewConflict(corev1.Resource("pods"), "web-1", errRefused), expectationsTimeout, false},
		"gone in the meantime":          {apierrors.NewNotFound(corev1.Resource("pods"), "web-1"), 0, false},
		"written, but not in the cache": {nil, expectationsTimeout, true},
	} {
		t.Run(name, func(t *testing.T) {
			pod := webPod("web-1", markUnschedulable)
			w := newBurstFixture(t, nil, pod)
			w.client.PrependReactor("patch", "pods",
				func(clienttesting.Action) (bool, runtime.Object, error) { return row.err != nil, pod, row.err })
			w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Overflow, Peer: "west"}}
			w.reconcile(t.Context())
			if got := len(w.drainEvents()) > 0; got != row.event || len(w.patches()) != 1 {
				t.Errorf("an Event: %v, want %v; or not one write", got, row.event)
			}

			if row.wait > 0 {
				w.clock.Step(row.wait - time.Second)
				if requeueAt := w.reconcile(t.Context()); len(w.patches()) != 0 || requeueAt.IsZero() {
					t.Error("retried too early, or no requeue")
				}
				w.clock.Step(time.Second)
			}

			w.reconcile(t.Context())
			if len(w.patches()) != 1 {
				t.Error("not retried")
			}
		})
	}
}

func TestBursts_OneWaitEventPerMessage(t *testing.T) {
	pod := webPod("web-1", markUnschedulable)
	w := newBurstFixture(t, nil, pod)
	for _, message := range []string{"west is full", "west is full", "east is full too"} {
		w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Wait, Message: message}}
		w.reconcile(t.Context())
	}
	want := []string{"Warning NoPeerHasRoom West is full", "Warning NoPeerHasRoom East is full too"}
	if diff := cmp.Diff(want, w.drainEvents()); diff != "" || len(w.patches()) != 0 {
		t.Errorf("Events (-want +got):\n%s", diff)
	}
}

func TestBursts_AdmitRecordsNoEvent(t *testing.T) {
	pod := webPod("web-1", withGate)
	w := newBurstFixture(t, nil, pod)
	w.outcome.Decisions = []placement.Decision{{Pod: pod, Action: placement.Admit, Reason: "WithinThreshold", Message: "stays at home"}}
	w.reconcile(t.Context())
	want := []string{`web-1 {"metadata":{"uid":"uid-web-1","resourceVersion":"7","annotations":{"spillway.dev/placement":"Stays at home"}},` +
		`"spec":{"schedulingGates":null}}`}
	if diff := cmp.Diff(want, w.patches()); diff != "" || len(w.drainEvents()) != 0 {
		t.Errorf("patches (-want +got):\n%s", diff)
	}
}

func TestBursts_ComeHome(t *testing.T) {
	var pods []*corev1.Pod
	for i := range 3 {
		pods = append(pods, webPod(fmt.Sprintf("web-%d", i), ownedBy("ReplicaSet", "web"), runsOn("spillway-west"), sentTo("west")))
	}

	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) {
		limit := int32(2)
		p.Spec.Burst = &v1alpha1.Burst{ComeHome: v1alpha1.ComeHome{MaxConcurrent: &limit}}
	}, pods...)
	w.caches.workloads["web"] = placement.Workload{Namespace: "shop", Kind: "Deployment", Name: "web", Replicas: 3}

	var desired placement.DesiredPlacement
	w.next = func(_ placement.Workload, d placement.DesiredPlacement, _ time.Time) ([]placement.Move, bool) {
		desired = d
		return []placement.Move{{Kind: placement.Release, Pod: pods[2]}, {Kind: placement.Release, Pod: pods[1]}}, false
	}
	w.mover.refuse["web-1"] = true

	for _, i := range []int{2, 1} {
		w.outcome.Decisions = append(w.outcome.Decisions,
			placement.Decision{Pod: pods[i], Action: placement.ComeHome, Peer: "west", Message: "capacity at home"})
	}

	requeueAt := w.reconcile(t.Context())
	want := placement.DesiredPlacement{To: placement.Home, Count: 3, AtOnce: 2, Why: "Capacity at home",
		Only: []types.UID{"uid-web-2", "uid-web-1"}}
	if diff := cmp.Diff(want, desired); diff != "" {
		t.Errorf("desired placement (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]string{"Release web-2: Capacity at home"}, w.mover.moved); diff != "" {
		t.Errorf("moves (-want +got):\n%s", diff)
	}
	if got := requeueAt.Sub(w.clock.Now()); got != refusedRetryDelay || w.swept != 1 {
		t.Errorf("refused move is retried after %s; swept %d times", got, w.swept)
	}
}

func TestBursts_CollectInput(t *testing.T) {
	limit := int32(4)
	weight := int32(3)
	home := webPod("home", runsOn("home-1"))
	home.Spec.Containers = []corev1.Container{{Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("500m")}}}}

	succeeded := webPod("ended")
	succeeded.Status.Phase = corev1.PodSucceeded
	other := webPod("other", withGate)
	other.Labels = nil

	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) {
		p.Spec.Peers = []v1alpha1.PeerChoice{{Name: "west", MaxPods: &limit}, {Name: "east", Weight: &weight}}
		p.Annotations = map[string]string{v1alpha1.AnnotationRepatriate: "2026-01-02T15:04:00Z"}
	},
		home, succeeded, other, webPod("gated", withGate), webPod("agent", ownedBy("DaemonSet", "agent")),
		webPod("away", runsOn("spillway-west"), sentTo("west"), ownedBy("ReplicaSet", "web")),
		webPod("moved-in", runsOn("spillway-west"), ownedBy("ReplicaSet", "web")),
		webPod("run", runsOn("spillway-west"), sentTo("west"), ownedBy("Job", "run")),
		webPod("pinned", runsOn("spillway-west"), sentTo("west"), ownedBy("ReplicaSet", "pinned")),
		webPod("db-0", runsOn("spillway-east"), sentTo("east"), ownedBy("StatefulSet", "db")),
		webPod("db-1", runsOn("spillway-east"), sentTo("east"), ownedBy("StatefulSet", "db"), func(p *corev1.Pod) {
			p.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
		}),
	)

	w.caches.workloads["web"] = placement.Workload{Replicas: 1, Members: []placement.Member{{Pod: w.caches.pods[5]}}}
	w.caches.workloads["db"] = placement.Workload{Replicas: 2, Members: []placement.Member{{Pod: w.caches.pods[9]}}}
	w.caches.workloads["pinned"] = placement.Workload{Replicas: 1, Pinned: true}
	w.reconcile(t.Context())
	type seen struct {
		Policy           int
		Movable, Settled bool
	}

	got := map[string]seen{}
	for _, p := range w.lastInput.Pods {
		got[p.Name] = seen{p.Policy, p.Movable, p.Settled}
	}

	want := map[string]seen{
		"home": {Policy: 0}, "other": {Policy: -1}, "gated": {Policy: 0}, "agent": {Policy: -1}, "away": {0, true, true},
		"moved-in": {Policy: 0}, "run": {Policy: 0}, "pinned": {Policy: 0}, "db-0": {0, true, false}, "db-1": {Policy: 0},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("pods (-want +got):\n%s", diff)
	}

	p := w.lastInput.Policies[0]
	if diff := cmp.Diff([]placement.Peer{{Name: "west", Weight: 1, MaxPods: &limit}, {Name: "east", Weight: 3}}, p.Peers); diff != "" {
		t.Errorf("peers (-want +got):\n%s", diff)
	}
	if !p.Repatriate.Equal(time.Date(2026, 1, 2, 15, 4, 0, 0, time.UTC)) || w.lastInput.Pods[0].Requests.Cpu().String() != "500m" {
		t.Errorf("repatriate %s, requests %v", p.Repatriate, w.lastInput.Pods[0].Requests)
	}
}

func TestBursts_ClosedNamespaceHasNoPeers(t *testing.T) {
	w := newBurstFixture(t, nil, webPod("web-1", markUnschedulable))
	w.cfg.Closed = func(string) string { return "namespace shop is closed" }
	w.reconcile(t.Context())
	if len(w.lastInput.Policies[0].Peers) != 0 {
		t.Errorf("peers %v", w.lastInput.Policies[0].Peers)
	}
	if got := w.status.applied[0][0].Message; got != "0 pods at home, none in peers: namespace shop is closed" {
		t.Errorf("status message = %q", got)
	}
}

// The autoscaler's Events are listed only while pods wait for it, once per poll interval.
func TestBursts_AutoscalerFirst(t *testing.T) {
	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) {
		p.Spec.Burst = &v1alpha1.Burst{ClusterAutoscaler: v1alpha1.AutoscalerFirst}
	}, webPod("web-1", markUnschedulable), webPod("web-2", markUnschedulable))
	lists := func() int {
		n := 0
		for _, a := range w.client.Actions() {
			if a.Matches("list", "events") {
				n++
			}
		}
		w.client.ClearActions()
		return n
	}

	requeueAt := w.reconcile(t.Context())
	w.reconcile(t.Context())
	if lists() != 1 || requeueAt.Sub(w.clock.Now()) != autoscalerPollInterval ||
		w.lastInput.Pods[0].ScaleUpRefused {
		t.Errorf("before the Event: ScaleUpRefused = %v, requeue after %s", w.lastInput.Pods[0].ScaleUpRefused,
			requeueAt.Sub(w.clock.Now()))
	}

	_, err := w.client.CoreV1().Events("shop").Create(t.Context(), &corev1.Event{
		ObjectMeta: metav1.ObjectMeta{Name: "e"}, Reason: notTriggerScaleUp,
		InvolvedObject: corev1.ObjectReference{Kind: "Pod", UID: "uid-web-2"},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	w.clock.Step(autoscalerPollInterval)
	w.reconcile(t.Context())
	if lists() != 1 || w.lastInput.Pods[0].ScaleUpRefused || !w.lastInput.Pods[1].ScaleUpRefused {
		t.Error("the autoscaler's Event was ignored, or applied to the wrong pod")
	}

	w.caches.pods = []*corev1.Pod{webPod("web-1", runsOn("home-1"))}
	w.clock.Step(autoscalerPollInterval)
	requeueAt = w.reconcile(t.Context())
	if lists() != 0 || !requeueAt.IsZero() {
		t.Error("Events are polled although no pod waits")
	}
}

// Many changes cause one pass, and the requeue time from Decide is honored.
func TestBursts_RunBatchesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newBurstFixture(t, nil)
		w.burstController.cfg.Clock = clock.RealClock{}
		var decided atomic.Int32
		w.decide = func(in placement.Input) placement.Outcome {
			decided.Add(1)
			return placement.Outcome{Policies: make([]placement.State, 1), Next: in.Now.Add(time.Minute)}
		}
		go w.run(t.Context())
		synctest.Wait()

		for range 50 {
			w.changed.notify()
			<-time.After(time.Millisecond)
		}

		<-time.After(time.Second)
		if decided.Load() != 1 {
			t.Errorf("decided %d times about changes within %s", decided.Load(), batchDelay)
		}

		<-time.After(time.Minute)
		if decided.Load() != 2 {
			t.Errorf("%d passes for one requeue, want 1", decided.Load()-1)
		}

		w.policies.notify("shop")
		<-time.After(time.Second)
		if decided.Load() != 3 {
			t.Error("not decided again when policies have changed")
		}
	})
}

func TestBursts_WaitsForSync(t *testing.T) {
	w := newBurstFixture(t, nil, webPod("web-1"))
	w.policies.unsynced.Store(true)
	if requeueAt := w.reconcile(t.Context()); len(w.lastInput.Policies) != 0 || requeueAt.IsZero() {
		t.Error("want no decision and a requeue before the policies have synced")
	}

	w.policies.unsynced.Store(false)
	w.policies.sets = map[string]policy.Set{}
	w.reconcile(t.Context())
	if len(w.lastInput.Pods) != 1 || w.lastInput.Pods[0].Policy != -1 {
		t.Errorf("pods %v", w.lastInput.Pods)
	}
}
