package tenant

import (
	"cmp"
	"maps"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// offer is what a tenant may use in this cluster.
type offer struct {
	pools    []poolOffer
	total    amounts            // the limit for all the tenant's requests, including current ones
	used     map[string]amounts // the tenant's current requests, by namespace
	withheld amounts            // quota limits for resources that are not offered, but that a pod could reach
	features []string           // the features that all lent nodes declare, sorted
}

// poolOffer is what a tenant may use in one pool.
type poolOffer struct {
	poolSurvey
	total     amounts
	exhausted bool
}

// newOffer computes the offer from a survey. exhausted has the names of the pools that are exhausted.
func newOffer(share *v1alpha1.Share, s survey, exhausted map[string]bool) offer {
	o := offer{used: s.used, withheld: amounts{}, features: s.features}
	scheduled := amounts{}
	for _, p := range s.pools {
		scheduled.add(p.scheduled, 1)
	}

	for _, p := range s.pools {
		p.labels = poolLabels(share, p, s.labels)
		// share.resources limits the sum, so a pool offers only what the others leave of it.
		limits := amountsOf(share.Resources).minus(scheduled.minus(p.scheduled))
		o.pools = append(o.pools, poolOffer{
			poolSurvey: p, total: applyLimits(poolTotal(share, p), p.scheduled, limits), exhausted: exhausted[p.Name],
		})
	}

	o.total = sumOfPools(share, o.pools)
	for name := range s.resources { // a toleration could reach any node
		if _, offered := o.total[name]; !offered {
			o.withheld[name] = 0
		}
	}
	return o
}

// totalUsed returns the tenant's requests across all its namespaces.
func (o offer) totalUsed() amounts {
	all := amounts{}
	for _, used := range o.used {
		all.add(used, 1)
	}
	return all
}

// poolTotal returns the offer of a pool, before share.resources applies.
//
// It is upTo, or else share.percent of what the pool's nodes have left after the requests of other pods. The tenant's own
// usage does not enter the percentage. Offering a percentage of the currently free capacity on top of that usage would
// let the tenant grow its share with each pod, until it had the whole cluster.
func poolTotal(share *v1alpha1.Share, p poolSurvey) amounts {
	total := amounts{}
	for _, node := range p.nodes {
		total.add(node.available, 1)
	}

	switch {
	case p.Grows != nil:
		total = amountsOf(p.Grows.UpTo)
	case len(total) == 0: // without nodes, set zero limits: an empty quota would limit nothing
		total = amounts{corev1.ResourceCPU: 0, corev1.ResourceMemory: 0, corev1.ResourcePods: 0}
	default:
		for name, n := range total {
			total[name] = n / 100 * int64(cmp.Or(share.Percent, 100))
		}
	}

	if p.Name != "" { // pods that predate the pools may use resources that the first pool does not have
		for name := range p.scheduled {
			if _, offered := total[name]; !offered && p.scheduled[name] > 0 {
				total[name] = 0
			}
		}
	}
	return total
}

// sumOfPools returns the limit for all the tenant's requests.
func sumOfPools(share *v1alpha1.Share, pools []poolOffer) amounts {
	if len(pools) == 1 {
		return pools[0].total
	}
	total := amounts{}
	scheduled := amounts{}
	for _, p := range pools {
		total.add(p.total, 1)
		scheduled.add(p.scheduled, 1)
	}
	return applyLimits(total, scheduled, amountsOf(share.Resources))
}

// applyLimits caps total, rounding down to whole units (millicores for CPU). The result is at least the requests of the
// tenant's scheduled pods.
func applyLimits(total, scheduled, limits amounts) amounts {
	out := make(amounts, len(total))
	for name, n := range total {
		if limit, limited := limits[name]; limited {
			n = min(n, limit)
		}
		if name != corev1.ResourceCPU {
			n -= n % 1000
		}
		out[name] = max(n, scheduled[name])
	}

	return out
}

// poolLabels returns the published labels of a pool. For one without nodes, they are those of its selector, and the
// operating system and region of the cluster, which rarely differ between pools. While its pods run only on nodes that
// are not offered, it has none: the consumer would take a partial set as certain, and evict pods that select the rest.
func poolLabels(share *v1alpha1.Share, p poolSurvey, cluster map[string]string) map[string]string {
	if len(p.nodes) > 0 || p.Name == "" || p.scheduled[corev1.ResourcePods] > 0 {
		return p.labels
	}
	labels := map[string]string{}
	maps.Copy(labels, onlyKeys(cluster, corev1.LabelOSStable, corev1.LabelTopologyRegion))
	maps.Copy(labels, commonLabels(nil, p.nodeSelector(share)))
	return labels
}

// namespaceQuotas divides an offer among a tenant's namespaces: each may use what the others leave. A ResourceQuota
// covers only one namespace, so the limits are recomputed as pods come and go.
func namespaceQuotas(o offer, namespaces map[string]bool) map[string]amounts {
	out := make(map[string]amounts, len(namespaces))
	all := o.totalUsed()
	for namespace := range namespaces {
		hard := make(amounts, len(o.total))
		for name, n := range o.total {
			hard[name] = max(n-all[name]+o.used[namespace][name], 0)
		}
		maps.Copy(hard, o.withheld)
		out[namespace] = hard
	}

	return out
}
