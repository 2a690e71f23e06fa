package migration

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/reachability"
	"github.com/spillway-dev/spillway/provider/placement"
)

// checkReachability refuses workloads that a load balancer or a network policy would cut off in the peer, unless the
// Migration allows that.
func (c *checker) checkReachability() {
	if c.to == placement.Home {
		return
	}

	refused := false
	for i := range c.workloads {
		s := &c.workloads[i]
		blocking, advisory := reachability.Split(c.in.Network.Check(c.podsWithTemplate(s), []string{c.to}))
		arrived := s.replicas > 0 && c.atDestination(s) == s.replicas
		switch {
		case len(blocking) == 0:
		case c.in.Spec.AllowUnreachable || arrived:
			c.warn("%s loses traffic in %s: %s", s, c.to, reachability.Summarize(blocking))
		case refused: // details for each workload could exceed the size limit of a condition
			c.refuse("%s would lose traffic too: spillway explain shows why for each of its pods", s)
		default:
			refused = true
			c.refuse("%s would lose traffic in %s: %s; to move it anyway, migrate again with --allow-unreachable (spec.allowUnreachable)",
				s, c.to, reachability.Summarize(blocking))
		}

		if len(advisory) > 0 {
			c.warn("%s may lose traffic in %s: %s", s, c.to, reachability.Summarize(advisory))
		}
	}

	if warning := c.in.Network.Incomplete(); warning != "" {
		c.warn("%s", warning)
	}
}

// podsWithTemplate returns a workload's template as a pod, and its pods, which also have the labels and readiness gates
// added at creation.
func (c *checker) podsWithTemplate(s *workloadInfo) []*corev1.Pod {
	pods := []*corev1.Pod{{ObjectMeta: s.template.ObjectMeta, Spec: s.template.Spec}}
	pods[0].Namespace = c.in.Namespace.Name
	for _, m := range s.members {
		pods = append(pods, m.Pod)
	}
	return pods
}
