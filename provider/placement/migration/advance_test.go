package migration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// fixture simulates a gate and a Deployment whose pods move instantly, AtOnce per second.
type fixture struct {
	m     *v1alpha1.Migration
	w     placement.Workload
	now   time.Time
	gate  GateView
	stuck bool // nothing becomes Ready at the destination
	trace []string
	moves int
	view  View // the base of each View
}

func newFixture(replicas int, steps ...int32) *fixture {
	name := v1alpha1.WorkloadName{Kind: v1alpha1.WorkloadDeployment, Name: "web"}
	x := &fixture{
		now: time.Date(2026, 1, 2, 15, 0, 0, 0, time.UTC), gate: GateView{State: GateHolds},
		m: &v1alpha1.Migration{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "go", Generation: 1}, Spec: v1alpha1.MigrationSpec{
			Workloads: v1alpha1.WorkloadChoice{Names: []v1alpha1.WorkloadName{name}},
			To:        v1alpha1.Destination{Peer: "west"}, Steps: steps}},
		w:    placement.Workload{Namespace: "shop", Kind: "Deployment", Name: "web", Replicas: int32(replicas)},
		view: View{Verdict: &Verdict{To: "west", Workloads: []Plan{{WorkloadName: name, Replicas: int32(replicas)}}}},
	}

	for range replicas {
		x.w.Members = append(x.w.Members, placement.Member{Pod: podAt("web", "")})
	}
	return x
}

// tick simulates one second.
func (x *fixture) tick() {
	view := x.view
	view.Workloads = []placement.Workload{x.w}
	view.Gate = x.gate
	before := x.m.Status
	status, placements := Advance(x.m, view, x.now)
	x.m.Status = status
	x.view.Restarted = false

	s := fmt.Sprintf("%s %d%% %s", status.Phase, status.Share, status.Moved)
	if status.Phase != before.Phase ||
		status.Share != before.Share {
		x.trace = append(x.trace, s)
		placements = nil // the status is written first
	}

	for _, desired := range placements {
		x.applyPlacement(desired.Wish)
	}
	x.now = x.now.Add(time.Second)
}

func (x *fixture) applyPlacement(desired placement.DesiredPlacement) {
	atDestination := 0
	for _, m := range x.w.Members {
		if m.Place == desired.To {
			atDestination++
		}
	}

	for i := range x.w.Members {
		if m := &x.w.Members[i]; m.Place != desired.To && atDestination < desired.Count && desired.AtOnce > 0 {
			m.Pod = podAt("web", desired.To)
			m.Place = desired.To
			if x.stuck && desired.To != placement.Home {
				m.Status.Conditions = nil
			}
			atDestination = atDestination + 1
			desired.AtOnce = desired.AtOnce - 1
			x.moves = x.moves + 1
		}
	}
}

// until ticks until the Migration reaches a phase, and returns how long that took.
func (x *fixture) until(t *testing.T, phase v1alpha1.MigrationPhase) time.Duration {
	t.Helper()
	start := x.now
	for range 3600 {
		x.tick()
		if x.m.Status.Phase == phase {
			return x.now.Sub(start)
		}
	}
	t.Fatalf("never %s: %s, %s", phase, x.m.Status.Phase, x.m.Status.Message)
	return 0
}

func (x *fixture) expect(t *testing.T, moves int, trace ...string) {
	t.Helper()
	if diff := cmp.Diff(trace, x.trace); diff != "" {
		t.Errorf("phases (-want +got):\n%s", diff)
	}
	if x.moves != moves {
		t.Errorf("%d pods moved, want %d", x.moves, moves)
	}
}

func (x *fixture) condition(kind string) string {
	for _, c := range x.m.Status.Conditions {
		if c.Type == kind {
			return fmt.Sprintf("%s %s: %s", c.Status, c.Reason, c.Message)
		}
	}
	return "none"
}

