package reflector

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// planTime returns the current time of all plans in tests.
func planTime() time.Time { return time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC) }

// stepSummary has the fields of a step that tests compare.
type stepSummary struct {
	Kind             stepKind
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
			env := planEnv{Env: translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"}, now: planTime()}
			if row.env != nil {
				row.env(&env)
			}
			localBefore, twinBefore := row.local.DeepCopy(), row.twin.DeepCopy()
			got := plan(row.local, row.twin, env)
			if got.err != nil {
				t.Fatal(got.err)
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
			if (got.kind == stepCreate) != (got.twin != nil) {
				t.Errorf("step %s with twin %v", got.kind, got.twin)
			}
			if diff := cmp.Diff(localBefore, row.local) + cmp.Diff(twinBefore, row.twin); diff != "" {
				t.Errorf("plan changed its arguments:\n%s", diff)
			}
		})
	}
}

// localPod returns a pending pod that is bound to the virtual node.
func localPod(change ...func(*corev1.Pod)) *corev1.Pod {
	seconds := int64(300)
	return modify(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "local-1"},
		Spec: corev1.PodSpec{
			NodeName: "far", RestartPolicy: corev1.RestartPolicyAlways, Containers: []corev1.Container{{Name: "app", Image: "app:1"}},
			Tolerations: []corev1.Toleration{
				{Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: &seconds},
			},
		},
		Status: corev1.PodStatus{Phase: corev1.PodPending},
	}, change)
}

// twinOf returns the twin of a new local pod, as the provider's API server stores it.
func twinOf(local *corev1.Pod, change ...func(*corev1.Pod)) *corev1.Pod {
	fresh := local.DeepCopy()
	fresh.DeletionTimestamp, fresh.DeletionGracePeriodSeconds = nil, nil
	twin := translate.Twin(fresh, translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"})
	twin.UID = "twin-1"
	twin.Status.Phase = corev1.PodPending
	return modify(twin, change)
}

func modify(pod *corev1.Pod, change []func(*corev1.Pod)) *corev1.Pod {
	for _, c := range change {
		c(pod)
	}
	return pod
}

func restartNever(pod *corev1.Pod)     { pod.Spec.RestartPolicy = corev1.RestartPolicyNever }
func restartOnFailure(pod *corev1.Pod) { pod.Spec.RestartPolicy = corev1.RestartPolicyOnFailure }

func running(pod *corev1.Pod) {
	pod.Status = corev1.PodStatus{
		Phase: corev1.PodRunning, PodIP: "10.101.0.7", PodIPs: []corev1.PodIP{{IP: "10.101.0.7"}},
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		ContainerStatuses: []corev1.ContainerStatus{{
			Name: "app", Ready: true, ContainerID: "containerd://1", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}},
		}},
	}
}

// crashLooping marks the container as waiting for a restart.
func crashLooping(pod *corev1.Pod) {
	running(pod)
	pod.Status.Phase = corev1.PodPending
	pod.Status.ContainerStatuses[0].State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}
}

func inPhase(p corev1.PodPhase) func(*corev1.Pod) {
	return func(pod *corev1.Pod) { running(pod); pod.Status.Phase = p }
}

// exited marks the container as terminated.
func exited(pod *corev1.Pod) {
	pod.Status.ContainerStatuses[0].State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 137}}
}

func withFinalizer(pod *corev1.Pod) { pod.Finalizers = []string{"example.com/keep"} }

// deleted marks a pod as terminating with a grace period, of which left seconds remain at PlanTime.
func deleted(grace, left int64) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		ends := metav1.NewTime(planTime().Add(time.Duration(left) * time.Second))
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = &ends, &grace
	}
}

// truncateDeletionTime cuts a fraction of a second off the deletionTimestamp, as the API server does.
func truncateDeletionTime(fraction time.Duration) func(*corev1.Pod) {
	return func(pod *corev1.Pod) { pod.DeletionTimestamp.Time = pod.DeletionTimestamp.Add(-fraction) }
}

func twinDeleted(env *planEnv) { env.sawTwinDeleted = true }
func peerLost(env *planEnv)    { env.peerLost = true }

