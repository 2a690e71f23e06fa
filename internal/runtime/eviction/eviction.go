// Package eviction removes the pods of users, for controllers and for the CLI. It decides nothing.
package eviction

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// evictionTimeout bounds one eviction request. While a PodDisruptionBudget is being processed, the API server responds
// with a Retry-After of ten seconds, which client-go honors up to ten times. That would block all other evictions.
const evictionTimeout = 3 * time.Second

// Evict evicts a pod if it meets the preconditions. A timeout is reported like a rejection by a PodDisruptionBudget
// (apierrors.IsTooManyRequests), so the caller should retry later.
func Evict(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod, preconditions *metav1.Preconditions) error {
	timeoutCtx, cancel := context.WithTimeout(ctx, evictionTimeout)
	defer cancel()
	err := client.PolicyV1().Evictions(pod.Namespace).Evict(timeoutCtx, &policyv1.Eviction{
		ObjectMeta:    metav1.ObjectMeta{Name: pod.Name, Namespace: pod.Namespace},
		DeleteOptions: &metav1.DeleteOptions{Preconditions: preconditions},
	})
	if err != nil && errors.Is(timeoutCtx.Err(), context.DeadlineExceeded) && ctx.Err() == nil {
		return apierrors.NewTooManyRequests(fmt.Sprintf("eviction timed out after %s: %v", evictionTimeout, err), 0)
	}
	return err
}
