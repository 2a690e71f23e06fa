package placer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"
	clocktesting "k8s.io/utils/clock/testing"

	"github.com/spillway-dev/spillway/internal/rules/reachability/reachabilitytest"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/v1alpha1/client"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// migrationFixture simulates a Deployment and its Migration, with admission, the scheduler and kubelets.
type migrationFixture struct {
	t           *testing.T
	clock       *clocktesting.FakeClock
	client      *fake.Clientset
	events      *record.FakeRecorder
	m           *migrationController
	mg          *v1alpha1.Migration
	pods        []*corev1.Pod
	nodes       []*corev1.Node
	replicas    int
	created     int             // pods ever created
	startingFor map[string]int  // seconds that each ungated pod has been starting
	moved       int             // pods evicted
	conflict    bool            // status writes fail with a conflict
	log         []string        // phases
	refuse      map[string]bool // names of pods whose moves are refused
	rules       func(*v1alpha1.Migration) policy.Set
	network     reachabilitytest.API
}

func newMigrationFixture(t *testing.T, replicas int32, spec v1alpha1.MigrationSpec) *migrationFixture {
	c := &migrationFixture{t: t, clock: clocktesting.NewFakeClock(time.Date(2026, 1, 2, 15, 0, 0, 0, time.UTC)),
		client: informertest.NewClientset(),
		events: record.NewFakeRecorder(1000), replicas: int(replicas), startingFor: map[string]int{}, refuse: map[string]bool{}}
	c.rules = func(m *v1alpha1.Migration) policy.Set { return policy.NewSet(nil, []*v1alpha1.Migration{m}) }
	spec.Workloads = v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}}
	c.mg = &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "go", UID: "m",
		ResourceVersion: "1", Generation: 1}, Spec: spec}

	for _, peer := range []string{"", "west"} {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node-" + peer, Labels: map[string]string{}}, Status: corev1.NodeStatus{
			Allocatable: corev1.ResourceList{corev1.ResourcePods: resource.MustParse("110")},
			Conditions:  []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
		if peer != "" {
			n.Labels[v1alpha1.LabelPeer] = peer
		}
		c.nodes = append(c.nodes, n)
	}

	labels := map[string]string{"app": "web"}
	d := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}, Spec: appsv1.DeploymentSpec{Replicas: &replicas,
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}}}}
	for _, o := range []runtime.Object{d, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}} {
		if err := c.client.Tracker().Add(o); err != nil {
			t.Fatal(err)
		}
	}

	c.client.PrependReactor("patch", "pods", c.patchPod)
	c.client.PrependReactor("list", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, &corev1.PodList{Items: state.Values(c.pods)}, nil
	})

	for range replicas {
		c.create()
	}

	for range 3 {
		c.runKubelets()
	}

	c.restart()
	return c
}

// restart simulates a restart of the process.
func (c *migrationFixture) restart() {
	if c.m != nil {
		c.m.gates.shutdown()
	}

	c.m = newMigrationController(Config{Client: c.client, REST: &rest.Config{}, Policies: fixturePolicies{c},
		Events: c.events, Log: zap.NewNop(), Clock: c.clock}, c, c)
	c.m.client = func(string) client.Migrations { return fakeMigrationClient{c: c} }
	c.m.policies = func(string) client.Policies { return noPolicies{} }
	c.m.peerings = noPeerings{}
	c.m.transfers.client = noTransfers{}
	c.m.loadNetwork = c.network.Load
	c.t.Cleanup(c.m.gates.shutdown)
}

// create creates a pod, as the ReplicaSet and admission do.
func (c *migrationFixture) create() {
	c.created++
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: fmt.Sprintf("web-%03d", c.created),
		UID:             types.UID(fmt.Sprint(c.created)),
		ResourceVersion: fmt.Sprintf("%d-1", c.created), Labels: map[string]string{"app": "web", "pod-template-hash": "x"},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web-x", Controller: new(true)}}}}
	switch share := c.mg.Status.Share; {
	case share >= 100:
		pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "west"}
	case share > 0:
		pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
	}
	c.pods = append(c.pods, pod)
}

