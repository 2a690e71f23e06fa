package placer

import (
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// followVolumes returns the PVCs held, moved (to west), returned, and aborted (at home). Their volumes were created at
// the Unix time 1000.
func followVolumes() *volumes.Snapshot {
	s := &volumes.Snapshot{}
	for _, name := range []string{"held", "moved", "returned", "aborted"} {
		pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name},
			Spec: corev1.PersistentVolumeClaimSpec{VolumeName: name}}
		pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.Unix(1000, 0),
			Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: "t"}}}
		switch name {
		case "held":
			pvc.Annotations = map[string]string{v1alpha1.AnnotationTransferHold: "t"}
		case "moved":
			pv.Labels = map[string]string{v1alpha1.LabelPeer: "west"}
		case "aborted":
			pv.Annotations = nil
		}

		s.PVCs = append(s.PVCs, pvc)
		s.PVs = append(s.PVs, pv)
	}

	return s
}

// followOutcome runs one pass for a pending pod of StatefulSet db, and summarizes what happened to it.
func followOutcome(t *testing.T, set policy.Set, pvc string, changes ...func(*corev1.Pod)) string {
	t.Helper()
	pod := webPod("db-0", append([]func(*corev1.Pod){func(p *corev1.Pod) {
		p.CreationTimestamp = metav1.Unix(900, 0)
		p.Status.Phase = corev1.PodPending
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", Controller: new(true)}}
		p.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc}}}}
	}}, changes...)...)

	w := newBurstFixture(t, nil, pod)
	evicted := false
	w.decide = placement.Decide
	w.policies.sets["shop"] = set.WithVolumes(followVolumes())
	w.client.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		evicted = a.GetSubresource() == "eviction"
		return true, nil, nil
	})
	w.reconcile(t.Context())

	got, err := w.client.CoreV1().Pods("shop").Get(t.Context(), pod.Name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}

	var parts []string
	for part, applies := range map[string]bool{
		"evicted": evicted, "gated": placement.Gated(got), "patched": len(w.patches()) > 0,
		"selects-west":   got.Spec.NodeSelector[v1alpha1.LabelPeer] == "west",
		"tolerates-west": slices.ContainsFunc(got.Spec.Tolerations, func(t corev1.Toleration) bool { return t.Value == "west" }),
	} {
		if applies {
			parts = append(parts, part)
		}
	}

	slices.Sort(parts)
	for _, event := range w.drainEvents() {
		parts = append(parts, strings.Join(strings.Fields(event)[:2], "/"))
	}
	return strings.Join(parts, " ")
}

func TestBursts_PodsFollowVolumes(t *testing.T) {
	type changes = []func(*corev1.Pod)
	gated := func(p *corev1.Pod) {
		withGate(p)
		p.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "waits"}
	}
	tolerating := func(p *corev1.Pod) { p.Spec.Tolerations = policy.TolerateAllPools(policy.ToleratePeer(nil, "west")) }
	keptAtHome := func(p *corev1.Pod) {
		tolerating(p)
		p.Spec.Affinity = policy.HomeAffinity(p)
	}
	selecting := func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "west"} }
	later := func(p *corev1.Pod) { p.CreationTimestamp.Time = p.CreationTimestamp.Add(time.Hour) }
	on := func(node string) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.NodeName = node } }
	mover := func(p *corev1.Pod) { p.Labels[v1alpha1.LabelVolumeTransfer] = "t" }
	for name, row := range map[string]struct {
		pvc     string
		changes changes
		want    string
	}{
		"held":                       {"held", changes{gated}, "gated Normal/WaitingForTransfer"},
		"moved":                      {"moved", changes{gated}, "patched selects-west tolerates-west Normal/FollowsVolume"},
		"brought home":               {"returned", changes{gated}, "patched Normal/FollowsVolume"},
		"the transfer was aborted":   {"aborted", changes{gated}, "patched Normal/FollowsVolume"},
		"it missed the webhook":      {"moved", changes{markUnschedulable}, "patched tolerates-west Normal/FollowsVolume"},
		"it was repaired":            {"moved", changes{markUnschedulable, tolerating}, "tolerates-west"},
		"it was kept at home before": {"moved", changes{keptAtHome}, "evicted tolerates-west Normal/FollowsVolume"},
		"it was sent away before":    {"returned", changes{selecting}, "evicted selects-west Normal/FollowsVolume"},
		"its template sends it away": {"returned", changes{selecting, later}, "selects-west Warning/PVCCannotFollow"},
		"bound at the source":        {"moved", changes{on("home-1")}, "evicted Normal/FollowsVolume"},
		"bound at the destination":   {"moved", changes{on("spillway-west")}, ""},
		"a mover":                    {"aborted", changes{mover, markUnschedulable}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			for _, when := range []v1alpha1.OffloadWhen{"", v1alpha1.OffloadAlways, v1alpha1.OffloadBurst, v1alpha1.OffloadNever} {
				var policies []*v1alpha1.OffloadPolicy
				if when != "" {
					policies = append(policies, burstPolicy())
					policies[0].Spec.When = when
				}
				if got := followOutcome(t, policy.NewSet(policies, nil), row.pvc, row.changes...); got != row.want {
					t.Errorf("%s, policy %q: got %q, want %q", name, when, got, row.want)
				}
			}
		})
	}

	m := &v1alpha1.Migration{Spec: v1alpha1.MigrationSpec{To: v1alpha1.Destination{Peer: "west"}}}
	m.Status.Phase = v1alpha1.MigrationMoving
	m.Status.Workloads = []v1alpha1.MigratedWorkload{{WorkloadName: v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadStatefulSet, Name: "db"}}}
	migrating := policy.NewSet(nil, []*v1alpha1.Migration{m})
	if got := followOutcome(t, migrating, "moved", gated); got != "gated" {
		t.Errorf("a gated pod is not left to its Migration: %s", got)
	}
	if got := followOutcome(t, migrating, "moved", markUnschedulable); !strings.Contains(got, "tolerates-west") {
		t.Errorf("a pod of a Migration that missed the webhook is not repaired: %s", got)
	}
}

func TestBursts_PodWithTransferredVolumeDoesNotComeHome(t *testing.T) {
	pod := webPod("db-0", ownedBy("StatefulSet", "db"), sentTo("west"), runsOn("spillway-west"))
	pod.Spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "moved"}}}}
	w := newBurstFixture(t, nil, pod)
	w.caches.workloads["db"] = placement.Workload{Kind: kindStatefulSet, Name: "db"}
	w.reconcile(t.Context())
	if w.lastInput.Pods[0].Movable {
		t.Error("the pod is movable")
	}
}
