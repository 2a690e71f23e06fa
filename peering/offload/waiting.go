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

	"github.com/spillway-dev/spillway/internal/eviction"
	"github.com/spillway-dev/spillway/internal/informer"
)

// steeredWithin is how long after a change new pods may still be steered by what a policy said before: those that wait are looked at until then.
const steeredWithin = 5 * time.Second

// changes are the namespaces whose policies have changed, and when. Safe for concurrent use.
type changes struct {
	mu sync.Mutex
	at map[string]time.Time // guarded by mu
}

func (c *changes) note(namespace string, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.at == nil {
		c.at = map[string]time.Time{}
	}
	c.at[namespace] = now
}

// due are the namespaces to look at. Those that changed long enough ago are named a last time.
func (c *changes) due(now time.Time) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []string
	for namespace, at := range c.at {
		out = append(out, namespace)
		if now.Sub(at) > steeredWithin {
			delete(c.at, namespace)
		}
	}
	return out
}

// renew has controllers make pods anew that wait for what a policy wanted before it was changed: the new ones follow it.
func (m *Misfits) renew(ctx context.Context) {
	if !m.cfg.Policies.Synced() {
		return
	}
	for _, namespace := range m.changes.due(time.Now()) {
		set, waiting := m.cfg.Policies.Set(namespace), metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", "").String()}
		err := informer.Each(ctx, m.cfg.Client.CoreV1().Pods(namespace).List, waiting, func(pod *corev1.Pod) bool {
			if !replaceable(pod) || !set.Outdated(pod) {
				return true
			}
			err := eviction.Ask(ctx, m.cfg.Client, pod, &metav1.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion})
			if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) && ctx.Err() == nil {
				m.cfg.Log.Warn("pod that waits not made anew", zap.String("namespace", namespace), zap.String("name", pod.Name), zap.Error(err))
			}
			return true
		})
		if err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("pods that wait not looked at", zap.String("namespace", namespace), zap.Error(err))
			m.changes.note(namespace, time.Now())
		}
	}
}

// replaceable says whether a pod has a controller that makes another, and does not count this one as a failure, as Jobs do.
func replaceable(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && owner.Kind != "Job" && pod.DeletionTimestamp == nil && pod.Status.Phase == corev1.PodPending
}