// runKubelets simulates one second of the scheduler and the kubelets. A pod is Ready two seconds after it is ungated.
func (c *migrationFixture) runKubelets() {
	for i, pod := range c.pods {
		if len(pod.Spec.SchedulingGates) > 0 || pod.Spec.NodeName != "" {
			continue
		}

		c.startingFor[pod.Name]++
		if c.startingFor[pod.Name] > 2 {
			pod = pod.DeepCopy()
			pod.Spec.NodeName = "node-" + pod.Spec.NodeSelector[v1alpha1.LabelPeer]
			pod.Status.Phase = corev1.PodRunning
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
			pod.ResourceVersion += "1"
			c.pods[i] = pod
		}
	}
}

func (c *migrationFixture) patchPod(action clienttesting.Action) (bool, runtime.Object, error) {
	patch := action.(clienttesting.PatchAction)
	i := slices.IndexFunc(c.pods, func(p *corev1.Pod) bool { return p.Name == patch.GetName() })
	if i < 0 {
		return true, nil, apierrors.NewNotFound(corev1.Resource("pods"), patch.GetName())
	}

	var preconditions metav1.PartialObjectMetadata
	if err := json.Unmarshal(patch.GetPatch(), &preconditions); err != nil || preconditions.UID != c.pods[i].UID ||
		preconditions.ResourceVersion != c.pods[i].ResourceVersion {
		return true, nil, apierrors.NewConflict(corev1.Resource("pods"), patch.GetName(), err)
	}

	pod := &corev1.Pod{}
	if err := merge(c.pods[i], patch.GetPatch(), pod); err != nil {
		return true, nil, err
	}

	pod.ResourceVersion += "1"
	c.pods[i] = pod
	return true, pod, nil
}

