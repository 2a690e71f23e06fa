package migration

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelpers "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// checkCapacity refuses a peer that cannot fit all pods that would move. For home it only warns, because a cluster
// autoscaler may add nodes.
func (c *checker) checkCapacity() {
	free := c.freeCapacity()
	if len(free) == 0 {
		return // checkDestination has reported this
	}

	total := sum(free)
	need := corev1.ResourceList{}
	missing := []string(nil)
	for i := range c.workloads {
		s := &c.workloads[i]
		if s.Kind == v1alpha1.WorkloadCronJob {
			continue
		}

		requests := requestsOf(&corev1.Pod{Spec: s.template.Spec})
		pods := s.replicas - c.atDestination(s)
		for n := range pods {
			add(need, requests)
			if !reserve(free, requests) &&
				!slices.ContainsFunc(missing, func(m string) bool { return strings.HasSuffix(m, " of "+s.String()) }) {
				missing = append(missing, fmt.Sprintf("%d of %d pods of %s", pods-n, pods, s))
			}
		}
	}

	if len(missing) == 0 {
		return
	}

	report := c.refuse
	place := "peer " + c.to
	if c.to == placement.Home {
		report = c.warn
		place = "home"
	}

	report("%s has no capacity for %s: %s; free or add capacity, or move fewer workloads", place,
		strings.Join(missing, ", "), describeShortfall(need, total))
}

// freeCapacity returns the free resources of each schedulable node of the destination.
func (c *checker) freeCapacity() []corev1.ResourceList {
	nodes := c.schedulableNodes()
	free := make([]corev1.ResourceList, len(nodes))
	index := map[string]int{}
	for i, n := range nodes {
		free[i] = n.Status.Allocatable.DeepCopy()
		index[n.Name] = i
	}

	for _, pod := range c.in.Pods {
		if podstatus.IsTerminal(pod) {
			continue
		}

		i, bound := index[pod.Spec.NodeName]
		if !bound && pod.Spec.NodeName == "" && c.to != placement.Home && len(free) > 0 && placement.PlaceOf(pod, c.peerOf) == c.to {
			// sent to the peer, not bound yet
			i = 0
			bound = true
		}
		if bound {
			subtract(free[i], requestsOf(pod))
		}
	}

	return free
}

// requestsOf returns a pod's requests as the scheduler counts them, plus one pod.
func requestsOf(pod *corev1.Pod) corev1.ResourceList {
	requests := resourcehelpers.PodRequests(pod, resourcehelpers.PodResourcesOptions{}).DeepCopy()
	if requests == nil {
		requests = corev1.ResourceList{}
	}
	requests[corev1.ResourcePods] = *resource.NewQuantity(1, resource.DecimalSI)
	return requests
}

// reserve subtracts requests from the first node that fits them, and reports whether one did.
func reserve(free []corev1.ResourceList, requests corev1.ResourceList) bool {
	for _, node := range free {
		fits := true
		for name, q := range requests {
			have := node[name]
			fits = fits && (q.IsZero() || have.Cmp(q) >= 0)
		}
		if fits {
			subtract(node, requests)
			return true
		}
	}

	return false
}

func add(to, list corev1.ResourceList) {
	for name, q := range list {
		sum := to[name]
		sum.Add(q)
		to[name] = sum
	}
}

func subtract(from, list corev1.ResourceList) {
	for name, q := range list {
		rest := from[name]
		rest.Sub(q)
		from[name] = rest
	}
}

func sum(lists []corev1.ResourceList) corev1.ResourceList {
	sum := corev1.ResourceList{}
	for _, l := range lists {
		add(sum, l)
	}
	return sum
}

// describeShortfall lists the resources that are insufficient.
func describeShortfall(need, free corev1.ResourceList) string {
	var parts []string
	for name, q := range need {
		have := free[name]
		if have.Sign() < 0 {
			have = resource.Quantity{}
		}
		if !q.IsZero() && have.Cmp(q) < 0 {
			parts = append(parts, fmt.Sprintf("they need %s %s and %s is free", name, q.String(), have.String()))
		}
	}

	if len(parts) == 0 {
		return "no single node has enough free capacity"
	}

	slices.Sort(parts)
	return strings.Join(parts, ", ")
}
