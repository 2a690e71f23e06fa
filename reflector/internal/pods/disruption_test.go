package pods

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func onNode(pod *corev1.Pod) { pod.Spec.NodeName = "worker" }

func disrupted(reason string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Status.Conditions = append(pod.Status.Conditions,
			corev1.PodCondition{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: reason})
	}
}

func notReady(reason string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		ready := translate.Condition(pod.Status.Conditions, corev1.PodReady)
		ready.Status = corev1.ConditionFalse
		ready.Reason = reason
	}
}

func TestPlan_TwinDeletedByProvider(t *testing.T) {
	l := LocalPod()
	never := LocalPod(RestartNever)
	evicted := TwinOf(l, Running, onNode, disrupted("EvictionByEvictionAPI"), Deleted(30, 20))
	collected := TwinOf(l, inPhase(corev1.PodFailed), onNode, disrupted(reasonPodGC))
	deleted := stepSummary{Kind: core.StepEvict, Reason: reasonDisrupted}
	marked := stepSummary{Kind: core.StepSetStatus, Reason: reasonDisrupted}
	sawEviction := func(env *planEnv) {
		env.sawTwinDeleted = true
		env.deletionCause = new(translate.DeletionCause(evicted, l.Namespace))
	}
	runPlan(t, map[string]planRow{
		"a ReplicaSet's pod is replaced during the grace period": {local: LocalPod(Running, OwnedByReplicaSet), twin: evicted,
			want: deleted, patchLacks: []string{`"Ready"`}},
		"a Job's pod gets the twin's condition": {local: LocalPod(Running, RestartNever, OwnedByJob), twin: evicted,
			want: deleted, patchHas: []string{`"DisruptionTarget"`, `"EvictionByEvictionAPI"`}},
		"deleted without a condition": {local: LocalPod(Running, OwnedByReplicaSet), twin: TwinOf(l, Running, onNode, Deleted(30, 20)),
			want: deleted, patchHas: []string{translate.ReasonDeletionByProvider}},
		"its node is tainted": {local: LocalPod(Running, OwnedByReplicaSet), twin: TwinOf(l, Running, onNode, EvictedByTaint),
			want: stepSummary{Kind: core.StepEvict, Reason: reasonNodeTainted}},
		"its node is gone":             {local: LocalPod(Running, OwnedByReplicaSet), twin: collected, want: deleted},
		"the twin is gone already":     {local: LocalPod(Running, OwnedByReplicaSet), env: sawEviction, want: deleted},
		"its containers may still run": {local: LocalPod(Running, OwnedByReplicaSet, Deleted(30, 20)), twin: evicted, want: stepSummary{Kind: core.StepNone}},
		"they have stopped serving": {local: LocalPod(Running, OwnedByReplicaSet, Deleted(30, 20)),
			twin: TwinOf(l, Running, onNode, notReady(""), Deleted(30, 20)), want: stepSummary{Kind: core.StepSetStatus}, patchHas: []string{`"False"`}},
		"it has never had a node": {local: LocalPod(OwnedByReplicaSet),
			twin: TwinOf(l, Deleted(0, 0), func(pod *corev1.Pod) { pod.Spec.NodeName = "" }), want: stepSummary{Kind: core.StepNone}},

		"a bare pod leaves its Services": {local: LocalPod(Running), twin: evicted, want: marked,
			patchHas: []string{`"False"`, `"EvictionByEvictionAPI"`}, patchLacks: []string{"DisruptionTarget"}},
		"that is written once": {local: LocalPod(Running, notReady("")), twin: evicted, want: stepSummary{Kind: core.StepNone, Reason: reasonDisrupted}},
		"it keeps its phase":   {local: LocalPod(Running), twin: collected, want: marked, patchLacks: []string{"phase"}},
		"it gets a new twin":   {local: LocalPod(Running, notReady("")), env: sawEviction, want: stepSummary{Kind: core.StepCreate}},
		"it has succeeded before": {local: LocalPod(Running, RestartNever), twin: TwinOf(never, inPhase(corev1.PodSucceeded), onNode, Deleted(30, 20)),
			want: stepSummary{Kind: core.StepSetStatus}, patchHas: []string{`"phase":"Succeeded"`}},
	})
}

func TestPlan_TwinFailedByProvider(t *testing.T) {
	l := LocalPod()
	marked := stepSummary{Kind: core.StepSetStatus, Reason: reasonDisrupted}
	runPlan(t, map[string]planRow{
		"its Node was deleted": {local: LocalPod(Running), twin: TwinOf(l, Running, notReady(v1alpha1.ReasonNodeDeleted)), want: marked},
		"its kubelet has evicted it": {local: LocalPod(Running),
			twin: TwinOf(l, inPhase(corev1.PodFailed), func(pod *corev1.Pod) { pod.Status.Reason = "Evicted" }), want: marked},
		"a terminal twin that is still Ready": {local: LocalPod(Running), twin: TwinOf(l, inPhase(corev1.PodFailed)),
			want: stepSummary{Kind: core.StepSetStatus}, patchHas: []string{`"False"`, `"PodFailed"`}},
	})
}