func merge(from any, patch []byte, into any) error {
	text, err := json.Marshal(from)
	if err != nil {
		return err
	}
	if text, err = jsonpatch.MergePatch(text, patch); err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// The following methods implement migrationCaches.

func (c *migrationFixture) Synced() bool          { return true }
func (c *migrationFixture) Pods() []*corev1.Pod   { return slices.Clone(c.pods) }
func (c *migrationFixture) Nodes() []*corev1.Node { return c.nodes }
func (c *migrationFixture) Find(_ string, kind v1alpha1.WorkloadKind, name string) (placement.Workload, bool) {
	w := placement.Workload{Namespace: "shop", Kind: string(kind), Name: name, Replicas: int32(c.replicas)}
	for _, pod := range c.pods {
		w.Members = append(w.Members, placement.Member{Pod: pod, Place: pod.Spec.NodeSelector[v1alpha1.LabelPeer]})
	}
	return w, name == "web"
}

// Move implements Mover, and creates the replacement as a ReplicaSet does.
func (c *migrationFixture) Move(_ context.Context, move placement.Move) (refused bool, err error) {
	i := slices.IndexFunc(c.pods, func(p *corev1.Pod) bool { return p.UID == move.Pod.UID })
	if i < 0 {
		c.t.Errorf("pod %s is moved twice", move.Pod.Name)
		return false, nil
	}
	if c.refuse[move.Pod.Name] {
		return true, nil
	}
	if c.mg.Status.Share == 0 && c.mg.Status.Phase != v1alpha1.MigrationRollingBack {
		c.t.Errorf("pod %s is moved before the share is in the status", move.Pod.Name)
	}

	pod := c.pods[i].DeepCopy()
	switch move.Kind {
	case placement.Release:
		text, err := json.Marshal(move.Moving)
		if err != nil {
			return false, err
		}

		pod.Labels[v1alpha1.LabelMoving] = "rs"
		pod.Labels["pod-template-hash"] = "x-moving"
		pod.Annotations = map[string]string{v1alpha1.AnnotationMoving: string(text)}
		pod.OwnerReferences = nil
		pod.ResourceVersion += "1"
		c.pods[i] = pod
		c.create()
	case placement.Evict:
		c.pods = slices.Delete(c.pods, i, i+1)
		c.moved++
		if len(pod.OwnerReferences) > 0 {
			c.create()
		}
	default:
		c.t.Errorf("%s of pod %s", move.Kind, pod.Name)
	}

	return false, nil
}

// sweep evicts released pods once the ReplicaSet has all replicas, as the burst controller does.
func (c *migrationFixture) sweep() {
	ready := 0
	for _, pod := range c.pods {
		if pod.Labels[v1alpha1.LabelMoving] == "" && pod.Spec.NodeName != "" {
			ready++
		}
	}

	c.pods = slices.DeleteFunc(c.pods, func(pod *corev1.Pod) bool {
		gone := pod.Labels[v1alpha1.LabelMoving] != "" && ready >= c.replicas
		if gone {
			c.moved++
		}
		return gone
	})
}

type fixturePolicies struct{ c *migrationFixture }

func (p fixturePolicies) Set(string) policy.Set { return p.c.rules(p.c.mg) }

func (fixturePolicies) Synced() bool                    { return true }
func (fixturePolicies) Governed() map[string]policy.Set { return nil }
func (fixturePolicies) Notify(func(string)) func()      { return func() {} }

// fakeMigrationClient patches the status of the fixture's Migration.
type fakeMigrationClient struct {
	client.Migrations
	c *migrationFixture
}

func (m fakeMigrationClient) List(context.Context, metav1.ListOptions) (*v1alpha1.MigrationList, error) {
	return &v1alpha1.MigrationList{Items: []v1alpha1.Migration{*m.c.mg}}, nil
}

type noPolicies struct{ client.Policies }

func (noPolicies) List(context.Context, metav1.ListOptions) (*v1alpha1.OffloadPolicyList, error) {
	return &v1alpha1.OffloadPolicyList{}, nil
}

type noTransfers struct{ client.VolumeTransfers }

func (noTransfers) List(context.Context, metav1.ListOptions) (*v1alpha1.VolumeTransferList, error) {
	return &v1alpha1.VolumeTransferList{}, nil
}

func (m fakeMigrationClient) Patch(_ context.Context, name string, _ types.PatchType, patch []byte,
	_ metav1.PatchOptions, sub ...string) (*v1alpha1.Migration, error) {
	var preconditions metav1.PartialObjectMetadata
	if err := json.Unmarshal(patch, &preconditions); err != nil || preconditions.ResourceVersion != m.c.mg.ResourceVersion || m.c.conflict {
		return nil, apierrors.NewConflict(v1alpha1.MigrationResource.GroupResource(), name, err)
	}
	if !slices.Equal(sub, []string{"status"}) || preconditions.UID != m.c.mg.UID {
		m.c.t.Errorf("patched %v of %s", sub, preconditions.UID)
	}

	updated := &v1alpha1.Migration{}
	if err := merge(m.c.mg, patch, updated); err != nil {
		return nil, err
	}

	updated.ResourceVersion += "1"
	if updated.Status.Phase != m.c.mg.Status.Phase || updated.Status.Share != m.c.mg.Status.Share {
		m.c.log = append(m.c.log, fmt.Sprintf("%s %d%% %s", updated.Status.Phase, updated.Status.Share, updated.Status.Moved))
	}

	m.c.mg = updated
	return updated, nil
}

// updateSpec edits the Migration's spec.
func (c *migrationFixture) updateSpec(change func(*v1alpha1.MigrationSpec)) {
	c.mg = c.mg.DeepCopy()
	change(&c.mg.Spec)
	c.mg.Generation++
	c.mg.ResourceVersion += "1"
}

// tick simulates one second, with two passes of the controller.
func (c *migrationFixture) tick() {
	for range 2 {
		c.m.reconcileAll(c.t.Context(), []*v1alpha1.Migration{c.mg})
		c.clock.Step(500 * time.Millisecond)
		synctest.Wait() // gates run in their own goroutines
	}
	c.sweep()
	c.runKubelets()
}

func (c *migrationFixture) until(phase v1alpha1.MigrationPhase) time.Duration {
	c.t.Helper()
	start := c.clock.Now()
	for range 1000 {
		c.tick()
		if c.mg.Status.Phase == phase {
			return c.clock.Since(start)
		}
	}
	c.t.Fatalf("never %s: %s, %s, %v", phase, c.mg.Status.Phase, c.mg.Status.Message, c.log)
	return 0
}

// expect checks the number of pods at each place, and the number of pods moved.
func (c *migrationFixture) expect(home, west, moved int) {
	c.t.Helper()
	places := map[string]int{}
	for _, pod := range c.pods {
		places[pod.Spec.NodeName]++
	}
	if places["node-"] != home || places["node-west"] != west || c.moved != moved {
		c.t.Errorf("%v, %d were moved; want %d at home, %d in west, %d moved", places, c.moved, home, west, moved)
	}
}

func (c *migrationFixture) drainEvents() string {
	var out []string
	for len(c.events.Events) > 0 {
		if e := <-c.events.Events; !strings.Contains(e, "Assigned") {
			out = append(out, e)
		}
	}
	return strings.Join(out, "\n")
}

func toWest(steps ...int32) v1alpha1.MigrationSpec {
	return v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "west"}, Steps: steps}
}