// clockBehind sets how far our clock is behind that of home's API server.
func clockBehind(d time.Duration) func(*planEnv) { return func(env *planEnv) { env.clockSkew = d } }

func TestPlan_NoPods(t *testing.T) {
	runPlan(t, map[string]planRow{"neither local pod nor twin": {want: stepSummary{Kind: stepNone}}})
}

func TestPlan_NoTwin(t *testing.T) {
	runPlan(t, map[string]planRow{
		"a new pod": {local: localPod(), want: stepSummary{Kind: stepCreate}},
		"a new pod, but its namespace does not allow it": {
			local: localPod(), env: func(e *planEnv) { e.refusal = "label the namespace" },
			want:     stepSummary{Kind: stepSetStatus, Reason: reasonNotAllowed},
			patchHas: []string{`"type":"spillway.dev/Offloaded"`, `"status":"False"`, "label the namespace"},
		},
		"a new pod, but a ConfigMap is not there yet": {
			local: localPod(), env: func(e *planEnv) { e.waitFor = "ConfigMap settings" }, want: stepSummary{Kind: stepNone},
		},
		"a new pod, but a foreign object has the name of its Secret": {
			local: localPod(), env: func(e *planEnv) {
				e.syncErr, e.waitFor = syncError{reasonNameTaken, "secret key cannot be copied"}, "Secret key"
			},
			want: stepSummary{Kind: stepSetStatus, Reason: reasonNameTaken}, patchHas: []string{"secret key cannot be copied"},
		},
		"a new pod while the peer is lost": {
			local: localPod(), env: peerLost, want: stepSummary{Kind: stepHold}, patchHas: []string{corev1.TaintNodeNotReady, `"tolerationSeconds":3153600000`},
		},
		"a pod that ran and is always restarted":           {local: localPod(running), want: stepSummary{Kind: stepCreate}},
		"a pod that ran and is never restarted":            {local: localPod(running, restartNever), want: stepSummary{Kind: stepSetStatus, ConfirmTwinGone: true}, patchHas: []string{"DisruptionTarget", `"phase":"Failed"`}},
		"a pod that ran and is restarted on failure only":  {local: localPod(running, restartOnFailure), want: stepSummary{Kind: stepSetStatus, ConfirmTwinGone: true}, patchHas: []string{"DisruptionTarget"}},
		"a pod that is never restarted, seen to be gone":   {local: localPod(running, restartNever), env: twinDeleted, want: stepSummary{Kind: stepSetStatus}, patchHas: []string{`"phase":"Failed"`}},
		"a pod that is never restarted, its peer is lost":  {local: localPod(running, restartNever), env: peerLost, want: stepSummary{Kind: stepSetStatus, ConfirmTwinGone: true}},
		"a pod that is never restarted and never started":  {local: localPod(restartNever), want: stepSummary{Kind: stepCreate}},
		"a pending pod whose container has run before":     {local: localPod(crashLooping, restartNever), want: stepSummary{Kind: stepSetStatus, ConfirmTwinGone: true}},
		"a pod that ran, whose namespace no longer allows": {local: localPod(running), env: func(e *planEnv) { e.refusal = "label the namespace" }, want: stepSummary{Kind: stepSetStatus, Reason: reasonNotAllowed}},
		"a pod that has succeeded":                         {local: localPod(inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: stepNone}},
		"a pod that has failed":                            {local: localPod(inPhase(corev1.PodFailed), restartNever), want: stepSummary{Kind: stepNone}},
	})
}

