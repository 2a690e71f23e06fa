package migration

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestAdvance_RestoredMigrationDoesNotStartAgain(t *testing.T) {
	for phase, gate := range map[v1alpha1.MigrationPhase]GateState{v1alpha1.MigrationCompleted: GateHolds, v1alpha1.MigrationRolledBack: GateFails} {
		t.Run(string(phase), func(t *testing.T) {
			x := newFixture(2, 100)
			x.gate.State = gate
			x.until(t, phase)
			before := x.m.Status
			x.m.Annotations = map[string]string{v1alpha1.AnnotationFinalStatus: FinalStatus(x.m, func(v1alpha1.WorkloadName) bool { return true })}
			x.m.Status = v1alpha1.MigrationStatus{}
			x.moves = 0

			for range 5 {
				x.tick()
			}

			if s := x.m.Status; s.Phase != phase || x.moves > 0 || !cmp.Equal(s.Workloads, before.Workloads) {
				t.Errorf("%s: after a restore, it has made %d moves, and has the status %+v", phase, x.moves, s)
			}
			if stalled := meta.IsStatusConditionTrue(x.m.Status.Conditions, v1alpha1.ConditionStalled); stalled != (gate == GateFails) {
				t.Errorf("%s: Stalled is %t", phase, stalled)
			}

			x.m.Name = "copy"
			x.m.Status = v1alpha1.MigrationStatus{}
			x.tick()
			if x.m.Status.Phase != v1alpha1.MigrationMoving {
				t.Errorf("%s: a copy under another name is %s", phase, x.m.Status.Phase)
			}
		})
	}
}

func TestCheck_ListsPodsLeftBehind(t *testing.T) {
	pod := func(name, app, place, kind, hashLabel string) *corev1.Pod {
		p := podAt(app, place)
		p.Name = name
		p.Labels[hashLabel] = "1"
		if kind != "" {
			p.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Name: app + "-1", Controller: new(true)}}
		}
		return p
	}

	in := newInput()
	in.Pods = []*corev1.Pod{
		pod("web", "web", "", "ReplicaSet", appsv1.DefaultDeploymentUniqueLabelKey), pod("canary", "web", "", "ReplicaSet", "rollouts-pod-template-hash"),
		pod("db", "db", "full", "Cluster", "x"), pod("debug", "debug", "", "", "x"), pod("run", "report", "", "Job", "x"),
		pod("there", "db", "west", "Cluster", "x"), pod("idle", "agent", "full", "DaemonSet", "x"),
	}

	if got := Check(in).LeftBehind; got != nil {
		t.Errorf("a Migration of one Deployment lists %q", got)
	}

	in.Spec.Workloads = v1alpha1.WorkloadChoice{All: true}
	want := []string{"canary (ReplicaSet web-1) stays at home", "db (Cluster db-1) stays in full", "debug (no controller) stays at home",
		"run (Job report-1) stays at home"}
	if diff := cmp.Diff(want, Check(in).LeftBehind); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
