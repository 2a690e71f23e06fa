package migration

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// These rules find things that a workload has at home but not in a peer. They only warn, because only the workload's
// owner knows whether that matters.

// samplePod returns a representative pod of the workload. It prefers an existing pod, which has what admission adds,
// such as a mesh sidecar.
func (s *workloadInfo) samplePod() *corev1.Pod {
	for _, m := range s.members {
		if len(m.Spec.Containers) >= len(s.template.Spec.Containers) && len(m.Spec.Containers) > 0 && m.Spec.Containers[0].Image != "" {
			return m.Pod
		}
	}
	return &corev1.Pod{ObjectMeta: s.template.ObjectMeta, Spec: s.template.Spec}
}

// checkRestrictions warns about pods that violate the terms of a virtual node's peer. It refuses a pod that a transfer
// would stop first.
func (c *checker) checkRestrictions(s *workloadInfo, n *corev1.Node) {
	const message = "%s would be refused by %s, which %s. Change its template, or ask the provider for another level (%s)"
	switch o := fit.CheckRestrictions(s.samplePod(), fit.RestrictionsOf(n)); {
	case o.Cause == fit.None:
	case c.isTransferred(s) && !c.in.Spec.Volumes.Skips(v1alpha1.TransferCheckPodSecurity):
		c.refuse(message+". To stop its pod anyway, add --skip-checks=PodSecurity", s, c.to, o.Message, o.Subject)
	default:
		c.warn(message, s, c.to, o.Message, o.Subject)
	}
}

// PodSecurityViolations describes how a pod violates a level of the Pod Security Standards. It returns "" if the pod
// complies or the level is unknown.
func PodSecurityViolations(level string, pod *corev1.Pod) string {
	return fit.PodSecurityViolations(level, pod)
}

// checkPreemption warns if pods with volumes would rank below the provider's own pods on one of the destination's nodes.
func (c *checker) checkPreemption() {
	if c.to == placement.Home {
		return
	}

	preemptible := false
	for _, n := range c.nodes {
		info := nodepool.InfoOf(n)
		if info != nil && (info.Grows != nil || info.Priority == v1alpha1.TenantPriorityEqual) {
			continue
		}
		preemptible = true
		c.verdict.Expendable = c.verdict.Expendable || (info != nil && info.Priority == v1alpha1.TenantPriorityExpendable)
	}

	const remedy = "Ask its administrator for a pool that grows, or for spillway peer --trusted"
	if c.verdict.Expendable {
		c.warn("%s runs the cluster autoscaler, which deletes nodes that run only offloaded pods, and its own pods can preempt them: "+
			"a database would be stopped without regard for its PodDisruptionBudget. %s", c.to, remedy)
	} else if preemptible {
		c.warn("the own pods of %s can preempt offloaded pods, and a database then stays down until it has capacity again. %s", c.to, remedy)
	}
}

// checkServiceReferences warns about Services of other namespaces that pods in the peer cannot resolve, or resolve to
// the provider's own.
func (c *checker) checkServiceReferences(s *workloadInfo) {
	if c.to == placement.Home || c.in.Hidden == nil {
		return
	}

	for _, call := range translate.ServiceRefs(c.in.Namespace.Name, &s.samplePod().Spec, c.in.ConfigMaps, c.in.Hidden) {
		const unresolved = "%s references %s (%s), which pods in %s cannot resolve, or resolve to the provider's Service of that name: "
		if c.in.WhyHidden != nil && c.in.WhyHidden(call.Namespace) != "" {
			c.warn(unresolved+"%s", s, call, call.Where, c.to, c.in.WhyHidden(call.Namespace))
			continue
		}
		c.warn(unresolved+"to expose its Services, run kubectl label namespace %s %s=%s",
			s, call, call.Where, c.to,
			call.Namespace, v1alpha1.LabelOffload, v1alpha1.OffloadServices)
	}
}

// checkPortability warns about the networks, DNS zones, cloud role and names that a workload would lack in the peer.
func (c *checker) checkPortability(s *workloadInfo) {
	if c.in.Peering == nil {
		return
	}

	in := portability.Input{Pod: s.samplePod(), Namespace: c.in.Namespace.Name, Peering: c.in.Peering, Nodes: c.nodes,
		ServiceAccounts: c.in.ServiceAccounts, Services: c.in.Services, ConfigMaps: c.in.ConfigMaps, Secrets: c.in.Secrets}
	if c.in.Policy != nil {
		in.Policy = c.in.Policy(s.template.Labels)
	}

	for _, f := range portability.Check(in) {
		c.warn("%s %s: %s", s, f.Message, f.Action)
	}
}

// checkHostIP warns about pods that read their node's IP, usually to reach an agent that runs only on the nodes at
// home.
func (c *checker) checkHostIP(s *workloadInfo) {
	if c.to == placement.Home {
		return
	}

	var variables []string
	pod := s.samplePod()
	for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for _, v := range container.Env {
			if v.ValueFrom != nil && v.ValueFrom.FieldRef != nil && v.ValueFrom.FieldRef.FieldPath == "status.hostIP" &&
				!slices.Contains(variables, v.Name) {
				variables = append(variables, v.Name)
			}
		}
	}

	if len(variables) > 0 {
		c.warn("%s reads its node's IP (%s), which in %s is a node of the provider: override these variables there "+
			"(peers[].patch.env of an OffloadPolicy)", s, strings.Join(variables, ", "), c.to)
	}
}

// checkLocalTraffic warns about Services with externalTrafficPolicy Local that would have no endpoints left at home.
func (c *checker) checkLocalTraffic(s *workloadInfo) {
	if c.to == placement.Home || s.Kind == v1alpha1.WorkloadCronJob || s.replicas == 0 {
		return
	}

	for i := range c.in.Services {
		svc := &c.in.Services[i]
		external := svc.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
		if !external || len(svc.Spec.Selector) == 0 ||
			!labels.SelectorFromSet(svc.Spec.Selector).Matches(labels.Set(s.template.Labels)) || c.hasRemainingBackend(svc) {
			continue
		}
		c.warn("Service %s has externalTrafficPolicy Local: when the last pod of %s has left home, external requests fail; set it to Cluster to route "+
			"them to %s", svc.Name, s, c.to)
	}
}

// hasRemainingBackend reports whether a Service selects the pods of a workload that does not move.
func (c *checker) hasRemainingBackend(svc *corev1.Service) bool {
	for _, other := range c.all {
		moves := slices.ContainsFunc(c.workloads, func(s workloadInfo) bool { return s.WorkloadName == other.WorkloadName })
		if !moves && other.replicas > 0 && labels.SelectorFromSet(svc.Spec.Selector).Matches(labels.Set(other.template.Labels)) {
			return true
		}
	}
	return false
}
