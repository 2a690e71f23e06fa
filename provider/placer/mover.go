package placer

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Reasons of the Events on pods that are moved.
const (
	ReasonMoving = "Moving" // the pod is evicted, or released so that a replacement starts first
	ReasonMoved  = "Moved"  // the replacement is Ready, and the released pod is evicted
	ReasonStays  = "Stays"  // the released pod is restored
)

// surplusDeletionCost is the deletion cost of a pod that its ReplicaSet should delete before all others.
const surplusDeletionCost = "-1000000"

// NewMover returns a Mover that writes with client and records an Event for each move.
func NewMover(client kubernetes.Interface, events record.EventRecorder) Mover {
	return &mover{client: client, events: events}
}

type mover struct {
	client kubernetes.Interface
	events record.EventRecorder
}

// Move applies one move. It is not an error if the pod was deleted, recreated or changed, because the next pass decides
// again.
func (m *mover) Move(ctx context.Context, move placement.Move) (refused bool, err error) {
	switch move.Kind {
	case placement.Release:
		return false, m.release(ctx, move)
	case placement.Restore:
		return false, m.restore(ctx, move)
	case placement.Evict:
		return m.evict(ctx, move)
	}
	return false, fmt.Errorf("move pod %s/%s: unknown kind of move %q", move.Pod.Namespace, move.Pod.Name, move.Kind)
}

func (m *mover) release(ctx context.Context, move placement.Move) error {
	if move.Moving == nil {
		return fmt.Errorf("release pod %s/%s: Move.Moving is nil", move.Pod.Namespace, move.Pod.Name)
	}
	if metav1.GetControllerOfNoCopy(move.Pod) == nil {
		return nil // already released
	}

	err := eviction.Remove(ctx, m.client, move.Step())
	if eviction.IsObsolete(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("release pod %s/%s: %w", move.Pod.Namespace, move.Pod.Name, err)
	}

	m.events.Event(move.Pod, corev1.EventTypeNormal, ReasonMoving,
		fmt.Sprintf("The pod moves to %s, and is evicted once its replacement is Ready. %s", describePlace(move.Moving.To), move.Why))
	return nil
}

// restore resets a released pod's label. It lowers the deletion cost of the surplus pod first, so that the ReplicaSet
// sees that change before it adopts the pod.
func (m *mover) restore(ctx context.Context, move placement.Move) error {
	hash, released := strings.CutSuffix(move.Pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey], placement.MovingSuffix)
	if !released {
		return nil
	}

	if move.Instead != nil && move.Instead.Annotations[corev1.PodDeletionCost] != surplusDeletionCost {
		_, err := m.patch(ctx, move.Instead,
			metadataPatch{Annotations: map[string]*string{corev1.PodDeletionCost: new(surplusDeletionCost)}})
		if err != nil {
			return err
		}
	}

	patched, err := m.patch(ctx, move.Pod, metadataPatch{
		Labels:      map[string]*string{appsv1.DefaultDeploymentUniqueLabelKey: &hash, v1alpha1.LabelMoving: nil},
		Annotations: map[string]*string{v1alpha1.AnnotationMoving: nil, v1alpha1.AnnotationPlacement: new(move.Why)},
	})
	if patched {
		m.events.Event(move.Pod, corev1.EventTypeNormal, ReasonStays, move.Why)
	}
	return err
}

// evict evicts a pod unless it has changed since the decision. A pod that has become Ready or was restored must not be
// evicted. evict gets the pod first, because an eviction that fails its precondition uses up one disruption of the
// budget for two minutes (PodDisruptionBudgetStatus.disruptedPods).
func (m *mover) evict(ctx context.Context, move placement.Move) (refused bool, err error) {
	pod := move.Pod
	current, err := m.client.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || (err == nil && !isUnchanged(current, pod)) {
		return false, nil // the cache was stale
	}
	if err != nil {
		return false, fmt.Errorf("get pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}

	step := move.Step()
	step.Pod = current
	step.IfUnchanged = true

	err = eviction.Remove(ctx, m.client, step)
	switch {
	case err == nil && pod.Labels[v1alpha1.LabelMoving] != "":
		m.events.Event(pod, corev1.EventTypeNormal, ReasonMoved, move.Why)
		return false, nil
	case err == nil:
		m.events.Event(pod, corev1.EventTypeNormal, ReasonMoving, "The pod is evicted, and its controller creates a replacement. "+move.Why)
		return false, nil
	// retry after a conflict too: the change may trigger no pass
	case eviction.IsBlocked(err), apierrors.IsConflict(err):
		return true, nil
	case apierrors.IsNotFound(err):
		return false, nil
	}

	return false, fmt.Errorf("evict pod %s/%s: %w", pod.Namespace, pod.Name, err)
}

// isUnchanged reports whether the current pod still matches the one that a move was decided for.
func isUnchanged(current, observed *corev1.Pod) bool {
	return current.UID == observed.UID && current.DeletionTimestamp == nil && placement.Ready(current) == placement.Ready(observed) &&
		current.Labels[v1alpha1.LabelMoving] == observed.Labels[v1alpha1.LabelMoving]
}

// metadataPatch is the metadata of a merge patch. A nil value removes a label or annotation.
type metadataPatch struct {
	UID         types.UID          `json:"uid"`
	Labels      map[string]*string `json:"labels,omitempty"`
	Annotations map[string]*string `json:"annotations,omitempty"`
}

// patch patches a pod with its UID as a precondition, and reports whether it did.
func (m *mover) patch(ctx context.Context, pod *corev1.Pod, meta metadataPatch) (patched bool, err error) {
	meta.UID = pod.UID
	body, err := json.Marshal(map[string]metadataPatch{"metadata": meta})
	if err != nil {
		return false, fmt.Errorf("patch pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}

	_, err = m.client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.MergePatchType, body,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	if eviction.IsObsolete(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("patch pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	return true, nil
}

func describePlace(place string) string {
	if place == placement.Home {
		return "a node of this cluster"
	}
	return place
}
