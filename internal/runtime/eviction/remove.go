package eviction

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Remove carries out a step, and returns the API server's error as it is. See IsObsolete and IsBlocked.
func Remove(ctx context.Context, client kubernetes.Interface, step removal.Step) error {
	pod := step.Pod
	options := metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))}
	if step.IfUnchanged {
		options.Preconditions.ResourceVersion = &pod.ResourceVersion
	}

	switch step.Method {
	case removal.Evict:
		if removal.IsStatefulSetPod(pod) && !step.IfUnchanged && isReplaced(ctx, client, pod) {
			return apierrors.NewNotFound(corev1.Resource("pods"), pod.Name)
		}
		return Evict(ctx, client, pod, options.Preconditions)
	case removal.Release:
		return patchMetadata(ctx, client, step, map[string]any{"labels": step.Labels, "annotations": step.Annotations})
	case removal.Untrack:
		others := slices.DeleteFunc(slices.Clone(pod.Finalizers), func(f string) bool { return f == batchv1.JobTrackingFinalizer })
		if err := patchMetadata(ctx, client, step, map[string]any{"finalizers": others}); err != nil {
			return err
		}
		options.Preconditions.ResourceVersion = nil // the pod must go now, because its Job would miss its result
	case removal.ForceDelete:
		options.GracePeriodSeconds = new(int64)
	case removal.Delete:
	default:
		return fmt.Errorf("unknown method of removal %q", step.Method)
	}

	return client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, options)
}

// isReplaced reports whether another pod has taken a pod's name, or is about to. The API server charges an eviction to
// the budget before it checks the UID, and that would block all evictions for two minutes.
func isReplaced(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod) bool {
	current, err := client.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
	return err == nil && (current.UID != pod.UID || current.DeletionTimestamp != nil)
}

// patchMetadata merges fields into the metadata of a step's pod, under the step's preconditions.
func patchMetadata(ctx context.Context, client kubernetes.Interface, step removal.Step, fields map[string]any) error {
	fields["uid"] = step.Pod.UID
	if step.IfUnchanged {
		fields["resourceVersion"] = step.Pod.ResourceVersion
	}

	patch, err := json.Marshal(map[string]any{"metadata": fields})
	if err != nil {
		return err
	}

	_, err = client.CoreV1().Pods(step.Pod.Namespace).Patch(ctx, step.Pod.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return err
}

// IsObsolete reports whether an error of Remove means that the pod is gone, has changed, or is deleted with its namespace.
func IsObsolete(err error) bool {
	// The API server rejects a patch with another UID as invalid.
	if cause, found := apierrors.StatusCause(err, metav1.CauseTypeFieldValueInvalid); found && cause.Field == "metadata.uid" {
		return true
	}
	return apierrors.IsNotFound(err) || apierrors.IsConflict(err) || apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause)
}

// IsBlocked reports whether an error of Remove means that a PodDisruptionBudget allows no eviction now.
func IsBlocked(err error) bool { return apierrors.IsTooManyRequests(err) }