func TestAdvance_WholeMigration(t *testing.T) {
	x := newFixture(10, 10, 50, 100)
	took := x.until(t, v1alpha1.MigrationCompleted)
	x.expect(t, 10, "Moving 10% 0/10", "Gating 10% 1/10", "Moving 50% 1/10", "Gating 50% 5/10", "Moving 100% 5/10",
		"Gating 100% 10/10", "Completed 100% 10/10")
	if took > time.Minute {
		t.Errorf("took %s", took)
	}
	if have := x.condition(v1alpha1.ConditionCompleted); have != "True Completed: the selected workloads have moved to west" {
		t.Error(have)
	}

	before := x.m.Status
	x.tick()
	if diff := cmp.Diff(before, x.m.Status); diff != "" {
		t.Errorf("a completed Migration changes:\n%s", diff)
	}
}

func TestAdvance_FailingGateRollsBack(t *testing.T) {
	x := newFixture(10, 50, 100)
	x.until(t, v1alpha1.MigrationGating)
	x.gate = GateView{State: GateFails, Why: "3.1% of 100 requests failed; the limit is 1%"}
	x.until(t, v1alpha1.MigrationRollingBack)
	if took := x.until(t, v1alpha1.MigrationRolledBack); took > 20*time.Second {
		t.Errorf("took %s", took)
	}

	x.expect(t, 10, "Moving 50% 0/10", "Gating 50% 5/10", "RollingBack 0% 5/10", "RolledBack 0% 0/10")
	for kind, want := range map[string]string{
		v1alpha1.ConditionCompleted:   "False GateFailed: step 1 of 2 (50%): 3.1% of 100 requests failed; the limit is 1%",
		v1alpha1.ConditionGateHolds:   "False GateFailed: step 1 of 2 (50%): 3.1% of 100 requests failed; the limit is 1%",
		v1alpha1.ConditionProgressing: "False RolledBack: rolled back: step 1 of 2 (50%): 3.1% of 100 requests failed; the limit is 1%",
	} {
		if have := x.condition(kind); have != want {
			t.Errorf("%s is %q, want %q", kind, have, want)
		}
	}
}

func TestAdvance_DetailOmitsPhaseAndStep(t *testing.T) {
	x := newFixture(4, 50, 100)
	expect := func(phase v1alpha1.MigrationPhase, messagePrefix string) {
		t.Helper()
		x.until(t, phase)
		if s := x.m.Status; s.Detail == "" || s.Message != messagePrefix+s.Detail {
			t.Errorf("%s: message %q, detail %q; want them to differ by the prefix %q", phase, s.Message, s.Detail, messagePrefix)
		}
	}

	const step = "step 1 of 2 (50%): "
	x.m.Spec.OnFailure = v1alpha1.FailurePause
	x.gate = GateView{State: GateFails, Why: "too many errors"}
	expect(v1alpha1.MigrationMoving, step)
	expect(v1alpha1.MigrationGating, step)
	expect(v1alpha1.MigrationPaused, step)
	x.m.Spec.Paused = true
	x.m.Generation = 2
	x.tick()
	expect(v1alpha1.MigrationPaused, "paused: "+step)

	x.m.Spec.Rollback = true
	x.m.Generation = 3
	expect(v1alpha1.MigrationRollingBack, "rolling back: ")
	expect(v1alpha1.MigrationRolledBack, "rolled back: ")
}

func TestAdvance_PauseAndResume(t *testing.T) {
	x := newFixture(10, 50, 100)
	x.until(t, v1alpha1.MigrationGating)
	x.m.Spec.Paused = true
	x.m.Generation = 2
	x.until(t, v1alpha1.MigrationPaused)

	for range 1000 {
		x.tick()
	}

	x.m.Spec.Paused = false
	x.m.Generation = 3
	x.until(t, v1alpha1.MigrationCompleted)
	x.expect(t, 10, "Moving 50% 0/10", "Gating 50% 5/10", "Paused 50% 5/10", "Moving 50% 5/10", "Gating 50% 5/10", "Moving 100% 5/10",
		"Gating 100% 10/10", "Completed 100% 10/10")
}

