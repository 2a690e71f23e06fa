package placement

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// vector holds resource amounts in the order of a resourceIndex. The first entry is the number of pods.
type vector []int64

// unlimited marks a resource without a limit in a vector of limits.
const unlimited = -1

func (v vector) add(o vector, times int64) {
	for i := range v {
		v[i] += o[i] * times
	}
}

// firstInsufficient returns the index of the first resource of which v has less than requests, or -1.
func (v vector) firstInsufficient(requests vector) int {
	for i, n := range requests {
		if n > v[i] && n > 0 {
			return i
		}
	}
	return -1
}

// resourceIndex names the entries of a vector: pods, the resources that pods request, then the exclusive resources.
type resourceIndex []corev1.ResourceName

func newResourceIndex(pods []Pod, exclusive []exclusiveResource) resourceIndex {
	seen := map[corev1.ResourceName]bool{}
	for i := range pods {
		for name := range pods[i].Requests {
			seen[name] = true
		}
	}

	delete(seen, corev1.ResourcePods)
	out := append(resourceIndex{corev1.ResourcePods}, slices.Sorted(maps.Keys(seen))...)
	for _, s := range exclusive {
		out = append(out, s.name)
	}
	return out
}

func amount(name corev1.ResourceName, q resource.Quantity) int64 {
	if name == corev1.ResourceCPU {
		return q.MilliValue()
	}
	return q.Value()
}

// toVector converts a ResourceList. Resources that are not listed are zero.
func (u resourceIndex) toVector(list corev1.ResourceList) vector {
	v := make(vector, len(u))
	for i, name := range u {
		if q, ok := list[name]; ok {
			v[i] = amount(name, q)
		}
	}
	return v
}

// limits converts a pod limit and a ResourceList to a vector of limits.
func (u resourceIndex) limits(pods *int32, list corev1.ResourceList) vector {
	v := make(vector, len(u))
	for i, name := range u {
		v[i] = unlimited
		if q, ok := list[name]; ok {
			v[i] = amount(name, q)
		}
	}

	if pods != nil && (v[0] == unlimited || int64(*pods) < v[0]) {
		v[0] = int64(*pods)
	}
	return v
}

// firstOverLimit returns the index of the first resource for which used plus requests exceeds limit, or -1. If counted
// is true, used already includes requests.
func firstOverLimit(used, requests, limit vector, counted bool) int {
	for i, l := range limit {
		sum := used[i]
		if !counted {
			sum += requests[i]
		}
		if l != unlimited && requests[i] > 0 && sum > l {
			return i
		}
	}
	return -1
}

// format formats an amount of resource i for messages: "5 pods", "cpu 500m".
func (u resourceIndex) format(i int, n int64) string {
	switch name := u[i]; {
	case i == 0 && n == 1:
		return "1 pod"
	case i == 0:
		return u.quantity(i, n) + " pods"
	case strings.Contains(string(name), " "):
		return string(name)
	default:
		return string(name) + " " + u.quantity(i, n)
	}
}

// quantity formats an amount of resource i without its name.
func (u resourceIndex) quantity(i int, n int64) string {
	switch name := u[i]; {
	case name == corev1.ResourceCPU:
		return resource.NewMilliQuantity(n, resource.DecimalSI).String()
	case name == corev1.ResourceMemory || name == corev1.ResourceEphemeralStorage ||
		strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix):
		return resource.NewQuantity(n, resource.BinarySI).String()
	default:
		return resource.NewQuantity(n, resource.DecimalSI).String()
	}
}

// formatRequests formats the requests of one pod for messages.
func (u resourceIndex) formatRequests(requests vector) string {
	var out []string
	for i, n := range requests {
		if i > 0 && n > 0 {
			out = append(out, u.format(i, n))
		}
	}
	if len(out) == 0 {
		return u.format(0, requests[0])
	}
	return strings.Join(out, " and ")
}

func (u resourceIndex) name(i int) string { return string(u[i]) }

// freeCapacity tracks the free resources of nodes while pods are placed one by one. Capacity only shrinks, so a node
// that was too small for a shape need not be checked again.
type freeCapacity struct {
	*nodeSnapshot
	free       []vector // by node
	searchFrom map[*podShape]int
	sums       map[*podClass]vector // cache of the total free resources on the local nodes of a class
}

func newFreeCapacity(b *nodeSnapshot) *freeCapacity {
	r := &freeCapacity{nodeSnapshot: b, free: make([]vector, len(b.nodes)), searchFrom: map[*podShape]int{}, sums: map[*podClass]vector{}}
	for i := range b.nodes {
		r.free[i] = slices.Clone(b.nodes[i].allocatable)
	}
	return r
}

func (r *freeCapacity) clone() *freeCapacity {
	c := &freeCapacity{nodeSnapshot: r.nodeSnapshot, free: make([]vector, len(r.free)),
		searchFrom: maps.Clone(r.searchFrom), sums: map[*podClass]vector{}}
	for i := range r.free {
		c.free[i] = slices.Clone(r.free[i])
	}
	return c
}

func (r *freeCapacity) reserve(i int, requests vector) {
	for class, sum := range r.sums {
		if _, found := slices.BinarySearch(class.home, i); found {
			for k, before := range r.free[i] {
				sum[k] += max(0, before-requests[k]) - max(0, before)
			}
		}
	}
	r.free[i].add(requests, -1)
}

// fitAtHome returns a local node that fits a shape, or -1.
func (r *freeCapacity) fitAtHome(s *podShape) int {
	k := r.searchFrom[s]
	for k < len(s.podClass.home) && r.free[s.podClass.home[k]].firstInsufficient(s.requests) >= 0 {
		k++
	}
	r.searchFrom[s] = k
	if k == len(s.podClass.home) {
		return -1
	}
	return s.podClass.home[k]
}

// fitAllAtHome reports whether reserveAtHome would find a node for each of the pods in turn.
func (r *freeCapacity) fitAllAtHome(pods []*candidatePod) bool {
	left := map[int]vector{}
	searchFrom := map[*podShape]int{}
	free := func(i int) vector {
		if v, used := left[i]; used {
			return v
		}
		return r.free[i]
	}

	for _, c := range pods {
		s := c.shape
		r.fitAtHome(s) // advances r.searchFrom
		k := max(searchFrom[s], r.searchFrom[s])
		for k < len(s.home) && free(s.home[k]).firstInsufficient(s.requests) >= 0 {
			k++
		}

		if k == len(s.home) {
			return false
		}

		v := slices.Clone(free(s.home[k]))
		v.add(s.requests, -1)
		left[s.home[k]] = v
		searchFrom[s] = k
	}

	return true
}

// firstBelowHeadroom returns the index of the first resource of which less than percent would stay free on a shape's
// local nodes after placing it, or -1.
func (r *freeCapacity) firstBelowHeadroom(s *podShape, percent int64) int {
	free := r.sums[s.podClass]
	all := s.podClass.total
	if free == nil {
		free = make(vector, len(r.resources))
		for _, i := range s.podClass.home {
			for k, n := range r.free[i] {
				free[k] += max(0, n)
			}
		}
		r.sums[s.podClass] = free
	}

	for i, n := range s.requests[:r.numRegular()] {
		if n > 0 && free[i]-n < all[i]/100*percent+all[i]%100*percent/100 {
			return i
		}
	}
	return -1
}
