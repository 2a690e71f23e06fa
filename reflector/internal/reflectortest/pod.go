package reflectortest

import (
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/reflector/translate"
)

// PlanTime returns the current time of all plans in tests.
func PlanTime() time.Time { return time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC) }

// LocalPod returns a pending pod that is bound to the virtual node.
func LocalPod(change ...func(*corev1.Pod)) *corev1.Pod {
	seconds := int64(300)
	return Modify(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "local-1"},
		Spec: corev1.PodSpec{
			NodeName: "far", RestartPolicy: corev1.RestartPolicyAlways, Containers: []corev1.Container{{Name: "app", Image: "app:1"}},
			Tolerations: []corev1.Toleration{
				{Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute,
					TolerationSeconds: &seconds},
			},
		},
		Status: corev1.PodStatus{Phase: corev1.PodPending},
	}, change)
}

// TwinOf returns the twin of a new local pod, as the provider's API server stores it.
func TwinOf(local *corev1.Pod, change ...func(*corev1.Pod)) *corev1.Pod {
	fresh := local.DeepCopy()
	fresh.DeletionTimestamp = nil
	fresh.DeletionGracePeriodSeconds = nil
	twin := translate.Twin(fresh, translate.Env{Origin: "consumer-1", NodeName: "far", RemoteNamespace: "shop-1f2e"})
	twin.UID = "twin-1"
	twin.Status.Phase = corev1.PodPending
	return Modify(twin, change)
}

// Modify applies changes to a pod and returns it.
func Modify(pod *corev1.Pod, change []func(*corev1.Pod)) *corev1.Pod {
	for _, c := range change {
		c(pod)
	}
	return pod
}

// RestartNever sets the restart policy Never.
func RestartNever(pod *corev1.Pod) { pod.Spec.RestartPolicy = corev1.RestartPolicyNever }

// Running marks a pod as running and Ready.
func Running(pod *corev1.Pod) {
	pod.Status = corev1.PodStatus{
		Phase: corev1.PodRunning, PodIP: "10.101.0.7", PodIPs: []corev1.PodIP{{IP: "10.101.0.7"}},
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}},
		ContainerStatuses: []corev1.ContainerStatus{{
			Name: "app", Ready: true, ContainerID: "containerd://1", State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{}},
		}},
	}
}

// Unschedulable marks a pod as unschedulable.
func Unschedulable(pod *corev1.Pod) {
	pod.Status.Conditions = []corev1.PodCondition{{
		Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable, Message: "no capacity",
	}}
}

// Deleted marks a pod as terminating with a grace period, of which left seconds remain at PlanTime.
func Deleted(grace, left int64) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		ends := metav1.NewTime(PlanTime().Add(time.Duration(left) * time.Second))
		pod.DeletionTimestamp = &ends
		pod.DeletionGracePeriodSeconds = &grace
	}
}

// EvictedByTaint marks a pod as deleted by the taint manager.
func EvictedByTaint(pod *corev1.Pod) {
	Deleted(5, 5)(pod)
	pod.Status.Conditions = append(pod.Status.Conditions,
		corev1.PodCondition{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: "DeletionByTaintManager"})
}

// OwnedByReplicaSet makes a ReplicaSet the controller of a pod.
func OwnedByReplicaSet(pod *corev1.Pod) {
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web", UID: "rs", Controller: new(true)}}
}

// OwnedByJob makes a Job the controller of a pod, with its label and finalizer.
func OwnedByJob(pod *corev1.Pod) {
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "Job", Name: "web", UID: "job", Controller: new(true)}}
	pod.Labels = map[string]string{batchv1.ControllerUidLabel: "job"}
	pod.Finalizers = []string{batchv1.JobTrackingFinalizer}
}

// ReadyStatus returns the status of a pod that has just become Ready.
func ReadyStatus() corev1.PodStatus {
	now := metav1.Now()
	return corev1.PodStatus{
		Phase: corev1.PodRunning, PodIP: "10.1.2.3", PodIPs: []corev1.PodIP{{IP: "10.1.2.3"}},
		Conditions: []corev1.PodCondition{
			{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: now},
			{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: now},
		},
		ContainerStatuses: []corev1.ContainerStatus{{Name: "app", Ready: true, ContainerID: "containerd://1", State: corev1.ContainerState{
			Running: &corev1.ContainerStateRunning{StartedAt: now},
		}}},
	}
}

// Large is the payload size of large objects in tests.
const Large = 100 << 10

// LargePodNamed returns a local pod that is larger than Large.
func LargePodNamed(namespace, name string) *corev1.Pod {
	return LocalPod(func(pod *corev1.Pod) {
		pod.Namespace = namespace
		pod.Name = name
		pod.UID = types.UID(namespace + name)
		pod.Spec.Containers[0].Args = []string{strings.Repeat("x", Large)}
	})
}

// RecordSpans traces every pod until the test ends.
func RecordSpans(t *testing.T) *tracetest.InMemoryExporter {
	spans := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))
	before := otel.GetTracerProvider()
	otel.SetTracerProvider(provider)
	t.Cleanup(func() { otel.SetTracerProvider(before) })
	return spans
}
