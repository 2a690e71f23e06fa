//go:build linux

package moves

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placer"
)

const (
	namespace   = "shop"
	west        = "west"
	waitTimeout = 2 * time.Minute // of each wait
)

// fixture is a cluster with local nodes and nodes that stand in for a peer.
type fixture struct {
	*testing.T
	client      kubernetes.Interface
	caches      *placer.Caches
	mover       placer.Mover
	changed     chan struct{}
	destination string       // of new pods
	minReady    atomic.Int64 // the lowest number of Ready pods seen during the last runMoves
}

func TestMoves(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}

	l, err := lab.Up(t.Context(), lab.Options{Clusters: []lab.ClusterOptions{{Name: "home", Simulated: []lab.NodeGroup{
		{Prefix: "home", Count: 2}, {Prefix: "west", Count: 2, Labels: map[string]string{v1alpha1.LabelPeer: west}, Taints: []corev1.Taint{
			{Key: v1alpha1.TaintVirtualNode, Value: west, Effect: corev1.TaintEffectNoSchedule},
		}},
	}}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	client, err := kubernetes.NewForConfig(l.Cluster("home").Config())
	if err != nil {
		t.Fatal(err)
	}

	_, err = client.CoreV1().Namespaces().Create(t.Context(),
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}

	for name, test := range map[string]func(*fixture){"Deployment": testDeployment, "ReverseMidway": testReverseMidway,
		"StatefulSet": testStatefulSet} {
		t.Run(name, func(t *testing.T) {
			f := &fixture{T: t, client: client, mover: placer.NewMover(client, record.NewFakeRecorder(1000)),
				changed: make(chan struct{}, 1)}
			f.caches = placer.NewCaches(client, func() {
				select {
				case f.changed <- struct{}{}:
				default:
				}
			})

			ctx, stop := context.WithCancel(t.Context())
			stopped := make(chan struct{})
			go func() {
				f.caches.Run(ctx)
				close(stopped)
			}()
			defer func() {
				stop()
				<-stopped
			}()
			test(f)
		})
	}
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// place removes the scheduling gate from the workload's pods and directs them to the current destination.
func (f *fixture) place(found placement.Workload) {
	f.Helper()
	for _, m := range found.Members {
		if len(m.Spec.SchedulingGates) == 0 {
			continue
		}

		spec := map[string]any{"schedulingGates": nil}
		if f.destination != placement.Home {
			spec["nodeSelector"] = map[string]string{v1alpha1.LabelPeer: f.destination}
			spec["tolerations"] = append(m.Spec.Tolerations, corev1.Toleration{Key: v1alpha1.TaintVirtualNode, Value: f.destination})
		}

		patch, err := json.Marshal(map[string]any{"spec": spec})
		f.must(err)
		_, err = f.client.CoreV1().Pods(namespace).Patch(f.Context(), m.Name, types.MergePatchType, patch, metav1.PatchOptions{})
		if !apierrors.IsNotFound(err) {
			f.must(err)
		}
	}
}

func template(app string) (*metav1.LabelSelector, corev1.PodTemplateSpec) {
	labels := map[string]string{"app": app}
	return &metav1.LabelSelector{MatchLabels: labels}, corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{Labels: labels},
		Spec: corev1.PodSpec{
			TerminationGracePeriodSeconds: new(int64(1)), Containers: []corev1.Container{{Name: "c", Image: "none"}},
			SchedulingGates: []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}},
		},
	}
}

