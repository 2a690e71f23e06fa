package tenant

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const (
	// overcountGracePeriod is how long a quota may count pods that do not exist. It legitimately counts pods that are
	// being created.
	overcountGracePeriod = 3 * time.Second
	// recountLimit is a limit that is never reached, in milli-units.
	recountLimit = 1_000_000_000
)

// recounts tracks the tenant quotas whose usage Kubernetes must recalculate. Quota admission counts a pod before it is
// stored. If the request then fails, for example on a slow webhook, the pod stays counted for up to five minutes, which
// can exhaust the quota of a tenant without pods. Changing a quota's limits triggers an immediate recalculation.
//
// The zero value is ready to use. It is safe for concurrent use.
type recounts struct {
	mu        sync.Mutex
	since     map[string]time.Time // guarded by mu; by namespace: when the overcount began
	requested map[string]int64     // guarded by mu; by namespace: the number of recounts
}

// observe compares a quota's pod count with the actual one, and reports whether a recount is due.
func (r *recounts) observe(namespace string, counted, actual int64, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.since == nil {
		r.since = map[string]time.Time{}
		r.requested = map[string]int64{}
	}

	since, overcounted := r.since[namespace]
	switch {
	case counted <= actual:
		delete(r.since, namespace)
	case !overcounted:
		r.since[namespace] = now
	case now.Sub(since) >= overcountGracePeriod:
		delete(r.since, namespace)
		r.requested[namespace]++
		return true
	}

	return false
}

// mark toggles an otherwise irrelevant limit in hard with each requested recount.
func (r *recounts) mark(namespace string, hard amounts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.requested[namespace]; n > 0 {
		hard[corev1.ResourceQuotas] = recountLimit + 1000*(n%2)
	}
}

// forget drops the state of a deleted namespace.
func (r *recounts) forget(namespace string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.since, namespace)
	delete(r.requested, namespace)
}

// NeedsQuotaRecount reports whether a quota has been overcounting pods and must be rewritten. Call it periodically.
func (c *Caches) NeedsQuotaRecount(now time.Time) bool {
	if !c.Synced() {
		return false
	}

	found := false
	pods := c.ledger.podCounts()
	for _, quota := range c.quotas.List() {
		if counted, ok := quota.Status.Used[corev1.ResourcePods]; ok {
			found = c.recounts.observe(quota.Namespace, counted.Value(), pods[quota.Namespace], now) || found
		}
	}
	return found
}

// TakeChanged reports whether the offers may have changed since the last call.
func (c *Caches) TakeChanged() bool { return c.ledger.takeChanged() }

// podCounts returns the number of non-terminal pods by namespace.
func (l *ledger) podCounts() map[string]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[string]int64{}
	for _, byOwner := range l.byNode {
		for owner, requests := range byOwner {
			out[owner.namespace] += requests[corev1.ResourcePods] / 1000
		}
	}
	return out
}
