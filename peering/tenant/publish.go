package tenant

import (
	"cmp"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// poolState is what a tenant's State remembers about one pool.
type poolState struct {
	offer        offerFilter
	capacity     capacityFilter
	exhaustion   exhaustion
	labelDigests []string // of the last nodes that the pool had
}

// updateOffer passes the exact offer to the webhook, and writes the filtered one to status. It returns the latter, on
// which the quotas are based.
func (t *Tenants) updateOffer(want Tenant, state *State, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, now time.Time) offer {
	s := t.Caches.ledger.survey(&want.share, t.Caches.NamespacesOf(want.consumer))
	o := newOffer(&want.share, s, state.updateExhaustion(s.pools, &p.Status, now))
	classes := t.Caches.deviceClasses.List()
	t.Caches.setOffer(want.consumer, limitsOf(withholdDevices(o, classes)))

	var pools []v1alpha1.PoolStatus
	for i := range o.pools {
		pool := &o.pools[i]
		filters := state.pools[o.pools[i].Name]
		var published v1alpha1.PoolStatus
		if p.Status.ObservedGeneration == p.Generation {
			published = publishedPool(&p.Status, pool.Name)
		}
		used := pool.scheduled
		if len(o.pools) == 1 {
			used = o.totalUsed()
		}
		next := want.poolStatus(*pool, filters.publish(pool, published, used, now))
		if pool.exhausted {
			next.Capacity.ExhaustedBy = cmp.Or(want.homePodName(filters.exhaustion.by), publishedPool(&p.Status, pool.Name).Capacity.ExhaustedBy)
		}
		next.NodeLabelDigests = filters.updateLabelDigests(pool.poolSurvey)
		pools = append(pools, next)
		state.requeueAfter = Soonest(state.requeueAfter, filters.offer.requeueAfter(now), filters.capacity.requeueAfter(now))
	}
	status.Offer = pools[0].Offer
	status.NodeLabels = pools[0].NodeLabels
	status.NodeFeatures = o.features
	status.Pools = pools
	status.Capacity = nil
	if len(want.share.Pools) == 0 {
		status.Pools = nil
		status.Capacity = &pools[0].Capacity
	}
	o.total = sumOfPools(&want.share, o.pools)
	return withholdDevices(o, classes)
}

// updateExhaustion returns the names of the exhausted pools. It also keeps a poolState for exactly the current pools.
func (s *State) updateExhaustion(pools []poolSurvey, status *v1alpha1.PeeringStatus, now time.Time) map[string]bool {
	states := make(map[string]*poolState, len(pools))
	exhausted := map[string]bool{}
	for _, p := range pools {
		state := s.pools[p.Name]
		if state == nil {
			state = &poolState{labelDigests: publishedPool(status, p.Name).NodeLabelDigests}
			if until := publishedPool(status, p.Name).Capacity.ExhaustedUntil; until != nil {
				state.exhaustion.until = until.Time
			}
		}

		s.requeueAfter = Soonest(s.requeueAfter, state.exhaustion.update(p, now))
		states[p.Name] = state
		exhausted[p.Name] = !state.exhaustion.until.IsZero()
	}

	s.pools = states
	return exhausted
}

// publishedPool returns the status of the named pool, or the zero value if there is none. The name of the only pool of a
// share without pools is empty.
func publishedPool(status *v1alpha1.PeeringStatus, name string) v1alpha1.PoolStatus {
	if name == "" { // an older CRD prunes the capacity
		return v1alpha1.PoolStatus{Offer: status.Offer, Capacity: ptr.Deref(status.Capacity, v1alpha1.PoolCapacity{})}
	}
	if i := slices.IndexFunc(status.Pools, func(p v1alpha1.PoolStatus) bool { return p.Name == name }); i >= 0 {
		return status.Pools[i]
	}
	return v1alpha1.PoolStatus{}
}

// publish replaces the total of a pool by the one to publish, and returns the offer and capacity to publish.
func (s *poolState) publish(p *poolOffer, published v1alpha1.PoolStatus, used amounts, now time.Time) v1alpha1.PoolStatus {
	exact := p.capacity()
	if p.exhausted {
		exact.ExhaustedUntil = &metav1.Time{Time: s.exhaustion.until}
		exact.ExhaustedBy = published.Capacity.ExhaustedBy
	}

	offered := amountsOf(published.Offer)
	capacity := &published.Capacity
	p.total = s.offer.filter(offered, p.total, used, now)
	if !maps.Equal(offered, amountsOf(p.total.list())) {
		capacity = nil // the status is written anyway
	}
	return v1alpha1.PoolStatus{Offer: p.total.list(), Capacity: s.capacity.filter(capacity, exact, now)}
}

// poolStatus adds the name, labels and terms of a pool to its status.
func (t Tenant) poolStatus(p poolOffer, status v1alpha1.PoolStatus) v1alpha1.PoolStatus {
	status.Name = p.Name
	status.NodeLabels = p.labels
	status.PriorityClassName = t.priorityClassOf(p.pool)
	status.NodeSelector = p.nodeSelector(&t.share)
	if p.invalid == "" {
		status.Taints = p.Taints
	}
	return status
}

// updateLabelDigests returns the digests to publish for a pool.
func (s *poolState) updateLabelDigests(p poolSurvey) []string {
	if len(p.nodes) > 0 && p.Name != "" {
		labels := make([]map[string]string, len(p.nodes))
		for i, node := range p.nodes {
			labels[i] = node.labels
		}
		s.labelDigests = nodepool.LabelDigests(labels)
	}
	return s.labelDigests
}

// homePodName returns NAMESPACE/NAME of a twin's pod in the consumer, or "" if the namespace is not the tenant's.
func (t Tenant) homePodName(twin types.NamespacedName) string {
	for homeName, name := range t.names {
		if name == twin.Namespace {
			return homeName + "/" + twin.Name
		}
	}
	return ""
}
