package peering

import (
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Limits on what a provider reports about its offer.
const (
	maxResources      = 128 // in one resource list
	maxPoolNameLength = 13
	maxPoolSelector   = 128
	maxPoolTaints     = 8
	maxNodeCount      = 100_000
	maxStartsWithin   = time.Hour
	// maxCapacityBytes limits AnnotationCapacity, which every watcher of Nodes receives with each change.
	maxCapacityBytes = 16 << 10
)

// sanitizePools returns the first v1alpha1.MaxPools pools that have a valid and unique name.
func sanitizePools(pools []v1alpha1.PoolStatus) (out []v1alpha1.PoolStatus) {
	for _, pool := range pools {
		if len(out) == v1alpha1.MaxPools {
			break
		}
		if len(pool.Name) > maxPoolNameLength || len(validation.IsDNS1123Label(pool.Name)) > 0 || findPool(out, pool.Name) != nil {
			continue
		}
		if len(validation.IsDNS1123Subdomain(pool.PriorityClassName)) > 0 {
			pool.PriorityClassName = ""
		}

		pool.Offer = sanitizeResources(pool.Offer, maxResources)
		pool.NodeLabels = sanitizeNodeLabels(pool.NodeLabels)
		pool.NodeSelector = sanitizeSelector(pool.NodeSelector)
		pool.Taints = sanitizeTaints(pool.Taints)
		pool.NodeLabelDigests = slices.DeleteFunc(slices.Clone(pool.NodeLabelDigests[:min(len(pool.NodeLabelDigests), nodepool.MaxLabelDigests)]),
			func(digest string) bool { return len(digest) != nodepool.LabelDigestLength })
		pool.Capacity = sanitizeCapacity(pool.Capacity)
		out = append(out, pool)
	}

	return out
}

// sanitizeCapacity keeps as many resources as fit into maxCapacityBytes.
func sanitizeCapacity(c v1alpha1.PoolCapacity) v1alpha1.PoolCapacity {
	for limit := maxResources; ; limit /= 2 {
		info := nodepool.Info{PoolCapacity: limitCapacity(c, limit)}
		if len(info.Encode()) <= maxCapacityBytes {
			return info.PoolCapacity
		}
	}
}

// limitCapacity returns the valid part of c, with at most limit resources in each list.
func limitCapacity(c v1alpha1.PoolCapacity, limit int) v1alpha1.PoolCapacity {
	out := v1alpha1.PoolCapacity{
		Nodes: min(max(c.Nodes, 0), maxNodeCount), LargestNode: sanitizeResources(c.LargestNode, limit),
		ScheduledPods: max(c.ScheduledPods, 0), ExhaustedUntil: c.ExhaustedUntil,
	}
	if namespace, name, _ := strings.Cut(c.ExhaustedBy, "/"); len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Subdomain(name)) == 0 {
		out.ExhaustedBy = c.ExhaustedBy
	}

	for _, free := range c.FreeNodes {
		if free.Count > 0 && len(out.FreeNodes) < v1alpha1.MaxFreeNodes {
			out.FreeNodes = append(out.FreeNodes,
				v1alpha1.FreeNodes{Count: min(free.Count, maxNodeCount), Free: sanitizeResources(free.Free, limit)})
		}
	}

	if g := c.Grows; g != nil {
		out.Grows = &v1alpha1.PoolGrowth{
			UpTo: sanitizeResources(g.UpTo, limit), NodeSize: sanitizeResources(g.NodeSize, limit),
			StartsWithin: &metav1.Duration{Duration: min(max(g.Timeout(), time.Second), maxStartsWithin)},
		}
	}
	return out
}

// sanitizeResources returns at most limit valid resources, the standard ones first. It lowers quantities whose
// MilliValue would overflow.
func sanitizeResources(list corev1.ResourceList, limit int) corev1.ResourceList {
	out := corev1.ResourceList{}
	standard := []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory, corev1.ResourcePods, corev1.ResourceEphemeralStorage}
	for _, name := range append(standard, slices.Sorted(maps.Keys(list))...) {
		q, has := list[name]
		if !has || len(out) == limit || q.Sign() < 0 || len(validation.IsQualifiedName(string(name))) > 0 {
			continue
		}
		if q.AsApproximateFloat64() >= float64(resource.MaxMilliValue) {
			q = *resource.NewQuantity(resource.MaxMilliValue, resource.DecimalSI)
		}
		out[name] = q
	}

	return out
}

func sanitizeSelector(selector map[string]string) map[string]string {
	out := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(selector)) {
		if len(out) < maxPoolSelector && isValidLabel(key, selector[key]) {
			out[key] = selector[key]
		}
	}
	return out
}

// sanitizeTaints drops invalid taints, Spillway's own, and those that stand for a node's conditions.
func sanitizeTaints(taints []string) (out []string) {
	for _, s := range taints {
		t := nodepool.ParseTaint(s)
		reserved := hasDomain(t.Key, v1alpha1.GroupVersion.Group) || hasDomain(t.Key, "node.kubernetes.io")
		if len(out) < maxPoolTaints && !reserved && isValidLabel(t.Key, t.Value) {
			out = append(out, s)
		}
	}
	return out
}

func isValidLabel(key, value string) bool {
	return len(validation.IsQualifiedName(key)) == 0 && len(validation.IsValidLabelValue(value)) == 0
}

// hasDomain reports whether the prefix of a qualified name is the domain or one of its subdomains.
func hasDomain(name, domain string) bool { return strings.Contains("."+name, "."+domain+"/") }