func TestPlan_LocalDeletedNoTwin(t *testing.T) {
	runPlan(t, map[string]planRow{
		"its twin's deletion was observed":                       {local: localPod(running, deleted(30, 20)), env: twinDeleted, want: stepSummary{Kind: stepDeleteLocal}},
		"its twin's deletion was not observed":                   {local: localPod(running, deleted(30, 20)), want: stepSummary{Kind: stepDeleteLocal, ConfirmTwinGone: true}},
		"its twin's deletion was not observed, the peer is lost": {local: localPod(running, deleted(30, -90)), env: peerLost, want: stepSummary{Kind: stepDeleteLocal, ConfirmTwinGone: true}},
		"it never had a twin":                                    {local: localPod(deleted(30, 30)), want: stepSummary{Kind: stepDeleteLocal, ConfirmTwinGone: true}},
		"it has terminated":                                      {local: localPod(inPhase(corev1.PodSucceeded), deleted(30, 30)), env: twinDeleted, want: stepSummary{Kind: stepDeleteLocal}},
		"it is being removed":                                    {local: localPod(running, deleted(0, 0)), env: twinDeleted, want: stepSummary{Kind: stepNone}},
		"it was to be removed long ago":                          {local: localPod(running, deleted(0, -6)), want: stepSummary{Kind: stepDeleteLocal, ConfirmTwinGone: true}},
		"a finalizer keeps it":                                   {local: localPod(inPhase(corev1.PodFailed), deleted(0, -60), withFinalizer), env: twinDeleted, want: stepSummary{Kind: stepNone}},
		"a finalizer waits for its final status": {
			local: localPod(running, deleted(0, -60), withFinalizer), env: twinDeleted, want: stepSummary{Kind: stepSetStatus},
			patchHas: []string{`"phase":"Failed"`, "ContainerStatusUnknown"}, patchLacks: []string{"DisruptionTarget"},
		},
		"the same, and its twin's deletion was not observed": {local: localPod(running, deleted(30, 20), withFinalizer), want: stepSummary{Kind: stepSetStatus, ConfirmTwinGone: true}},
	})
}