func TestMigrations_CompleteAndRollBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 10, toWest(10, 50, 100))
		c.until(v1alpha1.MigrationCompleted)
		c.expect(0, 10, 10)
		want := "Moving 10% 0/10, Gating 10% 1/10, Moving 50% 1/10, Gating 50% 5/10, Moving 100% 5/10, Gating 100% 10/10, Completed 100% 10/10"
		if got := strings.Join(c.log, ", "); got != want {
			t.Errorf("phases %s\n want %s", got, want)
		}

		events := c.drainEvents()
		for _, want := range []string{"Normal Moving step 1 of 3 (10%)",
			"Normal GateHolds step 2 of 3 (50%): its pods were Ready for 10s", "Normal Completed the selected workloads have moved to west"} {
			if !strings.Contains(events, want) {
				t.Errorf("no Event %q in\n%s", want, events)
			}
		}

		if w, _ := c.Find("shop", v1alpha1.WorkloadDeployment, "web"); c.m.isMoving(w) {
			t.Error("a completed Migration moves its workload")
		}

		version := c.mg.ResourceVersion
		for range 20 {
			c.tick()
		}

		if c.mg.ResourceVersion != version || c.drainEvents() != "" {
			t.Error("a completed Migration is written")
		}

		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Rollback = true })
		c.until(v1alpha1.MigrationRolledBack)
		c.expect(10, 0, 20)
	})
}

func TestMigrations_FailingGateRollsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		shop := func(w http.ResponseWriter, _ *http.Request) {
			if broken.Load() {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}

		spec := toWest(50, 100)
		spec.Gate.HTTP = &v1alpha1.HTTPGate{URL: "http://shop.test"}
		c := newMigrationFixture(t, 10, spec)
		c.m.gates.http.Transport = handlerTransport{"shop.test": shop}

		for c.mg.Status.Step < 2 {
			c.tick()
		}

		broken.Store(true)
		c.until(v1alpha1.MigrationRollingBack)
		if took := c.until(v1alpha1.MigrationRolledBack); took > time.Minute {
			t.Errorf("rolled back in %s", took)
		}

		c.expect(10, 0, 20)
		if events := c.drainEvents(); !strings.Contains(events, "Warning GateFailed step 2 of 2 (100%)") ||
			!strings.Contains(events, "Warning RolledBack rolled back: step 2 of 2") {
			t.Errorf("Events\n%s", events)
		}
	})
}

func TestMigrations_PauseAndResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 10, toWest(50, 100))
		w, _ := c.Find("shop", v1alpha1.WorkloadDeployment, "web")
		if !c.m.isMoving(w) {
			t.Error("isMoving = false before the first pass")
		}

		for c.moved < 3 {
			c.tick()
		}

		if !c.m.isMoving(w) {
			t.Error("isMoving = false while pods move")
		}

		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Paused = true })
		c.until(v1alpha1.MigrationPaused)
		for range 20 {
			c.tick() // let the moves in progress finish
		}

		moved := c.moved
		for range 60 {
			c.tick()
		}

		if c.m.isMoving(w) {
			t.Error("a paused Migration moves its workload")
		}

		c.expect(10-moved, moved, moved)
		if moved > 5 {
			t.Errorf("%d pods moved, want at most half", moved)
		}

		c.updateSpec(func(s *v1alpha1.MigrationSpec) { s.Paused = false })
		c.until(v1alpha1.MigrationCompleted)
		c.expect(0, 10, 10)
	})
}

