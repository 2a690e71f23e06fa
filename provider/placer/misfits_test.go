package placer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// openNamespaces is a RemotePods in which a label opens every namespace.
type openNamespaces struct{ RemotePods }

func (openNamespaces) Namespace(name string) (*corev1.Namespace, bool) {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelOffload: v1alpha1.OffloadEnabled}}}, true
}

// newLeavingFixture runs the real planner on Ready nodes, under a policy that allows only the peer east.
func newLeavingFixture(t *testing.T, eastCapacity int64, pods ...*corev1.Pod) *burstFixture {
	w := newBurstFixture(t, func(p *v1alpha1.OffloadPolicy) {
		p.Spec.When = v1alpha1.OffloadAlways
		p.Spec.Peers = []v1alpha1.PeerChoice{{Name: "east"}}
	}, pods...)
	w.decide = placement.Decide
	w.cfg.Remote = openNamespaces{}
	w.cfg.Misfit = func(*corev1.Namespace, *corev1.Pod) string { return "" }

	for _, n := range w.caches.nodes {
		capacity := int64(100)
		if n.Name == "spillway-east" {
			capacity = eastCapacity
		}
		n.Status.Allocatable = corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(capacity, resource.DecimalSI)}
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		if err := w.client.Tracker().Add(n); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

func controlledBy(kind string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		ownedBy(kind, "web")(pod)
		pod.OwnerReferences[0].APIVersion = map[string]string{"ReplicaSet": "apps/v1", "StatefulSet": "apps/v1", "Job": "batch/v1"}[kind]
		pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey] = "1a"
	}
}

func TestMisfits(t *testing.T) {
	for name, row := range map[string]struct {
		kind     string
		capacity int64
		starting bool // a replacement is not Ready yet
		want     string
	}{
		"the new place is full":            {kind: "ReplicaSet"},
		"a replacement starts first":       {kind: "ReplicaSet", capacity: 9, want: "Release web-0"},
		"a replacement is not Ready":       {kind: "ReplicaSet", capacity: 9, starting: true},
		"a StatefulSet stops one pod":      {kind: "StatefulSet", capacity: 9, want: "Evict web-3"},
		"a StatefulSet without capacity":   {kind: "StatefulSet"},
		"a Job finishes":                   {kind: "Job", capacity: 9},
		"another controller":               {kind: "CloneSet", capacity: 9, want: "Evict web-3"},
		"another controller, not complete": {kind: "CloneSet", capacity: 9, starting: true},
	} {
		t.Run(name, func(t *testing.T) {
			var pods []*corev1.Pod
			workload := placement.Workload{Kind: row.kind, Replicas: 4}
			for i := range 4 {
				pods = append(pods, webPod(fmt.Sprint("web-", i), controlledBy(row.kind), runsOn("spillway-west")))
				workload.Members = append(workload.Members, placement.Member{Pod: pods[i], Place: "west"})
			}

			if row.starting {
				pods[0].Spec.NodeName = "spillway-east"
				pods[0].Status = corev1.PodStatus{}
			}

			w := newLeavingFixture(t, row.capacity, pods...)
			w.cfg.Misfit = func(_ *corev1.Namespace, pod *corev1.Pod) string {
				return map[string]string{"spillway-west": "not allowed"}[pod.Spec.NodeName]
			}
			if pods[0].OwnerReferences[0].APIVersion == "apps/v1" {
				w.caches.workloads["web"] = workload
			}

			w.reconcile(t.Context())
			if first, _, _ := strings.Cut(strings.Join(w.mover.moved, ""), ":"); first != row.want || len(w.mover.moved) > 1 {
				t.Errorf("got %q, want %q", w.mover.moved, row.want)
			}
			if !(&Placer{cfg: w.cfg}).mayHaveToLeave(t.Context(), pods) {
				t.Error("misfits do not start the informers")
			}
		})
	}
}

func TestPodWithoutTwin(t *testing.T) {
	unchanged := func(*corev1.Pod) {}
	withoutPolicy := func(selector map[string]string) func(*corev1.Pod) {
		return func(pod *corev1.Pod) {
			pod.Labels = nil
			pod.Spec.NodeSelector = selector
		}
	}
	for name, row := range map[string]struct {
		reason            string
		capacity          int64
		change            func(*corev1.Pod)
		starts, takenBack bool
	}{
		"not allowed":                 {removal.ReasonNotAllowed, 1, unchanged, true, true},
		"not allowed, and no place":   {removal.ReasonNotAllowed, 0, unchanged, true, false},
		"not allowed, of a Job":       {removal.ReasonNotAllowed, 1, controlledBy("Job"), true, true},
		"not allowed, of a workflow":  {removal.ReasonNotAllowed, 1, controlledBy("Workflow"), false, false},
		"pending in a former peer":    {v1alpha1.ReasonTwinUnschedulable, 1, unchanged, true, true},
		"a removed pool":              {removal.ReasonPoolRemoved, 0, unchanged, true, true},
		"refused, and home fits it":   {v1alpha1.ReasonTwinRefused, 0, withoutPolicy(nil), true, true},
		"refused, and needs the GPU":  {v1alpha1.ReasonTwinRefused, 1, withoutPolicy(map[string]string{"gpu": "a100"}), true, false},
		"refused, and names its peer": {v1alpha1.ReasonTwinRefused, 1, withoutPolicy(map[string]string{v1alpha1.LabelPeer: "west"}), false, false},
	} {
		t.Run(name, func(t *testing.T) {
			pod := webPod("web-0", controlledBy("StatefulSet"), row.change)
			pod.Spec.NodeName = "spillway-west"
			pod.Spec.Tolerations = policy.ToleratePeer(nil, "west")
			w := newLeavingFixture(t, row.capacity, pod)
			pod.Status.Conditions = []corev1.PodCondition{{
				Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse, Reason: row.reason, LastTransitionTime: metav1.NewTime(w.clock.Now()),
			}}

			w.reconcile(t.Context())
			if patches := w.patches(); len(patches) > 0 {
				t.Errorf("patched at once: %q", patches)
			}

			w.clock.Step(30 * time.Second)
			w.reconcile(t.Context())
			if patches := w.patches(); strings.Contains(fmt.Sprint(patches), v1alpha1.AnnotationTakeBack) != row.takenBack {
				t.Errorf("got %q, want a take-back: %t", patches, row.takenBack)
			}
			if starts := (&Placer{cfg: w.cfg}).mayHaveToLeave(t.Context(), w.caches.pods); starts != row.starts {
				t.Errorf("starts the informers: %t", starts)
			}
		})
	}
}
