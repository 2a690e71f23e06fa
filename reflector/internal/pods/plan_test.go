package pods

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// stepSummary has the fields of a step that tests compare.
type stepSummary struct {
	Kind             core.StepKind
	Subresource      string
	Grace            time.Duration
	Reason           string
	ConfirmTwinGone  bool
	ConfirmLocalGone types.UID
}

func (s step) summary() stepSummary {
	return stepSummary{s.kind, s.subresource, s.gracePeriod, s.reason, s.confirmTwinGone, s.confirmLocalGone}
}

// planRow is one input of plan and the expected step.
type planRow struct {
	local, twin *corev1.Pod
	env         func(*planEnv)
	want        stepSummary
	patchHas    []string
	patchLacks  []string
}

func runPlan(t *testing.T, rows map[string]planRow) {
	t.Helper()
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			env := planEnv{Env: translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"}, now: PlanTime()}
			if row.env != nil {
				row.env(&env)
			}

			localBefore := row.local.DeepCopy()
			twinBefore := row.twin.DeepCopy()
			got := plan(row.local, row.twin, env)
			if got.err != nil {
				t.Fatal(got.err)
			}

			if stripped := row.twin.DeepCopy(); stripped != nil {
				translate.StripTwin(stripped)
				if diff := cmp.Diff(got, plan(row.local, stripped, env), cmp.AllowUnexported(step{})); diff != "" {
					t.Errorf("step (-whole twin +cached twin):\n%s", diff)
				}
			}

			if diff := cmp.Diff(row.want, got.summary()); diff != "" {
				t.Errorf("step (-want +got):\n%s\npatch %s", diff, got.patch)
			}

			for _, part := range row.patchHas {
				if !strings.Contains(string(got.patch), part) {
					t.Errorf("the patch lacks %s: %s", part, got.patch)
				}
			}

			for _, part := range row.patchLacks {
				if strings.Contains(string(got.patch), part) {
					t.Errorf("the patch has %s: %s", part, got.patch)
				}
			}

			if (got.kind == core.StepCreate) != (got.twin != nil) {
				t.Errorf("step %s with twin %v", got.kind, got.twin)
			}
			if diff := cmp.Diff(localBefore, row.local) + cmp.Diff(twinBefore, row.twin); diff != "" {
				t.Errorf("plan changed its arguments:\n%s", diff)
			}
		})
	}
}

func restartOnFailure(pod *corev1.Pod) { pod.Spec.RestartPolicy = corev1.RestartPolicyOnFailure }

// crashLooping marks the container as waiting for a restart.
func crashLooping(pod *corev1.Pod) {
	Running(pod)
	pod.Status.Phase = corev1.PodPending
	pod.Status.ContainerStatuses[0].State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}
}

func inPhase(p corev1.PodPhase) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		Running(pod)
		pod.Status.Phase = p
	}
}

// exited marks the container as terminated.
func exited(pod *corev1.Pod) {
	pod.Status.ContainerStatuses[0].State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 137}}
}

func withFinalizer(pod *corev1.Pod) { pod.Finalizers = []string{"example.com/keep"} }

// truncateDeletionTime cuts a fraction of a second off the deletionTimestamp, as the API server does.
func truncateDeletionTime(fraction time.Duration) func(*corev1.Pod) {
	return func(pod *corev1.Pod) { pod.DeletionTimestamp.Time = pod.DeletionTimestamp.Add(-fraction) }
}

func twinDeleted(env *planEnv) { env.sawTwinDeleted = true }

func peerLost(env *planEnv) { env.peerLost = true }

// clockBehind sets how far our clock is behind that of home's API server.
func clockBehind(d time.Duration) func(*planEnv) { return func(env *planEnv) { env.clockSkew = d } }

func TestPlan_NoPods(t *testing.T) {
	runPlan(t, map[string]planRow{"neither local pod nor twin": {want: stepSummary{Kind: core.StepNone}}})
}

