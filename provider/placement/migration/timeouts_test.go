package migration

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// A step without pods proves nothing. It waits for pods, and that time does not count toward the timeout.
func TestAdvance_NoPods(t *testing.T) {
	x := newFixture(4, 25, 100)
	x.until(t, v1alpha1.MigrationGating)
	pods := x.w.Members
	x.w.Replicas = 0
	x.w.Members = nil

	for range 1000 {
		x.tick()
	}

	if s := x.m.Status; s.Phase != v1alpha1.MigrationMoving || s.Step != 1 || !strings.Contains(s.Message, "no pods now") {
		t.Fatalf("without pods it is %s in step %d: %s", s.Phase, s.Step, s.Message)
	}

	x.w.Replicas = 4
	x.w.Members = pods
	x.until(t, v1alpha1.MigrationCompleted)
}

// stepTimeout limits the time without another pod becoming Ready at the destination, not the whole step.
func TestAdvance_ProgressResetsTimeout(t *testing.T) {
	x := newFixture(8, 100)
	x.m.Spec.StepTimeout = &metav1.Duration{Duration: 30 * time.Second}
	slow := func(i int) { // pod i takes 20 seconds to become Ready
		for range 20 {
			x.tick()
			for j := range x.w.Members {
				if m := &x.w.Members[j]; m.Place != placement.Home && j >= i {
					m.Status.Conditions = nil
				}
			}
		}
		x.w.Members[i].Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	}

	for i := range 8 {
		slow(i)
		if x.m.Status.Phase == v1alpha1.MigrationRollingBack {
			t.Fatalf("rolls back after %d pods: %s", i, x.m.Status.Message)
		}
	}

	x.until(t, v1alpha1.MigrationCompleted)
	x = newFixture(8, 100)
	x.m.Spec.StepTimeout = &metav1.Duration{Duration: 30 * time.Second}
	x.stuck = true
	if took := x.until(t, v1alpha1.MigrationRollingBack); took > 35*time.Second {
		t.Errorf("without progress it rolls back after %s", took)
	}
}

// A pod whose readiness flaps does not count as progress.
func TestAdvance_CrashLoop(t *testing.T) {
	x := newFixture(4, 100)
	x.m.Spec.StepTimeout = &metav1.Duration{Duration: time.Minute}
	for i := range 400 {
		x.tick()
		if x.m.Status.Phase == v1alpha1.MigrationRollingBack {
			return
		}
		for j := range x.w.Members {
			if m := &x.w.Members[j]; m.Place != placement.Home && j == 0 && i%5 != 0 {
				m.Status.Conditions = nil
			}
		}
	}
	t.Errorf("the step never timed out: %s, %s", x.m.Status.Phase, x.m.Status.Message)
}

// A Migration that was taken over explains how to resume it once the newer one is gone.
func TestAdvance_NewerMigrationDeleted(t *testing.T) {
	x := newFixture(2, 50, 100)
	x.until(t, v1alpha1.MigrationGating)
	x.view.TakenOver = "Migration other is newer and moves deployment web: delete one of them"
	x.until(t, v1alpha1.MigrationPaused)
	x.view.TakenOver = ""
	x.tick()
	if got := x.m.Status.Message; !strings.Contains(got, "spillway migrate resume") {
		t.Errorf("message = %q", got)
	}

	before := x.m.Status
	x.tick()
	if before.Message != x.m.Status.Message || x.m.Status.Phase != v1alpha1.MigrationPaused {
		t.Errorf("it is %s: %s", x.m.Status.Phase, x.m.Status.Message)
	}
}

// A quota error appears in the Migration's message.
func TestAdvance_Refused(t *testing.T) {
	x := newFixture(4, 50, 100)
	x.stuck = true
	x.w.Refused = "exceeded quota: small"
	for range 10 {
		x.tick()
	}
	if got := x.m.Status.Message; !strings.Contains(got, "cannot create a pod for web: exceeded quota: small") {
		t.Errorf("message = %q", got)
	}
}

// A Migration whose destination is unpeered finishes, and reports where new pods go.
func TestAdvance_Unpeered(t *testing.T) {
	x := newFixture(4, 50, 100)
	x.until(t, v1alpha1.MigrationGating)
	x.view.Unpeered = []string{"west"}
	x.until(t, v1alpha1.MigrationRolledBack)
	if got := x.m.Status.Message; got != "rolled back: this cluster is no longer peered with west" {
		t.Errorf("message after a rollback = %q", got)
	}

	x = newFixture(4)
	x.until(t, v1alpha1.MigrationCompleted)
	for _, row := range []struct {
		unpeered []string
		want     string
	}{
		{[]string{"west"}, "the selected workloads have moved to west, with which this cluster is no longer peered: new pods go where their OffloadPolicy says"},
		{nil, "the selected workloads have moved to west"},
	} {
		x.view.Unpeered = row.unpeered
		x.tick()
		if got := x.m.Status.Message; got != row.want {
			t.Errorf("unpeered %v: message = %q, want %q", row.unpeered, got, row.want)
		}
	}
}

// Pods that wait for an unpeered peer are evicted if a Migration sent them there and they have a controller.
func TestStranded(t *testing.T) {
	m := &v1alpha1.Migration{Status: v1alpha1.MigrationStatus{Unpeered: []string{"west"}}}
	for name, row := range map[string]struct {
		change func(*placement.Member)
		want   int
	}{
		"waits for it":            {func(*placement.Member) {}, 1},
		"runs":                    {func(m *placement.Member) { m.Spec.NodeName = "spillway-west" }, 0},
		"waits for another":       {func(m *placement.Member) { m.Place = "east" }, 0},
		"selects the peer itself": {func(m *placement.Member) { delete(m.Annotations, v1alpha1.AnnotationPlacement) }, 0},
		"has no controller":       {func(m *placement.Member) { m.OwnerReferences = nil }, 0},
		"is terminating":          {func(m *placement.Member) { m.DeletionTimestamp = &metav1.Time{Time: time.Unix(1, 0)} }, 0},
		"is still gated": {func(m *placement.Member) {
			m.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
				Annotations:     map[string]string{v1alpha1.AnnotationPlacement: "Migration m sends it to west"},
				OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web-x", Controller: new(true)}},
			}}
			member := placement.Member{Pod: pod, Place: "west"}
			row.change(&member)
			if moves := Stranded(m, []placement.Workload{{Members: []placement.Member{member}}}); len(moves) != row.want {
				t.Errorf("a pod that %s: %d moves, want %d", name, len(moves), row.want)
			}
		})
	}
}

// If pods do not start in the peer, the message has the reason of one of them, also after the rollback.
func TestAdvance_ReportsNotReadyReason(t *testing.T) {
	x := newFixture(4, 50, 100)
	x.stuck = true
	for range 20 {
		x.tick()
		for i := range x.w.Members {
			if m := &x.w.Members[i]; m.Place != placement.Home {
				m.CreationTimestamp = metav1.NewTime(x.now.Add(-time.Minute))
				m.Status.Message = "ErrImagePull: shop:9 not found"
			}
		}
	}

	const why = "is not Ready: ErrImagePull: shop:9 not found"
	if got := x.m.Status.Message; !strings.Contains(got, why) {
		t.Errorf("message = %q", got)
	}

	x.until(t, v1alpha1.MigrationRolledBack)
	if got := x.m.Status.Message; !strings.Contains(got, why) {
		t.Errorf("final message = %q", got)
	}
}
