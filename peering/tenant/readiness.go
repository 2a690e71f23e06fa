package tenant

import (
	"context"
	"encoding/json"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/fairqueue"
	"github.com/spillway-dev/spillway/internal/metrics"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A pod with readiness gates is ready when its home says so. A tenant may write no status here, so it says that in an annotation, and the provider
// writes the condition that the gate of the pod asks for.

// readiness keeps these conditions. Pods without such a gate cost nothing.
type readiness struct {
	client kubernetes.Interface
	queue  workqueue.TypedRateLimitingInterface[gatedPod]
}

// gatedPod is a pod whose condition is to be written.
type gatedPod struct {
	namespace, name string
	uid             types.UID
	ready           corev1.ConditionStatus
}

func newReadiness(client kubernetes.Interface) *readiness {
	return &readiness{client: client, queue: fairqueue.New("readiness", metrics.Queues{},
		workqueue.NewTypedItemExponentialFailureRateLimiter[gatedPod](20*time.Millisecond, 10*time.Second),
		func(pod gatedPod) string { return pod.namespace })}
}

// readinessOf is what a trimmed pod keeps of its gate: what home says, and the condition; nothing where it has no such gate.
func readinessOf(pod *corev1.Pod) (said map[string]string, conditions []corev1.PodCondition) {
	for _, gate := range pod.Spec.ReadinessGates {
		if gate.ConditionType != v1alpha1.ConditionReadyAtHome {
			continue
		}
		for _, c := range pod.Status.Conditions {
			if c.Type == v1alpha1.ConditionReadyAtHome {
				conditions = append(conditions, corev1.PodCondition{Type: c.Type, Status: c.Status})
			}
		}
		return map[string]string{v1alpha1.AnnotationReadyAtHome: strconv.FormatBool(pod.Annotations[v1alpha1.AnnotationReadyAtHome] == "true")}, conditions
	}
	return nil, nil
}

// look notes a trimmed pod whose condition is not what home says.
func (r *readiness) look(pod *corev1.Pod) {
	said, gated := pod.Annotations[v1alpha1.AnnotationReadyAtHome]
	if !gated {
		return
	}
	want := corev1.ConditionFalse
	if said == "true" {
		want = corev1.ConditionTrue
	}
	if len(pod.Status.Conditions) == 0 || pod.Status.Conditions[0].Status != want {
		r.queue.Add(gatedPod{pod.Namespace, pod.Name, pod.UID, want})
	}
}

func (r *readiness) run(ctx context.Context) {
	stop := context.AfterFunc(ctx, r.queue.ShutDown)
	defer stop()
	for {
		pod, quit := r.queue.Get()
		if quit {
			return
		}
		if err := r.write(ctx, pod); err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			r.queue.AddRateLimited(pod)
		} else {
			r.queue.Forget(pod)
		}
		r.queue.Done(pod)
	}
}

func (r *readiness) write(ctx context.Context, pod gatedPod) error {
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": pod.uid}, // another pod of the name is another matter
		"status": map[string]any{"conditions": []corev1.PodCondition{{
			Type: v1alpha1.ConditionReadyAtHome, Status: pod.ready, Reason: "SaidByHome", LastTransitionTime: metav1.Now(),
		}}},
	})
	if err != nil {
		return err
	}
	_, err = r.client.CoreV1().Pods(pod.namespace).Patch(ctx, pod.name, types.StrategicMergePatchType, patch,
		metav1.PatchOptions{FieldManager: managerEndpoints}, "status")
	return err
}