func TestPlan_NoTwin(t *testing.T) {
	runPlan(t, map[string]planRow{
		"a new pod": {local: LocalPod(), want: stepSummary{Kind: core.StepCreate}},
		"a new pod, but its namespace does not allow it": {
			local: LocalPod(), env: func(e *planEnv) { e.refusal = "label the namespace" },
			want:     stepSummary{Kind: core.StepSetStatus, Reason: core.ReasonNotAllowed},
			patchHas: []string{`"type":"spillway.dev/Offloaded"`, `"status":"False"`, "label the namespace"},
		},
		"a new pod, but a ConfigMap is not there yet": {
			local: LocalPod(), env: func(e *planEnv) { e.waitFor = "ConfigMap settings" }, want: stepSummary{Kind: core.StepNone},
		},
		"a new pod, but a foreign object has the name of its Secret": {
			local: LocalPod(), env: func(e *planEnv) {
				e.syncErr = core.SyncError{Reason: core.ReasonNameTaken, Message: "secret key cannot be copied"}
				e.waitFor = "Secret key"
			},
			want: stepSummary{Kind: core.StepSetStatus, Reason: core.ReasonNameTaken}, patchHas: []string{"secret key cannot be copied"},
		},
		"a new pod while the peer is lost": {
			local: LocalPod(), env: peerLost, want: stepSummary{Kind: core.StepHold},
			patchHas: []string{corev1.TaintNodeNotReady, `"tolerationSeconds":3153600000`},
		},
		"a pod that ran and is always restarted": {local: LocalPod(Running), want: stepSummary{Kind: core.StepCreate}},
		"a pod that ran and is never restarted": {local: LocalPod(Running, RestartNever),
			want: stepSummary{Kind: core.StepSetStatus, ConfirmTwinGone: true}, patchHas: []string{"DisruptionTarget", `"phase":"Failed"`}},
		"a pod that ran and is restarted on failure only": {local: LocalPod(Running, restartOnFailure),
			want: stepSummary{Kind: core.StepSetStatus, ConfirmTwinGone: true}, patchHas: []string{"DisruptionTarget"}},
		"a pod that is never restarted, seen to be gone": {local: LocalPod(Running, RestartNever), env: twinDeleted,
			want: stepSummary{Kind: core.StepSetStatus}, patchHas: []string{`"phase":"Failed"`}},
		"a pod that is never restarted, its peer is lost": {local: LocalPod(Running, RestartNever), env: peerLost,
			want: stepSummary{Kind: core.StepSetStatus, ConfirmTwinGone: true}},
		"a pod that is never restarted and never started": {local: LocalPod(RestartNever), want: stepSummary{Kind: core.StepCreate}},
		"a pending pod whose container has run before": {local: LocalPod(crashLooping, RestartNever),
			want: stepSummary{Kind: core.StepSetStatus, ConfirmTwinGone: true}},
		"a pod that ran, whose namespace no longer allows": {local: LocalPod(Running),
			env:  func(e *planEnv) { e.refusal = "label the namespace" },
			want: stepSummary{Kind: core.StepSetStatus, Reason: core.ReasonNotAllowed}},
		"a pod that has succeeded": {local: LocalPod(inPhase(corev1.PodSucceeded)),
			want: stepSummary{Kind: core.StepNone}},
		"a pod that has failed": {local: LocalPod(inPhase(corev1.PodFailed), RestartNever),
			want: stepSummary{Kind: core.StepNone}},
	})
}

