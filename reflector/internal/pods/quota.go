package pods

import (
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/reflector/internal/core"
)

const (
	// quotaRetryInterval is how soon a pod that exceeded the provider's quota is retried while quota is being released.
	// The quota notices a terminated pod a moment later than home's scheduler.
	quotaRetryInterval = 2 * time.Second
	// retriesPerRelease is how many early retries one terminated twin earns. maxQuotaRetries is how many may
	// accumulate.
	retriesPerRelease, maxQuotaRetries = 2, 64
)

// quotaWaiters tracks the pods that wait for quota at the peer. Early retries are earned by terminating twins, so that
// a full peer gets few requests however many pods wait. The zero value is ready to use. It is safe for concurrent use.
type quotaWaiters struct {
	mu      sync.Mutex
	retries int               // guarded by mu
	waiting map[core.Key]bool // guarded by mu
}

// add records that a pod has exceeded the quota, and returns when to retry it.
func (q *quotaWaiters) add(k core.Key) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.retries > 0 {
		q.retries--
		delete(q.waiting, k)
		return quotaRetryInterval
	}
	if q.waiting == nil {
		q.waiting = map[core.Key]bool{}
	}
	q.waiting[k] = true
	return core.RejectedRetryInterval
}

// release records that a twin has terminated, and returns a waiting pod if there is one.
func (q *quotaWaiters) release() (next core.Key, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.retries = min(q.retries+retriesPerRelease, maxQuotaRetries)
	for k := range q.waiting {
		delete(q.waiting, k)
		q.retries--
		return k, true
	}
	return core.Key{}, false
}

// forget removes a pod that no longer waits.
func (q *quotaWaiters) forget(k core.Key) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.waiting, k)
}

// isShareQuotaExceeded reports whether err comes from the ResourceQuota that limits what the peer lends. For other
// quotas it is not known when a retry may succeed.
func isShareQuotaExceeded(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(core.StatusMessage(err), "exceeded quota: spillway,")
}

// onQuotaReleased retries one pod that waits for quota, after a twin has terminated.
func (c *Controller) onQuotaReleased() {
	if k, ok := c.quota.release(); ok {
		c.history.recordRejection(k, nil, time.Time{})
		c.home.Queue.AddAfter(k, quotaRetryInterval)
	}
}
