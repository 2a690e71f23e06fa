package migration

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// checkOnePerNode refuses a workload that allows one pod per node and has more replicas than the peer has nodes.
func (c *checker) checkOnePerNode(s *workloadInfo) {
	if c.to == placement.Home {
		return
	}

	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: c.in.Namespace.Name, Labels: s.template.Labels}, Spec: s.template.Spec}
	requirements := fit.RequirementsOf(pod)
	nodes := slices.DeleteFunc(c.schedulableNodes(), func(n *corev1.Node) bool { return requirements.Check(n).Cause != fit.None })
	var constraint string
	var hosts int64
	if len(fit.SelfAntiAffinity(pod)) > 0 {
		constraint = "required podAntiAffinity by " + corev1.LabelHostname
		for _, n := range nodes {
			hosts += fit.Hosts(n, nodepool.InfoOf(n))
		}
	}

	countsVirtual := slices.ContainsFunc(nodes, func(n *corev1.Node) bool {
		return nodepool.InfoOf(n) == nil || metav1.HasLabel(n.ObjectMeta, corev1.LabelHostname)
	})
	for _, container := range pod.Spec.Containers {
		for _, port := range container.Ports {
			if port.HostPort != 0 {
				constraint = fmt.Sprintf("hostPort %d", port.HostPort)
				hosts = int64(len(nodes))
				countsVirtual = true
			}
		}
	}

	switch fits := int64(s.replicas) <= hosts; {
	case constraint == "" || hosts == 0: // checkFit or checkCapacity has reported the latter
	case !fits && countsVirtual:
		c.refuse("%s has %s, so only one of its pods fits on a node, and peer %s has %d virtual node(s): remove it from the template, "+
			"or use preferred anti-affinity", s, constraint, c.to, len(nodes))
	case !fits:
		c.refuse("%s has %s, so only one of its %d pods fits on a node, and peer %s shares %d node(s): ask the provider for more, "+
			"or use preferred anti-affinity", s, constraint, s.replicas, c.to, hosts)
	case countsVirtual:
		c.warn("%s has %s: it applies to the virtual node of peer %s, not to the nodes behind it", s, constraint, c.to)
	}
}

// checkDisruption warns about downtime and other side effects of a move.
func (c *checker) checkDisruption(s *workloadInfo) {
	if s.disruption != "" {
		c.warn("%s %s", s, s.disruption)
	}
	if s.replicas != 1 || c.atDestination(s) == 1 {
		return
	}

	switch {
	case s.Kind == v1alpha1.WorkloadStatefulSet || c.isTransferred(s):
		c.warn("%s has one replica: it is unavailable from the eviction until the replacement is Ready", s)
	case s.Kind == v1alpha1.WorkloadDeployment:
		if len(placement.MatchingPDBs(c.in.Budgets, s.template.Labels)) == 0 {
			c.warn("%s has one replica and no PodDisruptionBudget: the move creates the replacement first, but nothing protects the pod from other evictions",
				s)
		}
	}
}

// checkTopologySpread warns about spread constraints that count nodes that a moved pod cannot use. Other constraints
// still work, because a steered pod selects the nodes of one place only.
func (c *checker) checkTopologySpread(s *workloadInfo) {
	for _, t := range s.template.Spec.TopologySpreadConstraints {
		ignores := t.NodeAffinityPolicy != nil && *t.NodeAffinityPolicy == corev1.NodeInclusionPolicyIgnore
		if t.WhenUnsatisfiable == corev1.DoNotSchedule && ignores {
			c.warn("%s spreads over %s with nodeAffinityPolicy Ignore, which counts nodes that a moved pod cannot go to: the pod may be unschedulable; "+
				"use Honor", s, t.TopologyKey)
		}
	}
}

// checkOtherMigrations warns if an unfinished Migration moves the same workload.
func (c *checker) checkOtherMigrations(s *workloadInfo) {
	for _, m := range c.in.Others {
		overlaps := slices.ContainsFunc(m.Status.Workloads,
			func(w v1alpha1.MigratedWorkload) bool { return w.WorkloadName == s.WorkloadName })
		if overlaps && m.Name != c.in.Name && !isFinal(m.Status.Phase) {
			c.warn("Migration %s moves %s too: the newer one takes over, and the older one pauses", m.Name, s)
		}
	}
}

func (c *checker) checkAlreadyMoved() {
	if len(c.workloads) == 0 {
		return
	}
	for i := range c.workloads {
		s := &c.workloads[i]
		if s.Kind == v1alpha1.WorkloadCronJob || c.atDestination(s) < s.replicas || s.replicas == 0 || len(s.movingPVCs()) > 0 {
			return
		}
	}
	c.warn("all pods are at %s already: nothing moves", placeName(c.to))
}

// checkImages warns about images that no Ready pod of this cluster runs in the peer. If the peer cannot pull one, the
// first step fails.
func (c *checker) checkImages(s *workloadInfo) {
	if c.to == placement.Home || s.replicas == 0 || c.atDestination(s) > 0 {
		return
	}

	running := map[string]bool{"": true}
	for _, pod := range c.in.Pods {
		if c.peerOf(pod.Spec.NodeName) == c.to && placement.Ready(pod) {
			for i := range pod.Spec.Containers {
				running[pod.Spec.Containers[i].Image] = true
			}
		}
	}

	var untested []string
	for i := range s.template.Spec.Containers {
		if image := s.template.Spec.Containers[i].Image; !running[image] {
			untested = append(untested, image)
		}
	}

	if len(untested) > 0 {
		c.warn("%s has not run a pod of this cluster with %s yet: %s starts there only if the peer can pull the image",
			c.to, strings.Join(untested, " and "), s)
	}
}
