package placer

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/provider/placement"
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

// due returns the namespaces whose pending pods must be checked, and for each whether the change has reached the
// webhook. Such a namespace is returned a last time.
func (c *recentChanges) due(now time.Time) (propagated map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	propagated = map[string]bool{}
	for namespace, at := range c.changedAt {
		propagated[namespace] = now.Sub(at) >= policyPropagationDelay
		if propagated[namespace] {
			delete(c.changedAt, namespace)
		}
	}
	return propagated
}

// replaceOutdated evicts the unbound pods whose constraints no longer follow from the rules of their namespace, so that
// their controllers create pods that do. It needs no informer, and runs until ctx is done.
func (p *Placer) replaceOutdated(ctx context.Context) {
	var changes recentChanges
	changed := newNotifier()
	defer p.cfg.Policies.Notify(func(namespace string) {
		changes.record(namespace, p.cfg.Clock.Now())
		changed.notify()
	})()

	changes.record(metav1.NamespaceAll, p.cfg.Clock.Now()) // rules may have changed while no controller ran
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed.ch:
		case <-p.cfg.Clock.After(policyPropagationDelay):
		}

		if p.cfg.Policies.Synced() {
			p.checkChanges(ctx, &changes)
		}
	}
}

func (p *Placer) checkChanges(ctx context.Context, changes *recentChanges) {
	for namespace, propagated := range changes.due(p.cfg.Clock.Now()) {
		if namespace == metav1.NamespaceAll && !propagated {
			continue // one list of the whole cluster is enough
		}

		if err := p.evictOutdated(ctx, namespace, propagated, changes); err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("pending pods not listed", zap.String("namespace", namespace), zap.Error(err))
			changes.record(namespace, p.cfg.Clock.Now())
		}
	}
}

// evictOutdated evicts the outdated pods of a namespace. Those that predate their policy wait until it has propagated,
// because the webhook is not registered for a namespace before its first policy.
func (p *Placer) evictOutdated(ctx context.Context, namespace string, propagated bool, changes *recentChanges) error {
	steersNewPods := propagated && p.cfg.Unsteered == ""
	unscheduled := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", "").String()}
	return informer.Each(ctx, p.cfg.Client.CoreV1().Pods(namespace).List, unscheduled, func(pod *corev1.Pod) bool {
		set := p.cfg.Policies.Set(pod.Namespace)
		missed := steersNewPods && set.MissedPolicy(pod) && removal.WhyNotOffloadedLater(pod) == "" && p.cfg.Closed(pod.Namespace) == ""
		if placement.IsInactive(pod) || removal.WhyNotReplaceable(pod) != "" || (!missed && !set.Outdated(pod)) {
			return true
		}

		err := eviction.Remove(ctx, p.cfg.Client, removal.ReplaceUnbound(pod))
		if err == nil {
			return true
		}

		changes.record(pod.Namespace, p.cfg.Clock.Now()) // to try again
		if !eviction.IsObsolete(err) && ctx.Err() == nil {
			p.cfg.Log.Warn("outdated pending pod not evicted", zap.String("namespace", pod.Namespace),
				zap.String("name", pod.Name), zap.Error(err))
		}
		return true
	})
}
