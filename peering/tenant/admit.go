package tenant

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A ResourceQuota limits one namespace, and reflects the usage of the tenant's other namespaces only after a delay. To
// keep a tenant within its share during that delay, a webhook checks each of its pods. The check uses only memory and
// causes no write. While no replica responds, each namespace has only its last quota: that covers the sum of the pools,
// and no resource that has appeared since.

// reservationTTL is how long an admitted pod counts without appearing in the cache. Quota admission runs after the
// webhook and may take ten seconds, and the watch takes some more. A pod that the quota rejects is retried under the
// same name, and counts once.
const reservationTTL = 15 * time.Second

// reservations tracks the requests of each namespace, including those of admitted pods that are not in the cache yet.
// The mutex of its ledger guards it. The cost of an admission does not depend on the number of pods. All its amounts are
// results of inPool.
type reservations struct {
	requests    map[string]amounts                 // by namespace, including reserved amounts
	slots       map[types.NamespacedName]*podSlot  // the pod names with a pending creation or resize
	slotByUID   map[types.UID]types.NamespacedName // the existing pods that occupy a slot
	queue       []reservation                      // the reservations of all slots, oldest first
	terminating map[types.UID]time.Time            // terminating pods, and when they stop counting
}

// inPool prefixes the names of resources with the pool label of a pod, if it has one, so that reservations add up by pool.
func inPool(label string, requests amounts) amounts {
	if label == "" {
		return requests
	}
	out := make(amounts, len(requests))
	for name, n := range requests {
		out[corev1.ResourceName(label)+":"+name] = n
	}
	return out
}

// withoutPools reverses inPool, and adds up the amounts whose pool label is selected.
func withoutPools(a amounts, selects func(label string) bool) amounts {
	out := amounts{}
	for key, n := range a {
		label, name, found := strings.Cut(string(key), ":")
		if !found {
			name = label
			label = ""
		}
		if selects(label) {
			out[corev1.ResourceName(name)] += n
		}
	}

	return out
}

// podSlot holds the reservations for one pod name. At most one pod with that name exists at a time, so only the largest
// counts.
type podSlot struct {
	pod      types.UID                 // the existing pod, if any
	requests amounts                   // the requests of the existing pod
	pending  map[types.UID]reservation // admitted pods that are not cached yet, or not with their new size
	reserved amounts                   // how much the largest pending reservation exceeds requests
}

type reservation struct {
	name     types.NamespacedName
	uid      types.UID
	requests amounts
	expires  time.Time
}

func newReservations() reservations {
	return reservations{
		requests: map[string]amounts{}, slots: map[types.NamespacedName]*podSlot{}, slotByUID: map[types.UID]types.NamespacedName{},
		terminating: map[types.UID]time.Time{},
	}
}

// add adds requests to a namespace, or subtracts them if factor is -1.
func (r *reservations) add(namespace string, requests amounts, factor int64) {
	total := r.requests[namespace]
	if total == nil {
		total = amounts{}
		r.requests[namespace] = total
	}
	total.add(requests, factor)
	maps.DeleteFunc(total, func(_ corev1.ResourceName, n int64) bool { return n == 0 })
	if len(total) == 0 {
		delete(r.requests, namespace)
	}
}

// observePod records a pod from the cache, and releases its reservation once the pod has the reserved size.
func (r *reservations) observePod(pod *corev1.Pod, requests amounts) {
	if deadline := quotaDeadline(pod); !deadline.IsZero() {
		r.terminating[pod.UID] = deadline
	}

	name := podKey(pod)
	slot := r.slots[name]
	if slot == nil {
		return
	}

	r.setOccupant(name, slot, pod.UID, requests)
	if len(excess(slot.pending[pod.UID].requests, requests)) == 0 {
		delete(slot.pending, pod.UID)
	}
	r.updateSlot(name, slot)
}

// removePod records that a pod was deleted or has terminated.
func (r *reservations) removePod(uid types.UID) {
	delete(r.terminating, uid)
	if name, ok := r.slotByUID[uid]; ok {
		slot := r.slots[name]
		r.setOccupant(name, slot, "", nil)
		delete(slot.pending, uid)
		r.updateSlot(name, slot)
	}
}

// setOccupant records which pod exists in a slot.
func (r *reservations) setOccupant(name types.NamespacedName, slot *podSlot, uid types.UID, requests amounts) {
	delete(r.slotByUID, slot.pod)
	slot.pod = uid
	slot.requests = requests
	if uid != "" {
		r.slotByUID[uid] = name
	}
}