func TestPlan_LocalDeletedRemoteRunning(t *testing.T) {
	l := localPod(running)
	runPlan(t, map[string]planRow{
		"just deleted":                                           {local: localPod(running, deleted(30, 30)), twin: twinOf(l, running), want: stepSummary{Kind: stepDeleteTwin, Grace: 30 * time.Second}},
		"just deleted, late in a second":                         {local: localPod(running, deleted(30, 30), truncateDeletionTime(900*time.Millisecond)), twin: twinOf(l, running), want: stepSummary{Kind: stepDeleteTwin, Grace: 30 * time.Second}},
		"deleted a while ago":                                    {local: localPod(running, deleted(30, 12)), twin: twinOf(l, running), want: stepSummary{Kind: stepDeleteTwin, Grace: 12 * time.Second}},
		"deleted long ago":                                       {local: localPod(running, deleted(30, -600)), twin: twinOf(l, running), want: stepSummary{Kind: stepDeleteTwin, Grace: time.Second}},
		"our clock is ten minutes ahead":                         {local: localPod(running, deleted(40, 40-600)), twin: twinOf(l, running), env: clockBehind(-10 * time.Minute), want: stepSummary{Kind: stepDeleteTwin, Grace: 40 * time.Second}},
		"our clock is ten minutes behind":                        {local: localPod(running, deleted(40, 40+600)), twin: twinOf(l, running), env: clockBehind(10 * time.Minute), want: stepSummary{Kind: stepDeleteTwin, Grace: 40 * time.Second}},
		"a shorter grace period, and the peer's clock is behind": {local: localPod(running, deleted(2, 2)), twin: twinOf(l, running, deleted(30, 25-600)), want: stepSummary{Kind: stepDeleteTwin, Grace: 2 * time.Second}},
		"its twin is terminating too":                            {local: localPod(running, deleted(30, 20)), twin: twinOf(l, running, deleted(30, 20)), want: stepSummary{Kind: stepNone}},
		"its twin ignores SIGTERM":                               {local: localPod(running, deleted(30, -50)), twin: twinOf(l, running, deleted(30, -50)), want: stepSummary{Kind: stepNone}},
		"deleted again with a shorter grace period":              {local: localPod(running, deleted(2, 2)), twin: twinOf(l, running, deleted(30, 25)), want: stepSummary{Kind: stepDeleteTwin, Grace: 2 * time.Second}},
		"its twin has a shorter grace period":                    {local: localPod(running, deleted(30, 20)), twin: twinOf(l, running, deleted(5, 2)), want: stepSummary{Kind: stepNone}},
		"its twin has the minimum grace period":                  {local: localPod(running, deleted(0, 0)), twin: twinOf(l, running, deleted(1, 1)), want: stepSummary{Kind: stepNone}},
		"all containers have terminated":                         {local: localPod(running, deleted(30, 20)), twin: twinOf(l, inPhase(corev1.PodSucceeded), deleted(30, 20)), want: stepSummary{Kind: stepDeleteLocal}},
		"all have terminated, and a finalizer waits":             {local: localPod(running, deleted(30, 20), withFinalizer), twin: twinOf(l, inPhase(corev1.PodSucceeded), deleted(30, 20)), want: stepSummary{Kind: stepSetStatus}, patchHas: []string{`"phase":"Succeeded"`}},
		"its twin had terminated before":                         {local: localPod(inPhase(corev1.PodSucceeded), deleted(30, 30)), twin: twinOf(l, inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: stepDeleteTwin, Grace: 30 * time.Second}},
		"its twin is of an earlier local pod":                    {local: localPod(deleted(30, 30)), twin: twinOf(localPod(func(p *corev1.Pod) { p.UID = "local-0" })), want: stepSummary{Kind: stepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-0"}},
		"the peer is lost (sync holds it back)":                  {local: localPod(running, deleted(30, 30)), twin: twinOf(l, running), env: peerLost, want: stepSummary{Kind: stepDeleteTwin, Grace: 30 * time.Second}},
	})
}

func TestPlan_NoLocal(t *testing.T) {
	runPlan(t, map[string]planRow{
		"its twin runs":           {twin: twinOf(localPod(), running), want: stepSummary{Kind: stepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-1"}},
		"its twin has terminated": {twin: twinOf(localPod(), inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: stepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-1"}},
		"its twin is terminating with a long grace period":      {twin: twinOf(localPod(), running, deleted(30, 20)), want: stepSummary{Kind: stepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-1"}},
		"its twin is terminating with the minimum grace period": {twin: twinOf(localPod(), running, deleted(1, 1)), want: stepSummary{Kind: stepNone}},
	})
}

func TestPlan_TwinOfAnEarlierPod(t *testing.T) {
	earlier := localPod(func(p *corev1.Pod) { p.UID = "local-0" })
	runPlan(t, map[string]planRow{
		"it runs":           {local: localPod(), twin: twinOf(earlier, running), want: stepSummary{Kind: stepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-0"}},
		"it is terminating": {local: localPod(), twin: twinOf(earlier, running, deleted(1, 1)), want: stepSummary{Kind: stepNone}},
		"it is old":         {local: localPod(running), twin: twinOf(earlier, inPhase(corev1.PodFailed)), want: stepSummary{Kind: stepDeleteTwin, Grace: time.Second, ConfirmLocalGone: "local-0"}},
	})
}

func TestPlan_BothExist(t *testing.T) {
	l := localPod()
	runPlan(t, map[string]planRow{
		"a fresh twin without a node":          {local: l, twin: twinOf(l), want: stepSummary{Kind: stepNone}},
		"the twin runs":                        {local: l, twin: twinOf(l, running), want: stepSummary{Kind: stepSetStatus}, patchHas: []string{`"phase":"Running"`, `"podIP":"10.101.0.7"`}, patchLacks: []string{"resourceVersion"}},
		"nothing differs":                      {local: localPod(running), twin: twinOf(l, running), want: stepSummary{Kind: stepNone}},
		"the image changed at home":            {local: localPod(running, func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }), twin: twinOf(l, running), want: stepSummary{Kind: stepPatch}, patchHas: []string{"app:2"}},
		"the twin is unschedulable":            {local: l, twin: twinOf(l, unschedulable), want: stepSummary{Kind: stepSetStatus}, patchHas: []string{"spillway.dev/Offloaded", "no capacity"}},
		"the twin has succeeded":               {local: localPod(running, restartNever), twin: twinOf(localPod(restartNever), inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: stepSetStatus}, patchHas: []string{`"phase":"Succeeded"`}},
		"the twin has failed":                  {local: localPod(running, restartNever), twin: twinOf(localPod(restartNever), inPhase(corev1.PodFailed)), want: stepSummary{Kind: stepSetStatus}, patchHas: []string{`"phase":"Failed"`}, patchLacks: []string{"DisruptionTarget"}},
		"the peer is lost":                     {local: localPod(running), twin: twinOf(l, inPhase(corev1.PodFailed)), env: peerLost, want: stepSummary{Kind: stepHold}, patchHas: []string{`"tolerationSeconds":3153600000`}},
		"the peer is lost and the pod is held": {local: localPod(running, held), twin: twinOf(l, inPhase(corev1.PodFailed)), env: peerLost, want: stepSummary{Kind: stepNone}},
		"the namespace no longer allows it":    {local: localPod(running), twin: twinOf(l, running), env: func(e *planEnv) { e.refusal = "label the namespace" }, want: stepSummary{Kind: stepNone}},
	})
}

func unschedulable(pod *corev1.Pod) {
	pod.Status.Conditions = []corev1.PodCondition{{
		Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable, Message: "no capacity",
	}}
}

func held(pod *corev1.Pod) { pod.Spec.Tolerations[0].TolerationSeconds = nil }

func TestPlan_TwinDeletedByProvider(t *testing.T) {
	l := localPod()
	runPlan(t, map[string]planRow{
		"it still runs":                         {local: localPod(running), twin: twinOf(l, running, deleted(30, 20)), want: stepSummary{Kind: stepNone}},
		"it has failed by that":                 {local: localPod(running, restartNever), twin: twinOf(localPod(restartNever), inPhase(corev1.PodFailed), deleted(30, 20)), want: stepSummary{Kind: stepNone}},
		"it has succeeded before":               {local: localPod(running, restartNever), twin: twinOf(localPod(restartNever), inPhase(corev1.PodSucceeded), deleted(30, 20)), want: stepSummary{Kind: stepSetStatus}, patchHas: []string{`"phase":"Succeeded"`}},
		"all have terminated, and will be back": {local: localPod(running), twin: twinOf(l, inPhase(corev1.PodSucceeded), deleted(30, 20)), want: stepSummary{Kind: stepNone}},
		"its image changed at home too":         {local: localPod(running, func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }), twin: twinOf(l, running, deleted(30, 20)), want: stepSummary{Kind: stepNone}},
	})
}

func TestPlan_LocalTerminal(t *testing.T) {
	grace := int64(7)
	l := localPod(func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = &grace })
	runPlan(t, map[string]planRow{
		"its twin has terminated, and stays for its logs": {local: localPod(inPhase(corev1.PodSucceeded)), twin: twinOf(l, inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: stepNone}},
		"its twin runs but the pod was failed at home":    {local: localPod(inPhase(corev1.PodFailed)), twin: twinOf(l, running), want: stepSummary{Kind: stepDeleteTwin, Grace: 7 * time.Second}},
		"its twin is terminating":                         {local: localPod(inPhase(corev1.PodFailed)), twin: twinOf(l, running, deleted(7, 3)), want: stepSummary{Kind: stepNone}},
		"a container terminates after its pod":            {local: localPod(inPhase(corev1.PodFailed)), twin: twinOf(l, inPhase(corev1.PodFailed), exited), want: stepSummary{Kind: stepSetStatus}},
		"the container status is written once":            {local: localPod(inPhase(corev1.PodFailed), exited), twin: twinOf(l, inPhase(corev1.PodFailed), exited), want: stepSummary{Kind: stepNone}},
		"the twin has another terminal phase":             {local: localPod(inPhase(corev1.PodFailed)), twin: twinOf(l, inPhase(corev1.PodSucceeded)), want: stepSummary{Kind: stepNone}},
	})
}

func TestPlan_RefusalIsWrittenOnce(t *testing.T) {
	env := planEnv{Env: translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"}, now: planTime(), refusal: "no"}
	local := localPod()
	local.Status = translate.Refused(local, reasonNotAllowed, "no", metav1.NewTime(planTime()))
	env.now = planTime().Add(time.Hour)
	if got := plan(local, nil, env); got.kind != stepNone || got.reason != reasonNotAllowed {
		t.Errorf("the same refusal an hour later: %+v, want no write", got.summary())
	}
}
