package drain

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/golden"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// manyPods are pods on the virtual node of cloud.
func manyPods(change func(pods []corev1.Pod)) drainFacts {
	yes := true
	var pods []corev1.Pod
	for _, name := range []string{"web-a", "web-b", "job-a", "agent", "bare", "over"} {
		kind := map[string]string{"web-a": "ReplicaSet", "web-b": "ReplicaSet", "job-a": "Job", "agent": "DaemonSet"}[name]
		pod := corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name),
			Labels: map[string]string{"app": strings.Split(name, "-")[0], "pod-template-hash": "7"}}}
		if kind != "" {
			pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: kind, Name: "web-7", Controller: &yes}}
		}
		pods = append(pods, pod)
	}
	pods[1].Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
	pods[5].Status.Phase = corev1.PodSucceeded
	if change != nil {
		change(pods)
	}
	return drainFacts{peer: "cloud", pods: pods, namespaces: map[string]governedNamespace{}}
}

// ruled has policies govern the pods of f, and other peers there.
func (f drainFacts) ruled(spec v1alpha1.OffloadPolicySpec, migrations []*v1alpha1.Migration, peers ...string) drainFacts {
	f.namespaces["shop"] = governedNamespace{policies: policy.NewSet([]*v1alpha1.OffloadPolicy{{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: spec}},
		migrations)}
	for _, peer := range peers {
		f.others = append(f.others, corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: peer, Labels: map[string]string{v1alpha1.LabelPeer: peer}}})
	}
	return f
}

func drained(f drainFacts) string {
	plan := planDrain(f)
	text := strings.Join(plan.lines(), "\n") + "\n"
	if err := plan.refusal(f.peer); err != nil {
		text += "refused: " + err.Error() + "\n"
	}
	return text
}

func planCases() map[string]string {
	always := v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways, Peers: []v1alpha1.PeerChoice{{Name: "cloud"}, {Name: "west"}}}
	onlyWeb := func(pods []corev1.Pod) {
		for i := range pods {
			pods[i].OwnerReferences = pods[0].OwnerReferences
		}
	}
	stays := manyPods(onlyWeb).ruled(always, []*v1alpha1.Migration{clustertest.Migrated(func(m *v1alpha1.Migration) { m.Status.Share = 100 })}, "west")
	goes := manyPods(onlyWeb).ruled(always, []*v1alpha1.Migration{clustertest.Migrated(func(m *v1alpha1.Migration) {
		m.Spec.To,
			m.Status.Share = v1alpha1.Destination{Home: true}, 100
	})})
	return map[string]string{
		"drain":                            drained(manyPods(nil)),
		"drain, a pod that is being moved": drained(manyPods(func(pods []corev1.Pod) { pods[4].Labels[v1alpha1.LabelMoving] = "uid" })),
		"drain, nothing there":             drained(drainFacts{}),
		"drain, the only peer":             drained(manyPods(onlyWeb).ruled(always, nil)),
		"drain, another peer":              drained(manyPods(onlyWeb).ruled(always, nil, "west")),
		"drain, another peer is no choice": drained(manyPods(onlyWeb).ruled(always, nil, "north")),
		"drain, a Migration holds":         drained(stays),
		"drain, a Migration takes away":    drained(goes),
	}
}

// TestPlan compares the printed plans with testdata/plan.txtar.
func TestPlan(t *testing.T) { golden.Compare(t, "plan", planCases()) }

func TestEvictions_NeverMoreThanAllowed(t *testing.T) {
	f := manyPods(nil)
	var pods []*corev1.Pod
	for i := range f.pods {
		pods = append(pods, &f.pods[i])
	}
	e, now := newEvictions(pods), time.Unix(0, 0)
	here := present{}
	for _, pod := range pods {
		here[pod.UID] = pod
	}
	e.heldBy(pods[0].UID, "budget web-pdb", now.Add(evictAgain))
	first := e.next(now, 2)
	if len(first) != 2 || first[0] == pods[0] {
		t.Fatalf("first: %v", first)
	}
	for _, pod := range first {
		e.went(pod.UID)
	}
	if more := e.next(now, 2); len(more) != 0 {
		t.Errorf("too many: %v", more)
	}
	delete(here, first[0].UID)
	if gone := e.see(here); gone != 1 {
		t.Errorf("%d gone, want 1", gone)
	}
	if diff := cmp.Diff("1 of 6 gone; 1 on their way; 1 waits for budget web-pdb", e.words()); diff != "" {
		t.Error(diff)
	}
	if next := e.next(now.Add(evictAgain), 5); len(next) != 4 || next[3] != pods[0] {
		t.Errorf("after the pause, those that were asked for come last: %v", next)
	}
}

// TestSelectedPeer: a selector that Spillway wrote, to divide a workload for example, is none of the pod's author.
func TestSelectedPeer(t *testing.T) {
	pod := &corev1.Pod{Spec: corev1.PodSpec{NodeSelector: map[string]string{v1alpha1.LabelPeer: "cloud"}}}
	if got := SelectedPeer(pod); got != "cloud" {
		t.Errorf("by its author: %q", got)
	}
	pod.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "Migration shop/go keeps 50% of deployment/web in cloud: this one goes to cloud"}
	if got := SelectedPeer(pod); got != "" {
		t.Errorf("by Spillway: %q", got)
	}
}