func TestPlan_LocalDeletedNoTwin(t *testing.T) {
	runPlan(t, map[string]planRow{
		"its twin's deletion was observed": {local: LocalPod(Running, Deleted(30, 20)),
			env: twinDeleted, want: stepSummary{Kind: core.StepDeleteLocal}},
		"its twin's deletion was not observed": {local: LocalPod(Running, Deleted(30, 20)),
			want: stepSummary{Kind: core.StepDeleteLocal, ConfirmTwinGone: true}},
		"its twin's deletion was not observed, the peer is lost": {local: LocalPod(Running, Deleted(30, -90)),
			env: peerLost, want: stepSummary{Kind: core.StepDeleteLocal, ConfirmTwinGone: true}},
		"it never had a twin": {local: LocalPod(Deleted(30, 30)),
			want: stepSummary{Kind: core.StepDeleteLocal, ConfirmTwinGone: true}},
		"it has terminated": {local: LocalPod(inPhase(corev1.PodSucceeded), Deleted(30, 30)),
			env: twinDeleted, want: stepSummary{Kind: core.StepDeleteLocal}},
		"it is being removed": {local: LocalPod(Running, Deleted(0, 0)),
			env: twinDeleted, want: stepSummary{Kind: core.StepNone}},
		"it was to be removed long ago": {local: LocalPod(Running, Deleted(0, -6)),
			want: stepSummary{Kind: core.StepDeleteLocal, ConfirmTwinGone: true}},
		"a finalizer keeps it": {local: LocalPod(inPhase(corev1.PodFailed),
			Deleted(0, -60), withFinalizer), env: twinDeleted, want: stepSummary{Kind: core.StepNone}},
		"a finalizer waits for its final status": {
			local: LocalPod(Running, Deleted(0, -60), withFinalizer), env: twinDeleted, want: stepSummary{Kind: core.StepSetStatus},
			patchHas: []string{`"phase":"Failed"`, "ContainerStatusUnknown"}, patchLacks: []string{"DisruptionTarget"},
		},
		"the same, and its twin's deletion was not observed": {local: LocalPod(Running, Deleted(30, 20), withFinalizer),
			want: stepSummary{Kind: core.StepSetStatus, ConfirmTwinGone: true}},
	})
}

func TestPlan_LocalDeletedRemoteRunning(t *testing.T) {
	l := LocalPod(Running)
	runPlan(t, map[string]planRow{
		"just deleted": {local: LocalPod(Running, Deleted(30, 30)),
			twin: TwinOf(l, Running), want: stepSummary{Kind: core.StepDeleteTwin, Grace: 30 * time.Second}},
		"just deleted, late in a second": {local: LocalPod(Running, Deleted(30, 30),
			truncateDeletionTime(900*time.Millisecond)), twin: TwinOf(l, Running),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: 30 * time.Second}},
		"deleted a while ago": {local: LocalPod(Running, Deleted(30, 12)),
			twin: TwinOf(l, Running), want: stepSummary{Kind: core.StepDeleteTwin, Grace: 12 * time.Second}},
		"deleted long ago": {local: LocalPod(Running, Deleted(30, -600)),
			twin: TwinOf(l, Running), want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second}},
		"our clock is ten minutes ahead": {local: LocalPod(Running, Deleted(40, 40-600)),
			twin: TwinOf(l, Running), env: clockBehind(-10 * time.Minute),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: 40 * time.Second}},
		"our clock is ten minutes behind": {local: LocalPod(Running, Deleted(40, 40+600)),
			twin: TwinOf(l, Running), env: clockBehind(10 * time.Minute),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: 40 * time.Second}},
		"a shorter grace period, and the peer's clock is behind": {local: LocalPod(Running, Deleted(2, 2)),
			twin: TwinOf(l, Running, Deleted(30, 25-600)), want: stepSummary{Kind: core.StepDeleteTwin, Grace: 2 * time.Second}},
		"its twin is terminating too": {local: LocalPod(Running, Deleted(30, 20)),
			twin: TwinOf(l, Running, Deleted(30, 20)), want: stepSummary{Kind: core.StepNone}},
		"its twin ignores SIGTERM": {local: LocalPod(Running, Deleted(30, -50)),
			twin: TwinOf(l, Running, Deleted(30, -50)), want: stepSummary{Kind: core.StepNone}},
		"deleted again with a shorter grace period": {local: LocalPod(Running, Deleted(2, 2)),
			twin: TwinOf(l, Running, Deleted(30, 25)), want: stepSummary{Kind: core.StepDeleteTwin, Grace: 2 * time.Second}},
		"its twin has a shorter grace period": {local: LocalPod(Running, Deleted(30, 20)),
			twin: TwinOf(l, Running, Deleted(5, 2)), want: stepSummary{Kind: core.StepNone}},
		"its twin has the minimum grace period": {local: LocalPod(Running, Deleted(0, 0)),
			twin: TwinOf(l, Running, Deleted(1, 1)), want: stepSummary{Kind: core.StepNone}},
		"all containers have terminated": {local: LocalPod(Running, Deleted(30, 20)),
			twin: TwinOf(l, inPhase(corev1.PodSucceeded), Deleted(30, 20)), want: stepSummary{Kind: core.StepDeleteLocal}},
		"all have terminated, and a finalizer waits": {local: LocalPod(Running, Deleted(30, 20), withFinalizer),
			twin: TwinOf(l, inPhase(corev1.PodSucceeded), Deleted(30, 20)), want: stepSummary{Kind: core.StepSetStatus},
			patchHas: []string{`"phase":"Succeeded"`}},
		"its twin had terminated before": {local: LocalPod(inPhase(corev1.PodSucceeded), Deleted(30, 30)),
			twin: TwinOf(l, inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: core.StepDeleteTwin, Grace: 30 * time.Second}},
		"its twin is of an earlier local pod": {local: LocalPod(Deleted(30, 30)),
			twin: TwinOf(LocalPod(func(p *corev1.Pod) { p.UID = "local-0" })),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-0"}},
		"the peer is lost (sync holds it back)": {local: LocalPod(Running, Deleted(30, 30)),
			twin: TwinOf(l, Running), env: peerLost, want: stepSummary{Kind: core.StepDeleteTwin, Grace: 30 * time.Second}},
	})
}

