package tenant

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Defaults of a pool's upTo, in whole units. A virtual node without these resources would not fit ordinary pods.
const (
	defaultPodsPerCPU       = 10
	minDefaultPods          = 110
	defaultEphemeralStorage = 100 << 40
)

// pool is an entry of share.pools, with its defaults applied. A share without pools has a single one without a name.
type pool struct {
	v1alpha1.SharedPool
	// invalid says what to change. An invalid pool offers nothing, but keeps its nodes from the pools after it.
	invalid string
}

// poolsOf returns the pools of a share. There is at least one.
func poolsOf(share *v1alpha1.Share) []pool {
	if len(share.Pools) == 0 {
		return []pool{{}}
	}

	invalid := map[string]string{}
	for _, err := range v1alpha1.ValidatePools(share.Pools) {
		invalid[err.Pool] = err.Error()
	}

	pools := make([]pool, len(share.Pools))
	for i, shared := range share.Pools {
		p := pool{SharedPool: shared, invalid: invalid[shared.Name]}
		for _, key := range slices.Sorted(maps.Keys(share.NodeSelector)) {
			if value, ok := p.NodeSelector[key]; ok && value != share.NodeSelector[key] && p.invalid == "" {
				p.invalid = v1alpha1.PoolError{Pool: p.Name,
					Message: "nodeSelector and share.nodeSelector have different values for " + key + ": remove one of them"}.Error()
			}
		}

		p.Grows = nil
		if p.invalid == "" && shared.Grows != nil {
			p.Grows = growthWithDefaults(shared.Grows)
		}
		pools[i] = p
	}

	return pools
}

// growthWithDefaults returns the effective value of a valid PoolGrowth.
func growthWithDefaults(g *v1alpha1.PoolGrowth) *v1alpha1.PoolGrowth {
	upTo := amountsOf(g.UpTo)
	nodeSize := amountsOf(g.NodeSize)
	pods := min(max(upTo[corev1.ResourceCPU]*defaultPodsPerCPU, minDefaultPods*1000), v1alpha1.MaxPoolQuantity*1000)
	defaults := amounts{corev1.ResourcePods: pods, corev1.ResourceEphemeralStorage: defaultEphemeralStorage * 1000}
	for name, n := range defaults {
		if _, listed := upTo[name]; !listed {
			upTo[name] = n
		}
	}

	for name, limit := range upTo {
		if size, listed := nodeSize[name]; !listed || size > limit {
			nodeSize[name] = limit
		}
	}
	return &v1alpha1.PoolGrowth{UpTo: upTo.list(), NodeSize: nodeSize.list(), StartsWithin: &metav1.Duration{Duration: g.Timeout()}}
}

// poolIndex returns the index of the pool that a pod with this v1alpha1.LabelPool counts towards.
func poolIndex(pools []pool, label string) int {
	return max(0, slices.IndexFunc(pools, func(p pool) bool { return p.Name == label }))
}

// needsWebhook reports whether a ResourceQuota cannot enforce the pools. It limits only their sum, and only resources that
// it names, whereas a new node may have any.
func needsWebhook(pools []pool) bool { return len(pools) > 1 || pools[0].Grows != nil }

// nodeSelector returns the labels that the pods of a pool must select.
func (p pool) nodeSelector(share *v1alpha1.Share) map[string]string {
	if p.Name == "" || p.invalid != "" {
		return share.NodeSelector
	}
	selector := maps.Clone(p.NodeSelector)
	maps.Copy(selector, share.NodeSelector)
	return selector
}

// poolsAnnotation returns v1alpha1.AnnotationPools: a line NAME;CLASS;SELECTOR;TAINTS for each pool, or only NAME for an
// invalid one. SELECTOR omits share.nodeSelector.
func (t Tenant) poolsAnnotation() string {
	if len(t.share.Pools) == 0 {
		return ""
	}

	var lines []string
	for _, p := range poolsOf(&t.share) {
		line := p.Name
		if p.invalid == "" {
			line = strings.Join([]string{p.Name, t.priorityClassOf(p), formatSelector(p.NodeSelector), joinSorted(p.Taints)}, ";")
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

// formatSelector formats a node selector for an annotation.
func formatSelector(selector map[string]string) string {
	var labels []string
	for _, key := range slices.Sorted(maps.Keys(selector)) {
		labels = append(labels, key+"="+selector[key])
	}
	return strings.Join(labels, ",")
}