// A Migration continues after a restart at any time, and moves no pod twice.
func TestMigrations_Restarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for every := 1; every < 12; every++ {
			c := newMigrationFixture(t, 6, toWest(30, 100))
			c.mg.Spec.Gate.Soak = &metav1.Duration{Duration: 4 * time.Second}
			for i := range 200 {
				c.tick()
				if i%every == 0 && i < 40 {
					c.restart()
				}
				if c.mg.Status.Phase == v1alpha1.MigrationCompleted {
					break
				}
			}

			if c.mg.Status.Phase != v1alpha1.MigrationCompleted {
				t.Errorf("restarted every %d seconds, it is %s: %s", every, c.mg.Status.Phase, c.mg.Status.Message)
			}
			c.expect(0, 6, 6)
		}
	})
}

func TestMigrations_Refused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 2, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "east"}})
		c.until(v1alpha1.MigrationRefused)
		for range 20 {
			c.tick()
		}
		c.expect(2, 0, 0)
		if events := c.drainEvents(); !strings.Contains(events, "Warning Refused there is no peer east") || strings.Contains(events, "\n") {
			t.Errorf("Events\n%s", events)
		}
	})
}

// No pod moves while the status cannot be written.
func TestMigrations_WaitWhenNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 2, toWest(100))
		c.conflict = true
		for range 30 {
			c.tick()
		}
		c.expect(2, 0, 0)
		c.conflict = false
		c.until(v1alpha1.MigrationCompleted)
		c.expect(0, 2, 2)
	})
}

func TestMigrations_WaitForPDB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMigrationFixture(t, 2, toWest(100))
		for _, pod := range c.pods {
			c.refuse[pod.Name] = true
		}

		for range 60 {
			c.tick()
		}

		c.expect(2, 0, 0)
		if want := "step 1 of 1 (100%): 0 of 2 pods are Ready in west, 2 of 2 in total; a PodDisruptionBudget allows no more evictions now"; c.mg.Status.Message != want {
			t.Errorf("message = %q", c.mg.Status.Message)
		}

		clear(c.refuse)
		c.until(v1alpha1.MigrationCompleted)
		c.expect(0, 2, 2)
	})
}

func TestMigrations_NewestOwns(t *testing.T) {
	workloads := []v1alpha1.MigratedWorkload{{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: "web"}}}
	at := func(name string, age int, phase v1alpha1.MigrationPhase) *v1alpha1.Migration {
		return &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name),
			CreationTimestamp: metav1.NewTime(time.Unix(int64(1000-age), 0))},
			Status: v1alpha1.MigrationStatus{Phase: phase, Workloads: workloads}}
	}

	for want, all := range map[string][]*v1alpha1.Migration{
		"new": {at("new", 1, "Moving"), at("old", 2, "Completed")},
		"old": {at("new", 1, "Refused"), at("old", 2, "Completed")},
		"a":   {at("b", 1, "Moving"), at("a", 1, "Moving")},
	} {
		t.Run(want, func(t *testing.T) {
			m := newMigrationController(Config{REST: &rest.Config{}}, nil, nil)
			if got := migrationOwners(m.latest(all))["shop/Deployment/web"].Name; got != want {
				t.Errorf("%s owns it, want %s", got, want)
			}
		})
	}
}

