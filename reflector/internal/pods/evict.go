package pods

import (
	"context"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// reasonTwinRecreated is the Event reason for a pod whose twin was deleted by the provider and created again.
	reasonTwinRecreated = "MadeAgain"
	// poolRemovedMessage explains core.ReasonPoolRemoved.
	poolRemovedMessage = "its pool is no longer offered or borrowed, and takes no new pods"
)

// podTimers records since when pods are in some state. It uses the local clock, because the peer's may differ. The zero
// value is ready to use.
type podTimers struct {
	mu    sync.Mutex
	since map[types.UID]time.Time // guarded by mu; by local pod UID
}

// observe records whether a pod is in the state now, and returns since when it has been.
func (t *podTimers) observe(pod types.UID, inState bool, now time.Time) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()

	since, known := t.since[pod]
	switch {
	case !inState:
		delete(t.since, pod)
	case !known:
		if t.since == nil {
			t.since = map[types.UID]time.Time{}
		}
		t.since[pod] = now
		since = now
	}

	return since
}

// isBurst reports whether bursting has sent a pod to a peer.
func isBurst(local *corev1.Pod) bool {
	_, burst := local.Annotations[v1alpha1.AnnotationBurst]
	return burst
}

// evict mirrors the provider's eviction of a twin. That has already happened, so no budget at home can refuse it.
func (c *Controller) evict(ctx context.Context, local *corev1.Pod, next step) error {
	if next.patch != nil {
		if err := c.patchLocal(ctx, local, types.StrategicMergePatchType, next.patch, "status"); err != nil {
			return err
		}
	}

	err := eviction.Remove(ctx, c.home.Config.Client, removal.Step{Pod: local, Method: removal.Delete})
	if eviction.IsObsolete(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("evict pod %s/%s: %w", local.Namespace, local.Name, err)
	}

	c.home.Config.Events.Event(local, corev1.EventTypeWarning, next.reason, next.message)
	return nil
}
