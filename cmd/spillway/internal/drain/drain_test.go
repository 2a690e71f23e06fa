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
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// newSnapshot returns a snapshot with pods of several kinds in the peer cloud. mutate may be nil.
func newSnapshot(mutate func(pods []corev1.Pod)) snapshot {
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
	if mutate != nil {
		mutate(pods)
	}
	return snapshot{peer: "cloud", pods: pods, namespaces: map[string]namespacePolicies{}}
}

// withPolicy adds an OffloadPolicy, Migrations and the virtual nodes of other peers.
func (snap snapshot) withPolicy(spec v1alpha1.OffloadPolicySpec, migrations []*v1alpha1.Migration, peers ...string) snapshot {
	snap.namespaces["shop"] = namespacePolicies{policies: policy.NewSet([]*v1alpha1.OffloadPolicy{{ObjectMeta: metav1.ObjectMeta{Name: "web"}, Spec: spec}},
		migrations)}
	for _, peer := range peers {
		snap.nodes = append(snap.nodes, virtualNode(peer))
	}
	return snap
}

func virtualNode(peer string) *corev1.Node {
	return new(clustertest.RealNode(peer, clustertest.Labelled(v1alpha1.LabelPeer, peer)))
}

func renderPlan(snap snapshot) string {
	plan := planDrain(snap)
	text := strings.Join(plan.lines(), "\n") + "\n"
	if err := plan.checkSafe(snap.peer); err != nil {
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

	migratedToPeer := newSnapshot(onlyWeb).withPolicy(always,
		[]*v1alpha1.Migration{clustertest.Migrated(func(m *v1alpha1.Migration) { m.Status.Share = 100 })}, "west")
	migratedHome := newSnapshot(onlyWeb).withPolicy(always, []*v1alpha1.Migration{clustertest.Migrated(func(m *v1alpha1.Migration) {
		m.Spec.To = v1alpha1.Destination{Home: true}
		m.Status.Share = 100
	})})
	return map[string]string{
		"drain":                              renderPlan(newSnapshot(nil)),
		"drain, a pod that is being moved":   renderPlan(newSnapshot(func(pods []corev1.Pod) { pods[4].Labels[v1alpha1.LabelMoving] = "uid" })),
		"drain, no pods":                     renderPlan(snapshot{}),
		"drain, the only peer":               renderPlan(newSnapshot(onlyWeb).withPolicy(always, nil)),
		"drain, another peer":                renderPlan(newSnapshot(onlyWeb).withPolicy(always, nil, "west")),
		"drain, another peer is not allowed": renderPlan(newSnapshot(onlyWeb).withPolicy(always, nil, "north")),
		"drain, a Migration to the peer":     renderPlan(migratedToPeer),
		"drain, a Migration to home":         renderPlan(migratedHome),
	}
}

// TestPlan compares the printed plans with testdata/plan.txtar.
func TestPlan(t *testing.T) { golden.Compare(t, "plan", planCases()) }

func TestEvictionTracker_LimitsConcurrency(t *testing.T) {
	snap := newSnapshot(nil)
	var pods []*corev1.Pod
	for i := range snap.pods {
		pods = append(pods, &snap.pods[i])
	}

	e := newEvictionTracker(pods)
	now := time.Unix(0, 0)
	current := podsByUID{}
	for _, pod := range pods {
		current[pod.UID] = pod
	}

	e.markBlocked(pods[0].UID, "budget web-pdb", now.Add(evictionRetryDelay))
	first := e.next(now, 2)
	if len(first) != 2 || first[0] == pods[0] {
		t.Fatalf("first: %v", first)
	}

	for _, pod := range first {
		e.markEvicted(pod.UID)
	}

	if more := e.next(now, 2); len(more) != 0 {
		t.Errorf("too many: %v", more)
	}

	delete(current, first[0].UID)
	if gone := e.observe(current); gone != 1 {
		t.Errorf("%d gone, want 1", gone)
	}
	if diff := cmp.Diff("1 of 6 gone; 1 terminating; 1 waits for budget web-pdb", e.progress()); diff != "" {
		t.Error(diff)
	}
	if next := e.next(now.Add(evictionRetryDelay), 5); len(next) != 4 || next[3] != pods[0] {
		t.Errorf("a retried pod must come last: %v", next)
	}
}

// A node selector that Spillway added, for example to split a workload, is ignored.