// reserve records an admitted pod.
func (r *reservations) reserve(slot *podSlot, res reservation) {
	r.slots[res.name] = slot
	if slot.pending == nil {
		slot.pending = map[types.UID]reservation{}
	}
	res.requests = maxAmounts(res.requests, slot.pending[res.uid].requests) // concurrent resizes may be stored in either order
	slot.pending[res.uid] = res
	r.queue = append(r.queue, res)
	r.updateSlot(res.name, slot)
}

// expire drops the reservations of pods that never appeared.
func (r *reservations) expire(now time.Time) {
	for len(r.queue) > 0 && now.After(r.queue[0].expires) {
		res := r.queue[0]
		r.queue = r.queue[1:]
		if slot := r.slots[res.name]; slot != nil && now.After(slot.pending[res.uid].expires) {
			delete(slot.pending, res.uid)
			r.updateSlot(res.name, slot)
		}
	}
}

// updateSlot recomputes the amount that a slot reserves, and drops the slot if nothing is pending.
func (r *reservations) updateSlot(name types.NamespacedName, slot *podSlot) {
	r.add(name.Namespace, slot.reserved, -1)
	slot.reserved = excess(slot.maxPending(), slot.requests)
	r.add(name.Namespace, slot.reserved, 1)
	if len(slot.pending) == 0 {
		delete(r.slotByUID, slot.pod)
		delete(r.slots, name)
	}
}

// maxPending returns the largest pending request for each resource.
func (slot *podSlot) maxPending() (out amounts) {
	for _, res := range slot.pending {
		out = maxAmounts(out, res.requests)
	}
	return out
}

func podKey(pod *corev1.Pod) types.NamespacedName {
	return types.NamespacedName{Namespace: pod.Namespace, Name: pod.Name}
}

// maxAmounts returns the larger amount of each resource.
func maxAmounts(a, b amounts) amounts {
	out := maps.Clone(a)
	for name, n := range b {
		if out == nil {
			out = amounts{}
		}
		out[name] = max(out[name], n)
	}
	return out
}

// excess returns a minus b for the resources where that is positive.
func excess(a, b amounts) amounts {
	out := amounts{}
	for name, n := range a {
		if n > b[name] {
			out[name] = n - b[name]
		}
	}
	return out
}

// quotaDeadline returns when ResourceQuotas stop counting a terminating pod, which may never finish on a lost node. It
// is zero for other pods.
func quotaDeadline(pod *corev1.Pod) time.Time {
	if pod.DeletionTimestamp == nil || pod.DeletionGracePeriodSeconds == nil {
		return time.Time{}
	}
	return pod.DeletionTimestamp.Add(time.Duration(*pod.DeletionGracePeriodSeconds) * time.Second)
}

// tenantLimits are the limits that Admit enforces for a tenant.
type tenantLimits struct {
	total amounts
	pools []poolLimits
}

type poolLimits struct {
	name   string
	limits amounts
}

// limitsOf returns the limits of an offer.
func limitsOf(o offer) tenantLimits {
	limits := tenantLimits{total: maps.Clone(o.total)}
	for name := range o.withheld {
		limits.total[name] = 0
	}
	for _, p := range o.pools {
		if p.Name != "" {
			limits.pools = append(limits.pools, poolLimits{name: p.Name, limits: p.total})
		}
	}
	return limits
}

// admitRequest is a pod that is about to be created or resized, with the limits of its tenant.
type admitRequest struct {
	pod        *corev1.Pod
	limits     amounts         // for the whole tenant
	pools      []poolLimits    // empty without share.pools
	namespaces map[string]bool // the tenant's namespaces
	dryRun     bool
}

// admit returns the reason to reject a pod that would exceed its tenant's limits. Otherwise it reserves the pod's
// requests and returns "".
func (l *ledger) admit(req admitRequest, now time.Time) (refusal string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.reservations.expire(now)
	name := podKey(req.pod)
	slot := l.reservations.slots[name]
	if slot == nil {
		slot = &podSlot{}
	}

	existing, resize := l.pods[req.pod.UID]
	current := slot.requests
	requests := inPool(ownerOf(req.pod).pool, podRequests(req.pod))
	if resize {
		current = inPool(existing.pool, existing.requests)
	}

	increase := excess(maxAmounts(requests, slot.maxPending()), current)
	used := amounts{}
	used.add(slot.reserved, -1)
	for namespace := range req.namespaces {
		used.add(l.reservations.requests[namespace], 1)
	}

	if req.check(increase, used) != "" {
		used.add(l.stuckRequestsLocked(req.namespaces, now), -1)
		refusal = req.check(increase, used)
		if refusal != "" {
			return refusal
		}
	}

	if !req.dryRun {
		if resize {
			l.reservations.setOccupant(name, slot, req.pod.UID, current)
		}
		l.reservations.reserve(slot, reservation{name: name, uid: req.pod.UID, requests: requests, expires: now.Add(reservationTTL)})
	}
	return ""
}

