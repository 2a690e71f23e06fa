package tenant

import (
	"maps"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// capacity describes how the pool's offer is divided among nodes. It leaves the fields about exhaustion unset.
func (p poolOffer) capacity() v1alpha1.PoolCapacity {
	canGrow := p.Grows != nil && !p.exhausted
	var newNode amounts
	if p.Grows != nil {
		newNode = amountsOf(p.Grows.NodeSize)
	}

	names := slices.Sorted(maps.Keys(p.total))
	largest := amounts{}
	for _, name := range names {
		largest[name] = newNode[name]
	}

	var free []amounts
	for _, node := range p.nodes {
		available := onlyKeys(node.available, names...)
		if canGrow && !isLarger(available, newNode) {
			continue
		}

		for name, n := range available {
			largest[name] = max(largest[name], n)
		}

		if canGrow { // the consumer subtracts its pods itself, so that they cause no write
			free = append(free, available)
		} else {
			free = append(free, amounts(available).minus(node.used))
		}
	}

	c := v1alpha1.PoolCapacity{Nodes: int32(len(p.nodes)), LargestNode: largest.list(), FreeNodes: groupNodes(free), Grows: p.Grows}
	if len(c.FreeNodes) > 0 && !canGrow {
		c.ScheduledPods = int32(p.scheduled[corev1.ResourcePods] / 1000)
	}
	return c
}

// isLarger reports whether a node could fit a pod that a new node does not.
func isLarger(available, newNode amounts) bool {
	more := excess(available, newNode)
	delete(more, corev1.ResourcePods)
	return len(more) > 0
}

// nodeGroup is a number of nodes whose free resources lie between two vectors.
type nodeGroup struct {
	count     int32
	low, high []int64
}

// groupNodes merges nodes into at most v1alpha1.MaxFreeNodes groups, largest first. Each group has the minimum of its
// nodes. The result is exact if there are no more kinds of nodes than groups, and the first group always is.
func groupNodes(free []amounts) []v1alpha1.FreeNodes {
	largest := amounts{}
	for _, node := range free {
		for name, n := range node {
			largest[name] = max(largest[name], n)
		}
	}

	names := slices.Sorted(maps.Keys(largest))
	if i := slices.Index(names, corev1.ResourceCPU); i > 0 { // the first resource decides the order
		names[0], names[i] = names[i], names[0]
	}

	vectorOf := func(a amounts) []int64 {
		v := make([]int64, len(names))
		for i, name := range names {
			v[i] = a[name]
		}
		return v
	}

	vectors := make([][]int64, len(free))
	for i, node := range free {
		vectors[i] = vectorOf(node)
	}

	slices.SortFunc(vectors, func(a, b []int64) int { return slices.Compare(b, a) })
	var groups []nodeGroup
	for scale := vectorOf(largest); len(vectors) > 0; {
		v := vectors[0]
		count := 1
		for count < len(vectors) && slices.Equal(vectors[count], v) {
			count++
		}

		groups = append(groups, nodeGroup{int32(count), v, slices.Clone(v)})
		vectors = vectors[count:]
		if len(groups) > v1alpha1.MaxFreeNodes {
			groups = mergeClosest(groups, scale)
		}
	}

	slices.SortStableFunc(groups, func(a, b nodeGroup) int { return slices.Compare(b.low, a.low) })
	var out []v1alpha1.FreeNodes
	for _, g := range groups {
		low := amounts{}
		for i, name := range names {
			low[name] = g.low[i]
		}
		out = append(out, v1alpha1.FreeNodes{Count: g.count, Free: low.list()})
	}
	return out
}

// mergeClosest merges the two groups, other than the first, whose union hides the least capacity. The number of nodes
// counts less than their differences, so that a few large nodes do not disappear among many small ones.
func mergeClosest(groups []nodeGroup, scale []int64) []nodeGroup {
	into := 0
	from := 0
	least := math.Inf(1)
	for i := 1; i < len(groups); i++ {
		for j := i + 1; j < len(groups); j++ {
			a := groups[i]
			b := groups[j]
			spread := 0.0
			for k, n := range scale {
				spread += float64(max(a.high[k], b.high[k])-min(a.low[k], b.low[k])) / float64(max(n, 1))
			}

			if cost := spread * math.Sqrt(float64(a.count+b.count)); cost < least {
				into = i
				from = j
				least = cost
			}
		}
	}

	a := &groups[into]
	b := groups[from]
	a.count += b.count
	for k := range scale {
		a.low[k] = min(a.low[k], b.low[k])
		a.high[k] = max(a.high[k], b.high[k])
	}
	return slices.Delete(groups, from, from+1)
}

// maxCapacityAge is how long a capacity that keeps changing slightly may stay unpublished.
const maxCapacityAge = time.Minute

// capacityFilter decides which capacity is published, as offerFilter does for the offer. The consumer subtracts the pods
// that it has sent since, so the published one may lag behind. The zero value is ready to use.
type capacityFilter struct {
	pending  *v1alpha1.PoolCapacity // the exact capacity, while it differs slightly from the published one
	since    time.Time              // when pending last changed
	deadline time.Time
}

// filter returns the capacity to publish: the published one until the exact one differs notably or has settled. With a
// nil published, it is the exact one.
func (f *capacityFilter) filter(published *v1alpha1.PoolCapacity, exact v1alpha1.PoolCapacity, now time.Time) v1alpha1.PoolCapacity {
	if f.pending == nil {
		f.deadline = now.Add(maxCapacityAge)
	}
	if !apiequality.Semantic.DeepEqual(f.pending, &exact) {
		f.pending = &exact
		f.since = now
	}
	if published == nil || apiequality.Semantic.DeepEqual(published, &exact) || capacityDiffersNotably(published, &exact) ||
		f.requeueAfter(now) <= 0 {
		f.pending = nil
		return exact
	}

	return *published
}

// requeueAfter returns the time until a pending capacity is due, or 0 if there is none.
func (f *capacityFilter) requeueAfter(now time.Time) time.Duration {
	if f.pending == nil {
		return 0
	}
	return min(f.since.Add(offerSettleTime).Sub(now), f.deadline.Sub(now))
}

// capacityDiffersNotably reports whether two capacities differ in their growth, or by more than a fifth in the largest
// node, the largest gap, or the sum of the gaps. So every change counts when capacity runs out or returns. In a pool that
// can grow, nodes come and go with the tenant's pods, and only the largest node counts.
func capacityDiffersNotably(a, b *v1alpha1.PoolCapacity) bool {
	differ := func(a, b amounts) bool {
		for name := range maxAmounts(a, b) {
			low := min(a[name], b[name])
			high := max(a[name], b[name])
			if high-low > high/5 {
				return true
			}
		}
		return false
	}
	if !apiequality.Semantic.DeepEqual(a.Grows, b.Grows) || !a.ExhaustedUntil.Equal(b.ExhaustedUntil) ||
		differ(amountsOf(a.LargestNode), amountsOf(b.LargestNode)) {
		return true
	}

	largestA, sumA := summarizeGaps(a.FreeNodes)
	largestB, sumB := summarizeGaps(b.FreeNodes)
	return !b.CanGrow() && (differ(largestA, largestB) || differ(sumA, sumB))
}

// summarizeGaps returns the most that one node has free of each resource, and the sum over all nodes.
func summarizeGaps(groups []v1alpha1.FreeNodes) (largest, sum amounts) {
	sum = amounts{}
	for _, g := range groups {
		free := amountsOf(g.Free)
		largest = maxAmounts(largest, free)
		sum.add(free, int64(g.Count))
	}
	return largest, sum
}
