package placement

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	resourcehelpers "k8s.io/component-helpers/resource"
)

// Capacity is the free capacity of a cluster as Decide counts it, for the moves that Decide does not plan.
type Capacity struct {
	pass *pass
	pods map[types.UID]*candidatePod
}

// NewCapacity returns what all pods, including the unbound ones, leave free on the local and virtual nodes.
func NewCapacity(nodes []*corev1.Node, pods []*corev1.Pod, now time.Time) *Capacity {
	in := Input{Now: now, Nodes: nodes}
	for _, pod := range pods {
		requests := resourcehelpers.PodRequests(pod, resourcehelpers.PodResourcesOptions{UseStatusResources: true})
		in.Pods = append(in.Pods, Pod{Pod: pod, Policy: -1, Requests: requests})
	}

	c := &Capacity{pass: newPass(in), pods: map[types.UID]*candidatePod{}}
	c.pass.reserveForPending()
	for _, pod := range c.pass.pods {
		c.pods[pod.UID] = pod
	}
	return c
}

// Reserve reserves capacity for the replacement of a pod in another place, and reports whether there was any. A home
// without nodes has capacity, because only a Pending pod makes its autoscaler add one.
func (c *Capacity) Reserve(pod *corev1.Pod, replacement Replacement) bool {
	candidate := c.pods[pod.UID]
	if candidate == nil {
		return false
	}

	candidate.Replacement = &replacement
	hasNoLocalNodes := len(c.pass.snapshot.nodes) == len(c.pass.snapshot.virtual)
	return c.pass.reserveElsewhere(candidate) != "" || (hasNoLocalNodes && replacement.CanRun(nil))
}