func TestPlan_NoLocal(t *testing.T) {
	runPlan(t, map[string]planRow{
		"its twin runs": {twin: TwinOf(LocalPod(), Running),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-1"}},
		"its twin has terminated": {twin: TwinOf(LocalPod(), inPhase(corev1.PodSucceeded)),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-1"}},
		"its twin is terminating with a long grace period": {twin: TwinOf(LocalPod(), Running, Deleted(30, 20)),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-1"}},
		"its twin is terminating with the minimum grace period": {twin: TwinOf(LocalPod(), Running, Deleted(1, 1)),
			want: stepSummary{Kind: core.StepNone}},
	})
}

func TestPlan_TwinOfAnEarlierPod(t *testing.T) {
	earlier := LocalPod(func(p *corev1.Pod) { p.UID = "local-0" })
	runPlan(t, map[string]planRow{
		"it runs": {local: LocalPod(), twin: TwinOf(earlier, Running),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-0"}},
		"it is terminating": {local: LocalPod(), twin: TwinOf(earlier, Running, Deleted(1, 1)), want: stepSummary{Kind: core.StepNone}},
		"it is old": {local: LocalPod(Running), twin: TwinOf(earlier, inPhase(corev1.PodFailed)),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-0"}},
	})
}

func TestPlan_BothExist(t *testing.T) {
	l := LocalPod()
	runPlan(t, map[string]planRow{
		"a fresh twin without a node": {local: l, twin: TwinOf(l), want: stepSummary{Kind: core.StepNone}},
		"the twin runs": {local: l, twin: TwinOf(l, Running), want: stepSummary{Kind: core.StepSetStatus},
			patchHas: []string{`"phase":"Running"`, `"podIP":"10.101.0.7"`}, patchLacks: []string{"resourceVersion"}},
		"nothing differs": {local: LocalPod(Running), twin: TwinOf(l, Running),
			want: stepSummary{Kind: core.StepNone}},
		"the image changed at home": {local: LocalPod(Running, func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }),
			twin: TwinOf(l, Running), want: stepSummary{Kind: core.StepPatch}, patchHas: []string{"app:2"}},
		"the twin is unschedulable": {local: l, twin: TwinOf(l, Unschedulable),
			want: stepSummary{Kind: core.StepSetStatus}, patchHas: []string{"spillway.dev/Offloaded", "no capacity"}},
		"the twin has succeeded": {local: LocalPod(Running, RestartNever),
			twin: TwinOf(LocalPod(RestartNever), inPhase(corev1.PodSucceeded)),
			want: stepSummary{Kind: core.StepSetStatus}, patchHas: []string{`"phase":"Succeeded"`}},
		"the twin has failed": {local: LocalPod(Running, RestartNever),
			twin: TwinOf(LocalPod(RestartNever), inPhase(corev1.PodFailed)), want: stepSummary{Kind: core.StepSetStatus},
			patchHas: []string{`"phase":"Failed"`}, patchLacks: []string{"DisruptionTarget"}},
		"the peer is lost": {local: LocalPod(Running), twin: TwinOf(l, inPhase(corev1.PodFailed)),
			env: peerLost, want: stepSummary{Kind: core.StepHold}, patchHas: []string{`"tolerationSeconds":3153600000`}},
		"the peer is lost and the pod is held": {local: LocalPod(Running, held),
			twin: TwinOf(l, inPhase(corev1.PodFailed)), env: peerLost, want: stepSummary{Kind: core.StepNone}},
		"the namespace no longer allows it": {local: LocalPod(Running), twin: TwinOf(l, Running),
			env: func(e *planEnv) { e.refusal = "label the namespace" }, want: stepSummary{Kind: core.StepNone}},
	})
}

func held(pod *corev1.Pod) { pod.Spec.Tolerations[0].TolerationSeconds = nil }

func TestPlan_LocalTerminal(t *testing.T) {
	grace := int64(7)
	l := LocalPod(func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = &grace })
	runPlan(t, map[string]planRow{
		"its twin has terminated, and stays for its logs": {local: LocalPod(inPhase(corev1.PodSucceeded), exited),
			twin: TwinOf(l, inPhase(corev1.PodSucceeded), exited), want: stepSummary{Kind: core.StepNone}},
		"its twin runs but the pod was failed at home": {local: LocalPod(inPhase(corev1.PodFailed)),
			twin: TwinOf(l, Running), want: stepSummary{Kind: core.StepDeleteTwin, Grace: 7 * time.Second}},
		"its twin is terminating": {local: LocalPod(inPhase(corev1.PodFailed)),
			twin: TwinOf(l, Running, Deleted(7, 3)), want: stepSummary{Kind: core.StepNone}},
		"a container terminates after its pod": {local: LocalPod(inPhase(corev1.PodFailed)),
			twin: TwinOf(l, inPhase(corev1.PodFailed), exited), want: stepSummary{Kind: core.StepSetStatus}},
		"the container status is written once": {local: LocalPod(inPhase(corev1.PodFailed), exited),
			twin: TwinOf(l, inPhase(corev1.PodFailed), exited), want: stepSummary{Kind: core.StepNone}},
		"the twin has another terminal phase": {local: LocalPod(inPhase(corev1.PodFailed)),
			twin: TwinOf(l, inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: core.StepNone}},
	})
}

func TestPlan_RefusalIsWrittenOnce(t *testing.T) {
	env := planEnv{Env: translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"}, now: PlanTime(), refusal: "no"}
	local := LocalPod()
	local.Status = translate.RejectedStatus(local, core.ReasonNotAllowed, "no", metav1.NewTime(PlanTime()))
	env.now = PlanTime().Add(time.Hour)
	if got := plan(local, nil, env); got.kind != core.StepNone || got.reason != core.ReasonNotAllowed {
		t.Errorf("the same refusal an hour later: %+v, want no write", got.summary())
	}
}

func TestPlan_HoldsPodBehindEarlierTwin(t *testing.T) {
	earlier := TwinOf(LocalPod(func(pod *corev1.Pod) { pod.UID = "earlier" }), Running)
	if got := plan(LocalPod(), earlier, planEnv{peerLost: true}); got.kind != core.StepHold {
		t.Errorf("the step is %q", got.kind)
	}
}

func BenchmarkPlan(b *testing.B) {
	local := LocalPod()
	env := planEnv{Env: translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"}, now: PlanTime()}
	twin := TwinOf(local)
	twin.Spec.NodeName = "remote-1"
	twin.Status = ReadyStatus()
	b.ReportAllocs()

	for b.Loop() {
		if s := plan(local, twin, env); s.kind != core.StepSetStatus {
			b.Fatal(s.kind)
		}
	}
}
