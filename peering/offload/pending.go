package offload

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

// policyPropagationDelay is how long after a change the webhook may still steer pods by the old policy. Pending pods
// are checked until then.
const policyPropagationDelay = 5 * time.Second

// recentChanges records when the policies of each namespace last changed. It is safe for concurrent use.
type recentChanges struct {
	mu        sync.Mutex
	changedAt map[string]time.Time // guarded by mu
}

func (c *recentChanges) record(namespace string, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changedAt == nil {
		c.changedAt = map[string]time.Time{}
	}
	c.changedAt[namespace] = now
}

// due returns the namespaces whose pending pods must be checked. One that is older than policyPropagationDelay is
// returned a last time.
func (c *recentChanges) due(now time.Time) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []string
	for namespace, at := range c.changedAt {
		out = append(out, namespace)
		if now.Sub(at) > policyPropagationDelay {
			delete(c.changedAt, namespace)
		}
	}
	return out
}

// evictOutdatedPods evicts pending pods that were steered by an earlier version of their policy, so that their
// controllers create pods that follow the current one.
func (c *Controller) evictOutdatedPods(ctx context.Context) {
	if !c.cfg.Policies.Synced() {
		return
	}

	for _, namespace := range c.changes.due(time.Now()) {
		set := c.cfg.Policies.Set(namespace)
		unscheduled := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", "").String()}
		err := informer.Each(ctx, c.cfg.Client.CoreV1().Pods(namespace).List, unscheduled, func(pod *corev1.Pod) bool {
			if !isReplaceable(pod) || !set.Outdated(pod) {
				return true
			}
			err := eviction.Evict(ctx, c.cfg.Client, pod, &metav1.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion})
			if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) && ctx.Err() == nil {
				c.cfg.Log.Warn("outdated pending pod not evicted", zap.String("namespace", namespace),
					zap.String("name", pod.Name), zap.Error(err))
			}
			return true
		})
		if err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("pending pods not listed", zap.String("namespace", namespace), zap.Error(err))
			c.changes.record(namespace, time.Now())
		}
	}
}

// isReplaceable reports whether a pending pod has a controller that will replace it without counting a failure, as a
// Job would.
func isReplaceable(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && owner.Kind != "Job" && pod.DeletionTimestamp == nil && pod.Status.Phase == corev1.PodPending
}