func TestAdvance_StepTimeout(t *testing.T) {
	for name, row := range map[string]struct {
		action v1alpha1.FailureAction
		want   v1alpha1.MigrationPhase
		reason string
	}{
		"rolls back":    {v1alpha1.FailureRollback, v1alpha1.MigrationRolledBack, v1alpha1.ConditionCompleted},
		"pauses itself": {v1alpha1.FailurePause, v1alpha1.MigrationPaused, v1alpha1.ConditionProgressing},
	} {
		t.Run(name, func(t *testing.T) {
			x := newFixture(4, 50, 100)
			x.m.Spec.OnFailure = row.action
			x.m.Spec.StepTimeout = &metav1.Duration{Duration: time.Minute}
			x.stuck = true

			took := x.until(t, row.want)
			if took < time.Minute || took > 80*time.Second {
				t.Errorf("took %s", took)
			}
			if have := x.condition(row.reason); !strings.HasPrefix(have,
				"False StepFailed: step 1 of 2 (50%) has taken longer than 1m0s: 0 of 2 pods are Ready in west") {
				t.Error(have)
			}
		})
	}
}

// A Migration that paused itself stays paused until its spec changes, then retries or rolls back.
func TestAdvance_PausedItself(t *testing.T) {
	x := newFixture(4, 50, 100)
	x.m.Spec.OnFailure = v1alpha1.FailurePause
	x.gate = GateView{State: GateFails, Why: "no"}
	x.until(t, v1alpha1.MigrationPaused)

	for range 100 {
		x.tick()
	}

	if x.m.Status.Phase != v1alpha1.MigrationPaused {
		t.Fatalf("is %s", x.m.Status.Phase)
	}

	// paused and resumed between two ticks
	x.gate = GateView{State: GateHolds}
	x.m.Generation = x.m.Generation + 2
	x.until(t, v1alpha1.MigrationCompleted)
	x.m.Spec.Rollback = true
	x.m.Generation = x.m.Generation + 1
	x.until(t, v1alpha1.MigrationRolledBack)
	x.expect(t, 8, "Moving 50% 0/4", "Gating 50% 2/4", "Paused 50% 2/4", "Moving 50% 2/4", "Gating 50% 2/4",
		"Moving 100% 2/4", "Gating 100% 4/4",
		"Completed 100% 4/4", "RollingBack 0% 4/4", "RolledBack 0% 0/4")
}

func TestAdvance_BeforeStart(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*fixture)
		want   string
	}{
		"not checked yet": {func(x *fixture) { x.view.Verdict = nil }, "Pending: checking the workloads and the destination"},
		"refused": {func(x *fixture) { x.view.Verdict.Refusals = []string{"no capacity", "no peer"} },
			"Refused: no capacity; no peer"},
		"paused":      {func(x *fixture) { x.m.Spec.Paused = true }, "Paused: paused before anything has moved"},
		"rolled back": {func(x *fixture) { x.m.Spec.Rollback = true }, "RolledBack: rolled back before anything had moved"},
		"paused, and back": {func(x *fixture) {
			x.m.Spec.Paused = true
			x.tick()
			x.m.Spec.Rollback = true
		},
			"RolledBack: rolled back before anything had moved"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newFixture(4, 100)
			row.change(x)
			x.tick()
			if have := fmt.Sprintf("%s: %s", x.m.Status.Phase, x.m.Status.Message); have != row.want ||
				x.m.Status.Share != 0 || x.m.Status.Workloads != nil {
				t.Errorf("%s, share %d", have, x.m.Status.Share)
			}
		})
	}
}

