package reflector

import (
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Drain deletes the pods on the virtual node, so that their controllers create replacements elsewhere. With force, it
// removes the pod objects at once, which is for an unreachable peer. It returns how many pods are left; call it again
// until none is.
func (p *Pair) Drain(ctx context.Context, force bool) (left int, err error) {
	var errs []error
	pods, synced := p.Pods()
	if !synced {
		return 0, fmt.Errorf("drain node %s: the pod cache has not synced yet", p.cfg.Node)
	}
	for _, pod := range pods {
		if pod.DeletionTimestamp != nil && !force {
			continue
		}
		opts := metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID))}
		if force {
			opts.GracePeriodSeconds = new(int64)
		}
		err := p.home.cfg.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, opts)
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			errs = append(errs, fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, err))
		}
	}
	return len(pods), errors.Join(errs...)
}
