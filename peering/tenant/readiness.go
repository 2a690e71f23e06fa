package tenant

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/runtime/fairqueue"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The readiness gates of a pod are evaluated at home. A tenant may not write pod status here, so it reports the result
// in an annotation of the twin, and the provider sets the condition of the twin's gate.

// readinessController sets those conditions, and the Ready condition of twins whose node was deleted.
type readinessController struct {
	client kubernetes.Interface
	queue  workqueue.TypedRateLimitingInterface[readinessUpdate]
}

// readinessUpdate is a condition to be written to a pod.
type readinessUpdate struct {
	namespace, name string
	uid             types.UID
	condition       corev1.PodCondition // without a time
}

func newReadinessController(client kubernetes.Interface) *readinessController {
	return &readinessController{client: client, queue: fairqueue.New("readiness", metrics.Queues{},
		workqueue.NewTypedItemExponentialFailureRateLimiter[readinessUpdate](20*time.Millisecond, 10*time.Second),
		func(pod readinessUpdate) string { return pod.namespace })}
}

// readinessGateState returns the annotation and the condition that a trimmed pod keeps, or nil if the pod lacks the
// gate.
func readinessGateState(pod *corev1.Pod) (annotations map[string]string, conditions []corev1.PodCondition) {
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

// observe enqueues a trimmed pod whose condition differs from its annotation.
func (r *readinessController) observe(pod *corev1.Pod) {
	reported, gated := pod.Annotations[v1alpha1.AnnotationReadyAtHome]
	if !gated {
		return
	}

	want := corev1.ConditionFalse
	if reported == "true" {
		want = corev1.ConditionTrue
	}

	if !slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == v1alpha1.ConditionReadyAtHome && c.Status == want
	}) {
		r.queue.Add(readinessUpdate{pod.Namespace, pod.Name, pod.UID,
			corev1.PodCondition{Type: v1alpha1.ConditionReadyAtHome, Status: want, Reason: "SaidByHome"}})
	}
}

// markNodeDeleted enqueues a pod whose node was deleted. If the node registers again, its kubelet reverts the condition.
func (r *readinessController) markNodeDeleted(pod *corev1.Pod) {
	r.queue.Add(readinessUpdate{pod.Namespace, pod.Name, pod.UID, corev1.PodCondition{
		Type: corev1.PodReady, Status: corev1.ConditionFalse, Reason: v1alpha1.ReasonNodeDeleted,
		Message: "its node " + pod.Spec.NodeName + " was deleted",
	}})
}

func (r *readinessController) run(ctx context.Context) {
	stop := context.AfterFunc(ctx, r.queue.ShutDown)
	defer stop()

	for {
		pod, quit := r.queue.Get()
		if quit {
			return
		}
		if err := r.patchCondition(ctx, pod); err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			r.queue.AddRateLimited(pod)
		} else {
			r.queue.Forget(pod)
		}
		r.queue.Done(pod)
	}
}

func (r *readinessController) patchCondition(ctx context.Context, pod readinessUpdate) error {
	pod.condition.LastTransitionTime = metav1.Now()
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": pod.uid}, // do not patch a new pod with the same name
		"status":   map[string]any{"conditions": []corev1.PodCondition{pod.condition}},
	})
	if err != nil {
		return err
	}

	_, err = r.client.CoreV1().Pods(pod.namespace).Patch(ctx, pod.name, types.StrategicMergePatchType, patch,
		metav1.PatchOptions{FieldManager: providerFieldManager}, "status")
	return err
}