// check returns the reason to reject an increase of the tenant's requests, or "". Both amounts are results of inPool.
func (req admitRequest) check(increase, used amounts) string {
	if len(req.pools) > 0 {
		poolOf := func(label string) poolLimits {
			return req.pools[max(0, slices.IndexFunc(req.pools, func(p poolLimits) bool { return p.name == label }))]
		}
		pool := poolOf(ownerOf(req.pod).pool)
		samePool := func(label string) bool { return poolOf(label).name == pool.name }

		increase := withoutPools(increase, samePool)
		limits := maps.Clone(pool.limits)
		for name := range increase {
			if _, offered := limits[name]; !offered && isDevice(name) {
				limits[name] = 0
			}
		}

		if refusal := checkLimits(objectName+", pool: "+pool.name, increase, withoutPools(used, samePool), limits); refusal != "" {
			return refusal
		}
	}

	all := func(string) bool { return true }
	return checkLimits(objectName, withoutPools(increase, all), withoutPools(used, all), req.limits)
}

// isDevice reports whether only some nodes have a resource: an extended resource, or huge pages.
func isDevice(name corev1.ResourceName) bool {
	return strings.Contains(string(name), "/") || strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix)
}

// stuckRequestsLocked returns the requests of a tenant's pods that are past their quotaDeadline.
func (l *ledger) stuckRequestsLocked(namespaces map[string]bool, now time.Time) amounts {
	out := amounts{}
	for uid, deadline := range l.reservations.terminating {
		if pod := l.pods[uid]; namespaces[pod.namespace] && now.After(deadline) {
			out.add(inPool(pod.pool, pod.requests), 1)
		}
	}
	return out
}

// exceededResources returns the sorted resources for which used plus increase is above the limit. A resource without a
// limit is unlimited.
func exceededResources(increase, used, limits amounts) []corev1.ResourceName {
	var out []corev1.ResourceName
	for name, n := range increase {
		if limit, bounded := limits[name]; bounded && used[name]+n > limit {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// checkLimits returns "" if the increase is within the limits. Otherwise it imitates the error of ResourceQuota admission.
// Consumers of all versions recognize it, and retry when capacity is free.
func checkLimits(quota string, increase, used, limits amounts) string {
	over := exceededResources(increase, used, limits)
	if len(over) == 0 {
		return ""
	}

	list := func(a amounts) string {
		var out []string
		quantities := a.list()
		for _, name := range over {
			q := quantities[name]
			out = append(out, fmt.Sprintf("%s=%s", quotaName(name), q.String()))
		}
		return strings.Join(out, ",")
	}
	return fmt.Sprintf("exceeded quota: %s, requested: %s, used: %s, limited: %s", quota, list(increase), list(used), list(limits))
}

// setOffer records the limits that Admit enforces for a tenant.
func (c *Caches) setOffer(consumer string, limits tenantLimits) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.offered == nil {
		c.offered = map[string]tenantLimits{}
	}
	c.offered[consumer] = limits
}

// forgetOffer drops the limits of a removed tenant.
func (c *Caches) forgetOffer(consumer string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.offered, consumer)
}

// Admit returns the reason to reject the creation or resize of a pod that would exceed its tenant's share, or "" to
// admit it. While the share is not known, it admits all pods and only the quotas apply. A dry run reserves nothing. It
// is safe for concurrent use.
func (c *Caches) Admit(pod *corev1.Pod, dryRun bool, now time.Time) (refusal string) {
	ns, known := c.Namespaces.Get("", pod.Namespace)
	if !known || !c.Synced() {
		return ""
	}

	consumer := ns.Labels[v1alpha1.LabelTenant]
	c.mu.Lock()
	limits, hasOffer := c.offered[consumer]
	c.mu.Unlock()

	if !hasOffer {
		return ""
	}

	return c.ledger.admit(admitRequest{
		pod: pod, limits: limits.total, pools: limits.pools, namespaces: c.NamespacesOf(consumer), dryRun: dryRun,
	}, now)
}