// The soak restarts when a pod is briefly not Ready, and when the process restarts.
func TestAdvance_SoakRestarts(t *testing.T) {
	x := newFixture(2, 100)
	x.until(t, v1alpha1.MigrationGating)
	for range 5 {
		x.tick()
	}

	conditions := x.w.Members[0].Status.Conditions
	x.w.Members[0].Status.Conditions = nil
	x.tick()
	x.w.Members[0].Status.Conditions = conditions
	x.tick()

	for range 5 {
		x.tick()
	}

	x.view.Restarted = true
	if took := x.until(t, v1alpha1.MigrationCompleted); took < 11*time.Second || took > 13*time.Second {
		t.Errorf("completed after %s", took)
	}
}

// Unschedulable pods at home do not block the first step, but running pods that are not Ready do.
func TestAdvance_UnschedulableAtHome(t *testing.T) {
	x := newFixture(4, 25, 100)
	for _, i := range []int{2, 3} {
		pod := &x.w.Members[i].Pod.Status
		pod.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse,
			Reason: corev1.PodReasonUnschedulable}}
	}

	x.until(t, v1alpha1.MigrationGating)
	x.w.Members[1].Status.Conditions = nil
	for range 30 {
		x.tick()
	}

	if x.m.Status.Phase != v1alpha1.MigrationMoving || x.m.Status.Step != 1 {
		t.Errorf("is %s in step %d", x.m.Status.Phase, x.m.Status.Step)
	}
}

// After the steps are edited, the next step is the first with a larger share.
func TestAdvance_StepsChange(t *testing.T) {
	x := newFixture(10, 10, 50, 100)
	for x.m.Status.Step < 2 {
		x.tick()
	}
	x.m.Spec.Steps = []int32{20, 100}
	x.until(t, v1alpha1.MigrationCompleted)
	x.expectShare(t, 100)
	if x.moves != 10 {
		t.Errorf("%d moved", x.moves)
	}
}

func (x *fixture) expectShare(t *testing.T, want int32) {
	t.Helper()
	if x.m.Status.Share != want {
		t.Errorf("share is %d, want %d", x.m.Status.Share, want)
	}
}

func TestAdvance_TakenOver(t *testing.T) {
	x := newFixture(2, 50, 100)
	x.until(t, v1alpha1.MigrationGating)
	x.view.TakenOver = "Migration other has taken over deployment/web"
	x.until(t, v1alpha1.MigrationPaused)
	for range 100 {
		x.tick()
	}
	x.expect(t, 1, "Moving 50% 0/2", "Gating 50% 1/2", "Paused 50% 1/2")
}

func TestAssign_DividesByShare(t *testing.T) {
	gated := func(name string) placement.Member {
		pod := podAt("web", "")
		pod.Name = name
		pod.Spec.NodeName = ""
		pod.Status.Conditions = nil
		pod.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GatePlacement}}
		return placement.Member{Pod: pod}
	}

	for name, row := range map[string]struct {
		share int32
		want  string
	}{
		"none yet":                {0, "a: b: c: d:"},
		"a quarter":               {25, "a:west b: c: d:"}, // two of eight; one is there already
		"half":                    {50, "a:west b:west c:west d:"},
		"all":                     {100, "a:west b:west c:west d:west"},
		"1% rounds up to one pod": {1, "a: b: c: d:"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newFixture(8, 100)
			x.m.Status = v1alpha1.MigrationStatus{Share: row.share, To: "west",
				Workloads: []v1alpha1.MigratedWorkload{{WorkloadName: x.m.Spec.Workloads.Names[0]}}}
			x.w.Members = []placement.Member{{Pod: podAt("web", "west"), Place: "west"}, gated("b"), gated("a"), gated("d"), gated("c")}

			var have []string
			for _, a := range Assign(x.m, []placement.Workload{x.w}) {
				have = append(have, a.Pod.Name+":"+a.To)
			}

			if got := strings.Join(have, " "); got != row.want {
				t.Errorf("have %s, want %s", got, row.want)
			}
		})
	}
}