// createDeployment creates a Deployment with a PodDisruptionBudget that allows no disruption, and waits until its pods
// are Ready.
func (f *fixture) createDeployment(name string, replicas int32) {
	selector, pods := template(name)
	_, err := f.client.AppsV1().Deployments(namespace).Create(f.Context(), &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       appsv1.DeploymentSpec{Replicas: &replicas, Selector: selector, Template: pods},
	}, metav1.CreateOptions{})
	f.must(err)
	_, err = f.client.PolicyV1().PodDisruptionBudgets(namespace).Create(f.Context(), &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       policyv1.PodDisruptionBudgetSpec{Selector: selector, MinAvailable: new(intstr.FromInt32(replicas))},
	}, metav1.CreateOptions{})
	f.must(err)
	f.runMoves(v1alpha1.WorkloadDeployment, name, placement.DesiredPlacement{To: placement.Home, Count: int(replicas)}, nil)
	f.waitFor("all pods are Ready", func() bool {
		found, _ := f.caches.Find(namespace, v1alpha1.WorkloadDeployment, name)
		ready := slices.DeleteFunc(found.Members, func(m placement.Member) bool { return !placement.Ready(m.Pod) })
		return len(ready) == int(replicas)
	})
}

// runMoves applies moves until the workload has the desired placement or shouldStop returns true, and returns the
// moves. It sets minReady, which also counts pods that were released from their ReplicaSet.
func (f *fixture) runMoves(kind v1alpha1.WorkloadKind, name string, desired placement.DesiredPlacement,
	shouldStop func(moves []string) bool) []string {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), waitTimeout)
	defer cancel()

	f.minReady.Store(1 << 30)
	var log []string
	for {
		select {
		case <-ctx.Done():
			f.Fatalf("%s %s: desired placement not reached after %s; moves %q\n%s", kind, name, waitTimeout, log, f.describe(kind, name))
		case <-f.changed:
		case <-time.After(200 * time.Millisecond): // a PodDisruptionBudget's status may have changed
		}

		found, ok := f.caches.Find(namespace, kind, name)
		if !ok || !f.caches.Synced() {
			continue
		}

		f.recordReady(found)
		f.place(found)
		moves, done := placement.Next(found, desired, time.Now())
		for _, m := range moves {
			refused, err := f.mover.Move(ctx, m)
			f.must(err)
			if !refused {
				log = append(log, string(m.Kind)+" "+m.Pod.Name)
			}
		}

		if done || (shouldStop != nil && shouldStop(log)) {
			return log
		}
	}
}

// describe returns the workload's pods and the PodDisruptionBudgets for a failure message.
func (f *fixture) describe(kind v1alpha1.WorkloadKind, name string) string {
	var b strings.Builder
	found, _ := f.caches.Find(namespace, kind, name)
	for _, m := range found.Members {
		fmt.Fprintf(&b, "%s at %q ready %v terminating %v labels %v\n", m.Name, m.Place, placement.Ready(m.Pod),
			m.DeletionTimestamp, m.Labels)
	}

	budgets, err := f.client.PolicyV1().PodDisruptionBudgets(namespace).List(f.Context(), metav1.ListOptions{})
	if err != nil {
		fmt.Fprintf(&b, "budgets: %v\n", err)
		return b.String()
	}

	for i := range budgets.Items {
		fmt.Fprintf(&b, "budget %s: %+v\n", budgets.Items[i].Name, budgets.Items[i].Status)
	}
	return b.String()
}

func (f *fixture) recordReady(found placement.Workload) {
	ready := int64(0)
	for _, m := range found.Members {
		if placement.Ready(m.Pod) {
			ready++
		}
	}
	f.minReady.Store(min(f.minReady.Load(), ready))
}

// expectMoves checks the number of distinct moves in log.
func (f *fixture) expectMoves(log []string, want int) {
	f.Helper()
	seen := map[string]bool{}
	for _, m := range log {
		seen[m] = true // a stale cache can repeat a move
	}
	if len(seen) != want {
		text, _ := json.Marshal(log)
		f.Errorf("%d moves, want %d: %s", len(seen), want, text)
	}
}

