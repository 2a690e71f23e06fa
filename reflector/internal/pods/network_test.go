package pods

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func TestPlan_WithoutNetwork(t *testing.T) {
	outage := func(env *planEnv) { env.networkOutage = "the tunnel to far is down" }
	status := stepSummary{Kind: core.StepSetStatus}
	marked := []string{podstatus.ReasonNetworkUnavailable}
	l := LocalPod()
	runPlan(t, map[string]planRow{
		"a Ready twin":        {local: LocalPod(Running), twin: TwinOf(l, Running, onNode), env: outage, want: status, patchHas: marked},
		"a new twin":          {local: l, twin: TwinOf(l, Running, onNode), env: outage, want: status, patchHas: marked},
		"its probe fails too": {local: LocalPod(Running), twin: TwinOf(l, Running, onNode, notReady("")), env: outage, want: status, patchHas: marked},
		"it has not started":  {local: l, twin: TwinOf(l, crashLooping, onNode), env: outage, want: status, patchLacks: marked},
		"a terminating pod": {local: LocalPod(Running, Deleted(30, 20)), twin: TwinOf(l, Running, onNode, Deleted(30, 20)), env: outage,
			want: status, patchHas: marked},
	})
}

func TestApplyNetworkOutage_InitContainer(t *testing.T) {
	const id = "containerd://1"
	waiting := func(reason string) corev1.ContainerState {
		return corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}
	}

	for name, row := range map[string]struct {
		container corev1.ContainerStatus
		marked    bool
	}{
		"it runs":              {corev1.ContainerStatus{ContainerID: id, State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}}, true},
		"it keeps failing":     {corev1.ContainerStatus{ContainerID: id, State: waiting("CrashLoopBackOff")}, true},
		"its image is missing": {corev1.ContainerStatus{State: waiting("ImagePullBackOff")}, false},
		"it has completed":     {corev1.ContainerStatus{ContainerID: id, Ready: true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{Status: corev1.PodStatus{
				Phase: corev1.PodPending, InitContainerStatuses: []corev1.ContainerStatus{row.container},
				Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse}},
			}}

			applyNetworkOutage(&pod.Status, LocalPod(), planEnv{now: PlanTime(), networkOutage: "down"})
			if got := podstatus.LacksNetwork(pod); got != row.marked {
				t.Errorf("LacksNetwork is %t, want %t", got, row.marked)
			}
		})
	}
}

// The transition time changes when an outage begins and when it ends, and at no other reconcile.
func TestApplyNetworkOutage_TransitionTime(t *testing.T) {
	for name, twin := range map[string]*corev1.Pod{
		"Ready":     TwinOf(LocalPod(), Running, onNode),
		"not Ready": TwinOf(LocalPod(), Running, onNode, notReady("")),
	} {
		t.Run(name, func(t *testing.T) {
			local := LocalPod(Running)
			for i, outage := range []string{"down", "down", "", ""} {
				env := planEnv{now: PlanTime().Add(time.Duration(i) * time.Hour), networkOutage: outage}
				status := translate.PodStatus(local, twin, env.Env)
				applyNetworkOutage(&status, local, env)
				local.Status = status

				ready := podstatus.Condition(local, corev1.PodReady)
				wantSince := PlanTime().Add(time.Duration(i-i%2) * time.Hour)
				wantReady := outage == "" && podstatus.IsReady(twin)
				if !ready.LastTransitionTime.Time.Equal(wantSince) || podstatus.IsReady(local) != wantReady {
					t.Errorf("reconcile %d: got %v, want %t since %s", i, ready, wantReady, wantSince)
				}
			}
		})
	}
}
