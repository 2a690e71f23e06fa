//go:build linux

package fuzz

import corev1 "k8s.io/api/core/v1"

// nodeKey returns the key of a hardware, topology, user-defined or virtual node label.
func (g *generator) nodeKey() string {
	return pick(g, corev1.LabelArchStable, corev1.LabelOSStable, corev1.LabelHostname, corev1.LabelTopologyZone,
		corev1.LabelTopologyRegion, "disk", "example.com/rack", "spillway.dev/peer", "type")
}

// setScheduling sets the scheduling constraints.
func (g *generator) setScheduling(spec *corev1.PodSpec) {
	if g.chance(30) {
		spec.NodeSelector = map[string]string{g.nodeKey(): "amd64", g.nodeKey(): pick(g, "linux", "")}
	}

	spec.Affinity = maybe(g, 50, func() corev1.Affinity {
		return corev1.Affinity{NodeAffinity: maybe(g, 60, g.nodeAffinity), PodAffinity: maybe(g, 60, g.podAffinity),
			PodAntiAffinity: maybe(g, 60, func() corev1.PodAntiAffinity { return corev1.PodAntiAffinity(g.podAffinity()) })}
	})
	spec.Tolerations = some(g, 5, g.toleration)
	spec.TopologySpreadConstraints = g.spread()
	spec.SchedulerName = pick(g, "", corev1.DefaultSchedulerName, "their-scheduler")

	switch g.IntN(10) {
	case 0:
		spec.NodeName = nodeName
	case 1:
		spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "example.com/quota"}, {Name: "wait"}}
	case 2:
		group := "gang"
		spec.SchedulingGroup = &corev1.PodSchedulingGroup{PodGroupName: &group}
	}
}

func (g *generator) nodeAffinity() corev1.NodeAffinity {
	a := corev1.NodeAffinity{
		PreferredDuringSchedulingIgnoredDuringExecution: some(g, 3, func() corev1.PreferredSchedulingTerm {
			return corev1.PreferredSchedulingTerm{Weight: int32(g.between(1, 100)), Preference: g.nodeTerm()}
		}),
	}
	if terms := some(g, 3, g.nodeTerm); terms != nil {
		a.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{NodeSelectorTerms: terms}
	}
	return a
}

// nodeTerm returns a term that may be empty, which matches no node.
func (g *generator) nodeTerm() corev1.NodeSelectorTerm {
	t := corev1.NodeSelectorTerm{MatchExpressions: some(g, 3, g.nodeRequirement)}
	if g.chance(30) {
		t.MatchFields = []corev1.NodeSelectorRequirement{{Key: "metadata.name",
			Operator: pick(g, corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn), Values: []string{"node-1"}}}
	}
	return t
}

func (g *generator) nodeRequirement() corev1.NodeSelectorRequirement {
	r := corev1.NodeSelectorRequirement{Key: g.nodeKey(), Operator: pick(g, corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn,
		corev1.NodeSelectorOpExists, corev1.NodeSelectorOpDoesNotExist, corev1.NodeSelectorOpGt, corev1.NodeSelectorOpLt)}
	switch r.Operator {
	case corev1.NodeSelectorOpIn, corev1.NodeSelectorOpNotIn:
		r.Values = []string{"amd64", "ssd"}
	case corev1.NodeSelectorOpGt, corev1.NodeSelectorOpLt:
		r.Values = []string{"7"}
	}
	return r
}

func (g *generator) podAffinity() corev1.PodAffinity {
	return corev1.PodAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: some(g, 3, g.podTerm),
		PreferredDuringSchedulingIgnoredDuringExecution: some(g, 3, func() corev1.WeightedPodAffinityTerm {
			return corev1.WeightedPodAffinityTerm{Weight: int32(g.between(1, 100)), PodAffinityTerm: g.podTerm()}
		}),
	}
}

func (g *generator) podTerm() corev1.PodAffinityTerm {
	t := corev1.PodAffinityTerm{TopologyKey: g.nodeKey()}
	switch g.IntN(4) {
	case 0:
		t.Namespaces = []string{homeNamespace}
	case 1:
		t.Namespaces = []string{homeNamespace, "other"}
	case 2:
		t.NamespaceSelector = g.selector()
	}

	if g.chance(80) {
		t.LabelSelector = g.selector()
		t.MatchLabelKeys, t.MismatchLabelKeys = g.labelKeys()
	}
	return t
}

// labelKeys returns keys that no selector has.
func (g *generator) labelKeys() (match, mismatch []string) {
	if g.chance(30) {
		match = []string{"generation", "unknown"}[:g.between(1, 2)]
	}
	if g.chance(30) {
		mismatch = []string{"shard"}
	}
	return match, mismatch
}

func (g *generator) toleration() corev1.Toleration {
	t := corev1.Toleration{Key: pick(g, "spillway.dev/virtual-node", corev1.TaintNodeNotReady,
		corev1.TaintNodeUnreachable, "dedicated", "example.com/gpu"),
		Operator: pick(g, "", corev1.TolerationOpEqual, corev1.TolerationOpExists),
		Effect:   pick(g, "", corev1.TaintEffectNoSchedule, corev1.TaintEffectPreferNoSchedule, corev1.TaintEffectNoExecute)}
	if t.Operator == corev1.TolerationOpExists {
		t.Key = pick(g, t.Key, "")
	} else {
		t.Value = pick(g, "", "gpu")
	}
	if t.Effect == corev1.TaintEffectNoExecute {
		t.TolerationSeconds = maybe(g, 50, func() int64 { return pick[int64](g, 300, 0, -1, 9000) })
	}

	return t
}

// spread returns constraints that are unique by topologyKey and whenUnsatisfiable.
func (g *generator) spread() []corev1.TopologySpreadConstraint {
	type kind struct {
		key    string
		action corev1.UnsatisfiableConstraintAction
	}

	seen := map[kind]bool{}
	var list []corev1.TopologySpreadConstraint
	for _, c := range some(g, 5, g.spreadConstraint) {
		if k := (kind{c.TopologyKey, c.WhenUnsatisfiable}); !seen[k] {
			seen[k] = true
			list = append(list, c)
		}
	}
	return list
}

func (g *generator) spreadConstraint() corev1.TopologySpreadConstraint {
	policy := func() corev1.NodeInclusionPolicy {
		return pick(g, corev1.NodeInclusionPolicyHonor, corev1.NodeInclusionPolicyIgnore)
	}
	c := corev1.TopologySpreadConstraint{MaxSkew: int32(g.between(1, 5)), TopologyKey: g.nodeKey(),
		WhenUnsatisfiable:  pick(g, corev1.DoNotSchedule, corev1.ScheduleAnyway),
		NodeAffinityPolicy: maybe(g, 40, policy), NodeTaintsPolicy: maybe(g, 40, policy)}
	if c.WhenUnsatisfiable == corev1.DoNotSchedule {
		c.MinDomains = maybe(g, 40, func() int32 { return int32(g.between(1, 9)) })
	}
	if g.chance(80) {
		c.LabelSelector = g.selector()
		c.MatchLabelKeys, _ = g.labelKeys()
	}

	return c
}
