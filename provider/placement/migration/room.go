package migration

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelpers "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// room refuses a peer that cannot take all pods that would move. At home it only warns, since a cluster autoscaler may add nodes.
func (c *check) room() {
	free := c.free()
	if len(free) == 0 {
		return // said already
	}
	total, need, missing := sum(free), corev1.ResourceList{}, []string(nil)
	for i := range c.subjects {
		s := &c.subjects[i]
		if s.Kind == v1alpha1.WorkloadCronJob {
			continue
		}
		requests := requestsOf(&corev1.Pod{Spec: s.template.Spec})
		pods := s.replicas - c.there(s)
		for n := range pods {
			add(need, requests)
			if !take(free, requests) && !slices.ContainsFunc(missing, func(m string) bool { return strings.HasSuffix(m, " of "+s.String()) }) {
				missing = append(missing, fmt.Sprintf("%d of %d pods of %s", pods-n, pods, s))
			}
		}
	}
	if len(missing) == 0 {
		return
	}
	say := c.refuse
	place := "peer " + c.to
	if c.to == placement.Home {
		say, place = c.warn, "home"
	}
	say("%s has no room for %s: %s; make room, offer more, or move less", place, strings.Join(missing, ", "), short(need, total))
}

// free is what the open nodes of the destination have left.
func (c *check) free() []corev1.ResourceList {
	nodes := c.open()
	free, index := make([]corev1.ResourceList, len(nodes)), map[string]int{}
	for i, n := range nodes {
		free[i], index[n.Name] = n.Status.Allocatable.DeepCopy(), i
	}
	for _, pod := range c.in.Pods {
		if podstatus.IsTerminal(pod) {
			continue
		}
		i, bound := index[pod.Spec.NodeName]
		if !bound && pod.Spec.NodeName == "" && c.to != placement.Home && len(free) > 0 && placement.PlaceOf(pod, c.peerOf) == c.to {
			i, bound = 0, true // on its way
		}
		if bound {
			subtract(free[i], requestsOf(pod))
		}
	}
	return free
}

// requestsOf are what the scheduler counts for a pod, and the pod itself.
func requestsOf(pod *corev1.Pod) corev1.ResourceList {
	requests := resourcehelpers.PodRequests(pod, resourcehelpers.PodResourcesOptions{}).DeepCopy()
	if requests == nil {
		requests = corev1.ResourceList{}
	}
	requests[corev1.ResourcePods] = *resource.NewQuantity(1, resource.DecimalSI)
	return requests
}

// take takes requests from the first node that has them.
func take(free []corev1.ResourceList, requests corev1.ResourceList) bool {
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

// short says of which resources there is too little.
func short(need, free corev1.ResourceList) string {
	var short []string
	for name, q := range need {
		have := free[name]
		if have.Sign() < 0 {
			have = resource.Quantity{}
		}
		if !q.IsZero() && have.Cmp(q) < 0 {
			short = append(short, fmt.Sprintf("they need %s %s and %s is free", name, q.String(), have.String()))
		}
	}
	if len(short) == 0 {
		return "no single node of it has enough left"
	}
	slices.Sort(short)
	return strings.Join(short, ", ")
}
