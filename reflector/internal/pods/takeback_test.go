package pods

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// Each state in which a crash can leave a pod has a row.
func TestPlan_TakeBack(t *testing.T) {
	annotated := withAnnotation(v1alpha1.AnnotationTakeBack)
	requested := func(pod *corev1.Pod) {
		annotated(pod)
		pod.ResourceVersion = "7"
		pod.Status.Conditions = []corev1.PodCondition{{
			Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse, Reason: v1alpha1.ReasonTwinUnschedulable,
		}}
	}
	job := LocalPod(OwnedByJob, requested, func(pod *corev1.Pod) { pod.Finalizers = append(pod.Finalizers, "example.com/keep") })
	scheduled := func(pod *corev1.Pod) { pod.Spec.NodeName = "remote-1" }
	stuck := job.DeepCopy()
	stuck.Status.Conditions[0].Reason = v1alpha1.ReasonTwinCannotStart
	waiting := func(reason string) func(*corev1.Pod) {
		return func(pod *corev1.Pod) {
			pod.Spec.NodeName = "remote-1"
			pod.Status.Phase = corev1.PodPending
			pod.Status.ContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}}}
		}
	}
	failed := func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodFailed }
	cancel := stepSummary{Kind: core.StepPatchLocal}
	removal := []string{`"spillway.dev/take-back":null`}
	runPlan(t, map[string]planRow{
		"the twin is unscheduled": {local: job, twin: TwinOf(job, Unschedulable),
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second}},
		"the twin is terminating": {local: job, twin: TwinOf(job, Deleted(0, 0)), want: stepSummary{Kind: core.StepNone}},
		"the twin is gone": {local: job, want: stepSummary{Kind: core.StepPatchLocal, ConfirmTwinGone: true},
			patchHas: []string{`"finalizers":["example.com/keep"]`, `"resourceVersion":"7"`}},
		"the finalizer is gone": {local: LocalPod(OwnedByJob, requested, func(pod *corev1.Pod) { pod.Finalizers = nil }),
			want: stepSummary{Kind: core.StepDeleteLocal, Reason: reasonTakenBack, ConfirmTwinGone: true}},
		"the peer is lost": {local: job, env: func(e *planEnv) { e.peerLost = true }, want: stepSummary{Kind: core.StepHold}},

		"the twin cannot pull": {local: stuck, twin: TwinOf(stuck, waiting("ImagePullBackOff")), want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second}},
		"the twin cannot mount": {local: stuck, twin: TwinOf(stuck, waiting("ContainerCreating")), env: func(e *planEnv) { e.SandboxFailure = "FailedMount" },
			want: stepSummary{Kind: core.StepDeleteTwin, Grace: time.Second}},
		"its kubelet has failed it": {local: stuck, twin: TwinOf(stuck, scheduled, failed, Deleted(0, 1)), want: stepSummary{Kind: core.StepNone}},
		"the twin has recovered":    {local: stuck, twin: TwinOf(stuck, waiting("ContainerCreating")), want: cancel, patchHas: removal},

		"the twin was scheduled":          {local: job, twin: TwinOf(job, scheduled), want: cancel, patchHas: removal},
		"the pod has no controller":       {local: LocalPod(requested), want: cancel, patchHas: removal},
		"the pod has a PVC":               {local: LocalPod(OwnedByJob, withPVC, requested), want: cancel, patchHas: removal},
		"the template has the annotation": {local: LocalPod(OwnedByJob, annotated), want: cancel, patchHas: removal},
	})
}

func withAnnotation(key string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		if pod.Annotations == nil {
			pod.Annotations = map[string]string{}
		}
		pod.Annotations[key] = "x"
	}
}

func withPVC(pod *corev1.Pod) {
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
}
