package pods

import (
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/reflector/internal/core"
)

const (
	// quotaRetryInterval is how soon a pod that exceeded the provider's quota is retried while quota is being released.
	// The quota notices a terminated pod a moment later than home's scheduler.
	quotaRetryInterval = 2 * time.Second
	// retriesPerRelease is how many early retries one terminated twin earns. maxQuotaRetries is how many may
	// accumulate.
	retriesPerRelease = 2
	maxQuotaRetries   = 64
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

func (q *quotaWaiters) has(k core.Key) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting[k]
}

func (q *quotaWaiters) isEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) == 0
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
		c.retryEarly(k)
	}
}

// retryEarly ends the wait of a pod that has exceeded the quota.
func (c *Controller) retryEarly(k core.Key) {
	c.history.recordRejection(k, nil, time.Time{})
	c.home.Queue.AddAfter(k, quotaRetryInterval)
}

// OnOffersChange retries the pods that wait for quota on the nodes whose offer has grown, as far as they fit into it.
func (c *Controller) OnOffersChange(before, after map[string]corev1.ResourceList) {
	for node, offer := range after {
		if c.quota.isEmpty() || !hasGrown(before[node], offer) {
			continue
		}

		var admitted, waiting []*corev1.Pod
		pods, _ := c.pair.Pods.ListOn(node)
		for _, pod := range pods {
			if c.pair.IsRunning(pod) {
				admitted = append(admitted, pod)
			} else if c.quota.has(c.pair.PodKey(pod.Namespace, pod.Name)) {
				waiting = append(waiting, pod)
			}
		}

		for _, pod := range fitIntoOffer(offer, admitted, waiting) {
			k := c.pair.PodKey(pod.Namespace, pod.Name)
			c.quota.forget(k)
			c.retryEarly(k)
		}
	}
}

// hasGrown reports whether an offer has more of any resource than before.
func hasGrown(before, after corev1.ResourceList) bool {
	for name, q := range after {
		if q.Cmp(before[name]) > 0 {
			return true
		}
	}
	return false
}

// fitIntoOffer returns the waiting pods that fit into what the admitted ones leave of an offer, oldest first. Resources
// that the offer does not list are ignored. It sorts waiting in place.
func fitIntoOffer(offer corev1.ResourceList, admitted, waiting []*corev1.Pod) (fitting []*corev1.Pod) {
	left := offer.DeepCopy()
	for _, pod := range admitted {
		left, _ = subtractPod(left, pod)
	}

	slices.SortFunc(waiting, func(a, b *corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	for _, pod := range waiting {
		if rest, fits := subtractPod(left, pod); fits {
			left = rest
			fitting = append(fitting, pod)
		}
	}
	return fitting
}

// subtractPod returns what a pod leaves of some resources, and whether they cover its requests.
func subtractPod(resources corev1.ResourceList, pod *corev1.Pod) (rest corev1.ResourceList, fits bool) {
	requests := resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{})
	requests[corev1.ResourcePods] = *resource.NewQuantity(1, resource.DecimalSI)
	rest = resources.DeepCopy()
	fits = true
	for name, request := range requests {
		if q, listed := rest[name]; listed && !request.IsZero() {
			q.Sub(request)
			rest[name] = q
			fits = fits && q.Sign() >= 0
		}
	}

	return rest, fits
}
