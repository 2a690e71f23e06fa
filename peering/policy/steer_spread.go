package policy

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Virtual nodes have no hostname, zone or region label unless the user sets one. The scheduler rejects a node without
// the topology label of a pod's DoNotSchedule spread constraint or required affinity. Steering relaxes these
// constraints so that the pod fits, and the twin passes them on to the peer's scheduler. Required anti-affinity is
// satisfied by a node without the label, so it is left unchanged.

// topologyKeys returns the well-known labels for a node's location.
func topologyKeys() []string {
	return []string{corev1.LabelHostname, corev1.LabelTopologyZone, corev1.LabelTopologyRegion}
}

// relaxedKeys returns the topology keys over which the policy's pods lose their hard spread. For a pod that may also
// run at home, zone spread matters more than being able to offload, unless the policy says otherwise.
func (r *rule) relaxedKeys() []string {
	spec := &r.policy.Spec
	if r.isPeersOnly() || (spec.When == v1alpha1.OffloadBurst && spec.Burst != nil && spec.Burst.ZoneSpread == v1alpha1.ZoneSpreadPrefer) {
		return topologyKeys()
	}
	return []string{corev1.LabelHostname}
}

// relaxSpread changes DoNotSchedule spread constraints on the keys to ScheduleAnyway.
func (s *Steered) relaxSpread(pod *corev1.Pod, keys ...string) {
	hard := func(c corev1.TopologySpreadConstraint) bool {
		return c.WhenUnsatisfiable == corev1.DoNotSchedule && slices.Contains(keys, c.TopologyKey)
	}
	if !slices.ContainsFunc(pod.Spec.TopologySpreadConstraints, hard) {
		return
	}

	for _, c := range pod.Spec.TopologySpreadConstraints {
		c = *c.DeepCopy()
		if hard(c) {
			// minDomains is valid only with DoNotSchedule
			c.WhenUnsatisfiable = corev1.ScheduleAnyway
			c.MinDomains = nil
		}

		same := func(o corev1.TopologySpreadConstraint) bool {
			return o.TopologyKey == c.TopologyKey && o.WhenUnsatisfiable == c.WhenUnsatisfiable
		}
		if !slices.ContainsFunc(s.Spread, same) { // the API allows one constraint per key and action
			s.Spread = append(s.Spread, c)
		}
	}
}

// relaxPodAffinity rewrites required pod affinity for a pod that runs only on virtual nodes. The same peer becomes
// required, and the original host, zone or region becomes preferred.
func (s *Steered) relaxPodAffinity() {
	if s.Affinity == nil || s.Affinity.PodAffinity == nil {
		return
	}

	affinity := s.Affinity.PodAffinity
	for i := range affinity.RequiredDuringSchedulingIgnoredDuringExecution {
		term := &affinity.RequiredDuringSchedulingIgnoredDuringExecution[i]
		if !slices.Contains(topologyKeys(), term.TopologyKey) {
			continue
		}
		affinity.PreferredDuringSchedulingIgnoredDuringExecution = append(affinity.PreferredDuringSchedulingIgnoredDuringExecution,
			corev1.WeightedPodAffinityTerm{Weight: 100, PodAffinityTerm: *term.DeepCopy()})
		term.TopologyKey = v1alpha1.LabelPeer
	}
}