// The controller watches Migrations and patches their status subresource.
func TestMigrations_Run(t *testing.T) {
	c := newMigrationFixture(t, 1, v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "east"}})
	c.mg.TypeMeta = metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(), Kind: "Migration"}
	patched := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodPatch:
			body, err := io.ReadAll(r.Body)
			patched <- fmt.Sprintf("%s %s %v", r.URL.Path, body, err)
			_ = json.NewEncoder(w).Encode(c.mg)
		case r.URL.Query().Get("sendInitialEvents") != "":
			w.WriteHeader(http.StatusUnprocessableEntity)
		case r.URL.Query().Get("watch") != "":
			<-r.Context().Done()
		default:
			_ = json.NewEncoder(w).Encode(v1alpha1.MigrationList{TypeMeta: metav1.TypeMeta{APIVersion: v1alpha1.GroupVersion.String(),
				Kind: "MigrationList"},
				ListMeta: metav1.ListMeta{ResourceVersion: "1"}, Items: []v1alpha1.Migration{*c.mg}})
		}
	}))
	defer server.Close()

	m := newMigrationController(Config{Client: c.client, REST: &rest.Config{Host: server.URL},
		Policies: fixturePolicies{c}, Events: c.events, Log: zap.NewNop(),
		Clock: clock.RealClock{}}, c, c)
	m.policies = c.m.policies
	m.peerings = noPeerings{}
	m.transfers.client = noTransfers{}
	m.loadNetwork = c.network.Load

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.run(ctx)
	}()

	select {
	case got := <-patched:
		if !strings.HasPrefix(got, "/apis/spillway.dev/v1alpha1/namespaces/shop/migrations/go/status ") ||
			!strings.Contains(got, `"phase":"Refused"`) {
			t.Errorf("patched %s", got)
		}
	case <-ctx.Done():
		t.Error("nothing was written")
	}

	cancel()
	<-done
}

func TestAssignPatch(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u", ResourceVersion: "7"}, Spec: corev1.PodSpec{
		SchedulingGates: []corev1.PodSchedulingGate{{Name: "other"}, {Name: v1alpha1.GatePlacement}},
		Tolerations: []corev1.Toleration{{Key: corev1.TaintNodeNotReady, Operator: "Exists", Effect: "NoExecute",
			TolerationSeconds: new(int64(300))}},
		Affinity: &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "disk",
				Operator: "Exists"}}}}}}},
	}}

	const head = `{"metadata":{"annotations":{"spillway.dev/placement":"so"},"resourceVersion":"7","uid":"u"},"spec":{`
	const away = `{"metadata":{"annotations":{"controller.kubernetes.io/pod-deletion-cost":"-100","spillway.dev/placement":"so"},"resourceVersion":"7","uid":"u"},"spec":{`
	for to, want := range map[string]string{
		placement.Home: head + `"schedulingGates":[{"name":"other"}]}}`,
		"west": away + `"nodeSelector":{"spillway.dev/peer":"west"},"schedulingGates":[{"name":"other"}],"tolerations":[` +
			`{"key":"node.kubernetes.io/not-ready","operator":"Exists","effect":"NoExecute","tolerationSeconds":3153600000},` +
			`{"key":"spillway.dev/virtual-node","operator":"Equal","value":"west","effect":"NoSchedule"},` +
			`{"key":"node.kubernetes.io/network-unavailable","operator":"Exists","effect":"NoSchedule"},` +
			`{"key":"spillway.dev/pool","operator":"Exists","effect":"NoSchedule"}]}}`,
	} {
		t.Run(to, func(t *testing.T) {
			got, err := assignPatch(migration.Assignment{Pod: pod, To: to, Why: "so"})
			if err != nil || cmp.Compare(string(got), want) != 0 {
				t.Errorf("%v\nhave %s\nwant %s", err, got, want)
			}
		})
	}

	anywhere := pod.DeepCopy()
	anywhere.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	if got, err := assignPatch(migration.Assignment{Pod: anywhere, To: placement.Home}); err != nil || !strings.Contains(string(got),
		`{"key":"disk","operator":"Exists"},{"key":"spillway.dev/peer","operator":"DoesNotExist"}`) {
		t.Errorf("one that tolerates peers is not kept at home: %v %s", err, got)
	}
	if len(pod.Spec.SchedulingGates) != 2 || *pod.Spec.Tolerations[0].TolerationSeconds != 300 {
		t.Error("the shared pod was changed")
	}
}
