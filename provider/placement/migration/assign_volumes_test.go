package migration

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

func always(c volumes.Constraint, peer string) PodVolumes {
	return func(*corev1.Pod) volumes.Verdict { return volumes.Verdict{Constraint: c, Peer: peer} }
}

// withPendingPod returns a Migration at a share, and its workload with one pending pod that has a PVC.
func withPendingPod(share int32) (*v1alpha1.Migration, []placement.Workload, *placement.Member) {
	x := newFixture(1, 100)
	x.m.Status = v1alpha1.MigrationStatus{Share: share, Workloads: []v1alpha1.MigratedWorkload{{WorkloadName: x.m.Spec.Workloads.Names[0]}}}
	member := &x.w.Members[0]
	member.Spec.NodeName = ""
	member.Spec.Volumes = mounting("uploads")
	member.Status.Conditions = nil
	return x.m, []placement.Workload{x.w}, member
}

func TestAssignWithVolumes(t *testing.T) {
	for name, row := range map[string]struct {
		share   int32
		volumes PodVolumes
		rules   Residency
		want    string
	}{
		"at home, although all should leave": {100, always(volumes.CannotFollow, ""), nil, "home"},
		"in the peer, during a rollback":     {0, always(volumes.BoundInPeer, "west"), nil, "west"},
		"held":                               {100, always(volumes.Held, ""), nil, "gated"},
		"not created yet":                    {100, always(volumes.Unknown, ""), nil, "gated"},
		"provisioned where the pod goes":     {100, always(volumes.None, ""), nil, "west"},
		"in a forbidden peer":                {100, always(volumes.BoundInPeer, "west"), excludedPeer("west"), "gated"},
	} {
		t.Run(name, func(t *testing.T) {
			m, workloads, pod := withPendingPod(row.share)
			pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
			got := "gated"
			for _, a := range AssignWithVolumes(m, workloads, row.rules, row.volumes) {
				got = placeName(a.To)
			}
			if got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}

func TestStrandedWithVolumes(t *testing.T) {
	for name, row := range map[string]struct {
		volumes PodVolumes
		evicted bool
	}{
		"its volume is being switched":       {always(volumes.Held, ""), false},
		"its volume is in the unpeered peer": {always(volumes.BoundInPeer, "west"), false},
		"it has no volume yet":               {always(volumes.None, ""), true},
	} {
		t.Run(name, func(t *testing.T) {
			m, workloads, pod := withPendingPod(100)
			pod.Place = "west"
			m.Status.Unpeered = []string{"west"}
			pod.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "assigned"}
			pod.OwnerReferences = []metav1.OwnerReference{{Controller: new(true)}}
			if got := StrandedWithVolumes(m, workloads, row.volumes); len(got) > 0 != row.evicted {
				t.Errorf("moves = %v", got)
			}
		})
	}
}

// A Migration without spec.volumes does not evict a pod whose replacement would come back to the same place.
func TestAdvance_LeavesPodsWithTheirVolumes(t *testing.T) {
	x := newFixture(1, 100)
	x.until(t, completed)
	x.w.Members[0].Spec.Volumes = mounting("uploads")
	x.m.Spec.Rollback = true
	x.until(t, rollingBack)

	next := func(volumesOf PodVolumes) ([]placement.Move, string) {
		status, placements := Advance(x.m, View{Workloads: []placement.Workload{x.w}, PodVolumes: volumesOf}, x.now.Add(time.Minute))
		moves, _ := placement.Next(placements[0].Workload, placements[0].Wish, x.now)
		return moves, status.Message
	}

	if moves, message := next(always(volumes.BoundInPeer, "west")); len(moves) > 0 ||
		!strings.Contains(message, "pod web stays in west with its volumes") {
		t.Errorf("moves %v, message %q", moves, message)
	}
	if moves, _ := next(always(volumes.CannotFollow, "")); len(moves) != 1 || moves[0].Kind != placement.Evict {
		t.Errorf("moves to the volume are %v, want an eviction without surge", moves)
	}
}
