package eviction

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/spillway-dev/spillway/internal/rules/removal"
)

// Remove carries out a step with one request, and returns the API server's error as it is. See IsObsolete and IsBlocked.
func Remove(ctx context.Context, client kubernetes.Interface, step removal.Step) error {
	pod := step.Pod
	options := metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))}
	if step.IfUnchanged {
		options.Preconditions.ResourceVersion = &pod.ResourceVersion
	}

	switch step.Method {
	case removal.Evict:
		return Evict(ctx, client, pod, options.Preconditions)
	case removal.ForceDelete:
		options.GracePeriodSeconds = new(int64)
	case removal.Delete:
	default:
		return fmt.Errorf("unknown method of removal %q", step.Method)
	}

	return client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, options)
}

// IsObsolete reports whether an error of Remove means that the pod is gone, has changed, or is deleted with its namespace.
func IsObsolete(err error) bool {
	return apierrors.IsNotFound(err) || apierrors.IsConflict(err) || apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause)
}

// IsBlocked reports whether an error of Remove means that a PodDisruptionBudget allows no eviction now.
func IsBlocked(err error) bool { return apierrors.IsTooManyRequests(err) }