// testDeployment moves all pods to the peer and back under a PodDisruptionBudget that allows no disruption.
func testDeployment(f *fixture) {
	f.createDeployment("web", 6)
	for _, to := range []string{west, placement.Home} {
		f.destination = to
		log := f.runMoves(v1alpha1.WorkloadDeployment, "web", placement.DesiredPlacement{To: to, Count: 6, AtOnce: 2, Why: "Because."}, nil)
		f.expectMoves(log, 12) // each pod is released and then evicted
		if n := f.minReady.Load(); n < 6 {
			f.Errorf("to %q: %d Ready pods of 6", to, n)
		}
	}
}

// testReverseMidway changes the destination back to home during a move. Released pods that still run must be adopted
// again.
func testReverseMidway(f *fixture) {
	f.createDeployment("turn", 4)
	f.destination = "north" // a peer without nodes
	desired := placement.DesiredPlacement{To: f.destination, Count: 4, AtOnce: 2, Why: "Because."}
	f.runMoves(v1alpha1.WorkloadDeployment, "turn", desired, func(moves []string) bool { return len(moves) >= 2 })

	f.waitFor("the ReplicaSet has created replacements", func() bool {
		found, _ := f.caches.Find(namespace, v1alpha1.WorkloadDeployment, "turn")
		f.place(found)
		return len(found.Members) == 6 &&
			!slices.ContainsFunc(found.Members, func(m placement.Member) bool { return len(m.Spec.SchedulingGates) > 0 })
	})

	f.destination = placement.Home
	desired.To = placement.Home
	before, _ := f.caches.Find(namespace, v1alpha1.WorkloadDeployment, "turn")
	f.runMoves(v1alpha1.WorkloadDeployment, "turn", desired, nil)
	if n := f.minReady.Load(); n < 4 {
		f.Errorf("%d Ready pods of 4", n)
	}

	old := map[types.UID]bool{}
	for _, m := range before.Members {
		old[m.UID] = placement.Ready(m.Pod)
	}

	after, _ := f.caches.Find(namespace, v1alpha1.WorkloadDeployment, "turn")
	for _, m := range after.Members {
		if m.DeletionTimestamp == nil && !old[m.UID] {
			f.Errorf("pod %s is new, although no pod had to move", m.Name)
		}
		if owner := metav1.GetControllerOf(m.Pod); owner == nil || m.Labels[v1alpha1.LabelMoving] != "" {
			f.Errorf("pod %s was not adopted again: labels %v, owner %v", m.Name, m.Labels, owner)
		}
	}
}

func (f *fixture) waitFor(what string, condition func() bool) {
	f.Helper()
	deadline := time.After(waitTimeout)
	for !condition() {
		select {
		case <-deadline:
			f.Fatalf("%s: timed out after %s", what, waitTimeout)
		case <-f.changed:
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// testStatefulSet checks that a StatefulSet moves one ordinal at a time, the highest first.
func testStatefulSet(f *fixture) {
	selector, pods := template("db")
	_, err := f.client.AppsV1().StatefulSets(namespace).Create(f.Context(), &appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Name: "db"},
		Spec:       appsv1.StatefulSetSpec{Replicas: new(int32(3)), Selector: selector, Template: pods, ServiceName: "db"},
	}, metav1.CreateOptions{})
	f.must(err)

	desired := placement.DesiredPlacement{To: placement.Home, Count: 3, AtOnce: 3, Why: "Because."}
	f.runMoves(v1alpha1.WorkloadStatefulSet, "db", desired, nil)
	for _, to := range []string{west, placement.Home} {
		f.destination = to
		desired.To = to
		log := f.runMoves(v1alpha1.WorkloadStatefulSet, "db", desired, nil)
		f.expectMoves(log, 3)
		if n := f.minReady.Load(); n < 2 {
			f.Errorf("to %q: %d Ready pods of 3", to, n)
		}
		if log[0] != "Evict db-2" || log[len(log)-1] != "Evict db-0" {
			f.Errorf("to %q: moves %q, want the highest ordinal first", to, log)
		}
	}
}
