package policy

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// defaultTolerationSeconds is the value that the DefaultTolerationSeconds admission plugin sets.
const defaultTolerationSeconds = 300

const (
	// annotationScaleUpDelay makes the cluster autoscaler ignore a new pod for a duration.
	annotationScaleUpDelay = "cluster-autoscaler.kubernetes.io/pod-scale-up-delay"
	// defaultAutoscalerWait is the default of spec.burst.autoscalerWait.
	defaultAutoscalerWait = 2 * time.Minute
)

// Steered holds the changes that admission makes to a pod. Tolerations, Affinity, Spread and Gates replace the pod's
// fields as a whole, and share no memory with the pod.
type Steered struct {
	Policy      string // name of the steering policy; empty for a Migration
	Tolerations []corev1.Toleration
	Affinity    *corev1.Affinity
	Spread      []corev1.TopologySpreadConstraint // nil if unchanged
	Gates       []corev1.PodSchedulingGate
	Annotations map[string]string // added in addition to the policy's name
	Labels      map[string]string // added to the pod's labels
}

// steer is Steer without data residency rules.
func (s Set) steer(pod *corev1.Pod) (Steered, bool) {
	r := s.ruleFor(pod.Labels)
	if c, ok := s.governingPlacement(pod); ok {
		out := c.steer(pod)
		if c.Divided || c.Place != "" {
			out.relaxSpread(pod, topologyKeys()...)
		}
		if !c.Divided && c.Place != "" {
			out.relaxPodAffinity()
		}
		return out, true
	}

	if r == nil {
		return Steered{}, false
	}
	return r.steer(pod)
}

// HomeAffinity returns the affinity for a pod that must stay at home for now. It excludes virtual nodes only if the pod
// tolerates their taint. Required affinity cannot be removed, so it would keep a pending pod from bursting later.
func HomeAffinity(pod *corev1.Pod) *corev1.Affinity {
	if !slices.ContainsFunc(pod.Spec.Tolerations, toleratesVirtualNodes) {
		return pod.Spec.Affinity.DeepCopy()
	}
	return requireAnyOf(pod.Spec.Affinity.DeepCopy(), []corev1.NodeSelectorTerm{homeTerm()})
}

// unsteered returns a Steered with the pod's current tolerations and affinity.
func unsteered(pod *corev1.Pod) Steered {
	return Steered{Tolerations: slices.Clone(pod.Spec.Tolerations), Affinity: pod.Spec.Affinity.DeepCopy()}
}

func (r *rule) isNever() bool { return r != nil && r.policy.Spec.When == v1alpha1.OffloadNever }

func (r *rule) isPeersOnly() bool {
	return r != nil && (r.policy.Spec.When == v1alpha1.OffloadAlways || r.policy.Spec.When == "")
}

func (r *rule) steer(pod *corev1.Pod) (Steered, bool) {
	out := unsteered(pod)
	out.Policy = r.policy.Name
	toleration := corev1.Toleration{
		Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule,
	}

	tolerated := slices.ContainsFunc(pod.Spec.Tolerations, toleratesVirtualNodes)
	if r.policy.Spec.When == v1alpha1.OffloadBurst && !tolerated {
		r.prepareBurst(pod, &out)
		out.relaxSpread(pod, r.relaxedKeys()...)
		return out, true
	}

	if r.isNever() {
		if !tolerated {
			return Steered{}, false
		}
		out.Affinity = HomeAffinity(pod)
		return out, true
	}

	if !slices.ContainsFunc(pod.Spec.Tolerations, toleratesAllPeers) {
		out.Tolerations = append(out.Tolerations, toleration)
	}

	out.Tolerations = TolerateAllPools(tolerateNetworkUnavailable(out.Tolerations))
	terms := r.nodeTerms()
	size := sizeRequirements(pod)
	if r.isPeersOnly() {
		extendDefaultTolerations(out.Tolerations)
		out.Affinity = requireAnyOf(out.Affinity, terms)
		out.relaxPodAffinity()
	} else if len(r.policy.Spec.Peers) > 0 || len(size) > 0 {
		out.Affinity = requireAnyOf(out.Affinity, append(slices.Clone(terms), homeTerm()))
	}

	requireSize(out.Affinity, size)
	out.relaxSpread(pod, r.relaxedKeys()...)
	if len(r.policy.Spec.Peers) > 1 {
		out.Affinity = preferInOrder(out.Affinity, terms)
	}
	return out, true
}

// prepareBurst prepares a pod of a Burst policy, which tolerates a peer only after it has been unschedulable at home
// for a while. A member of a group is gated until the group is complete. With a threshold, the pod is gated until it
// has been counted. If autoscalers go last, it is gated until home's capacity has been checked, because some
// autoscalers react immediately. It also gets the cluster autoscaler's scale-up delay, in case the scheduler finds less
// capacity than that check did.
func (r *rule) prepareBurst(pod *corev1.Pod, out *Steered) {
	burst := cmp.Or(r.policy.Spec.Burst, &v1alpha1.Burst{})
	grouped := PodGroupName(pod) != "" || TogetherLabel(burst, pod) != ""
	if grouped || burst.Threshold != nil || burst.ClusterAutoscaler == v1alpha1.AutoscalerLast {
		out.Gates = withPlacementGate(pod)
	}

	if _, hasDelay := pod.Annotations[annotationScaleUpDelay]; burst.ClusterAutoscaler == v1alpha1.AutoscalerLast && !hasDelay {
		wait := defaultAutoscalerWait
		if burst.AutoscalerWait != nil {
			wait = burst.AutoscalerWait.Duration
		}
		out.Annotations = map[string]string{annotationScaleUpDelay: wait.String()}
	}
}

// withPlacementGate returns a copy of the pod's scheduling gates that includes v1alpha1.GatePlacement.
func withPlacementGate(pod *corev1.Pod) []corev1.PodSchedulingGate {
	gate := corev1.PodSchedulingGate{Name: v1alpha1.GatePlacement}
	if slices.Contains(pod.Spec.SchedulingGates, gate) {
		return slices.Clone(pod.Spec.SchedulingGates)
	}
	return append(slices.Clone(pod.Spec.SchedulingGates), gate)
}

// extendDefaultTolerations replaces the default five-minute not-ready and unreachable tolerations with
// v1alpha1.HeldSeconds. A pod on a virtual node then survives any outage, even while no controller runs. Other values
// are kept.
func extendDefaultTolerations(list []corev1.Toleration) {
	for i := range list {
		t := &list[i]
		forNodeOutage := t.Key == corev1.TaintNodeNotReady || t.Key == corev1.TaintNodeUnreachable
		hasDefaultDuration := t.TolerationSeconds != nil && *t.TolerationSeconds == defaultTolerationSeconds
		if forNodeOutage && t.Effect == corev1.TaintEffectNoExecute && hasDefaultDuration {
			held := int64(v1alpha1.HeldSeconds)
			t.TolerationSeconds = &held
		}
	}
}

// hasAssignedNode reports whether the pod's node is already decided: the pod is bound, a mirror pod or a DaemonSet pod.
func hasAssignedNode(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
	return pod.Spec.NodeName != "" || mirror || (owner != nil && owner.Kind == "DaemonSet")
}

// toleratesVirtualNodes reports whether t tolerates the virtual nodes of at least one peer.
func toleratesVirtualNodes(t corev1.Toleration) bool {
	matchesAnyKey := t.Key == "" && t.Operator == corev1.TolerationOpExists
	matchesEffect := t.Effect == "" || t.Effect == corev1.TaintEffectNoSchedule
	return (t.Key == v1alpha1.TaintVirtualNode || matchesAnyKey) && matchesEffect
}

// ToleratePeer returns a copy of list that tolerates one peer's virtual nodes, and outages of any length. The result is
// valid for an existing pod: the API allows adding tolerations and changing tolerationSeconds.
func ToleratePeer(list []corev1.Toleration, peer string) []corev1.Toleration {
	out := slices.Clone(list)
	extendDefaultTolerations(out)
	toleration := corev1.Toleration{
		Key: v1alpha1.TaintVirtualNode, Operator: corev1.TolerationOpEqual, Value: peer, Effect: corev1.TaintEffectNoSchedule,
	}
	if !slices.ContainsFunc(out, func(t corev1.Toleration) bool { return toleratesAllPeers(t) || t == toleration }) {
		out = append(out, toleration)
	}
	return tolerateNetworkUnavailable(out)
}

// ToleratePool adds a toleration for the virtual node of one pool. It does nothing if pool is empty.
func ToleratePool(list []corev1.Toleration, pool string) []corev1.Toleration {
	if pool == "" {
		return list
	}
	return tolerate(list, corev1.Toleration{
		Key: v1alpha1.TaintPool, Operator: corev1.TolerationOpEqual, Value: pool, Effect: corev1.TaintEffectNoSchedule,
	})
}

// TolerateAllPools adds a toleration for the virtual nodes of all pools, which leaves the choice to the scheduler.
func TolerateAllPools(list []corev1.Toleration) []corev1.Toleration {
	return tolerate(list, corev1.Toleration{
		Key: v1alpha1.TaintPool, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule,
	})
}

// tolerateNetworkUnavailable adds a toleration for the network-unavailable taint. Every Node gets a pod CIDR, and a
// cloud's route controller finds no machine behind a virtual node, so the node keeps that taint permanently.
func tolerateNetworkUnavailable(list []corev1.Toleration) []corev1.Toleration {
	return tolerate(list, corev1.Toleration{
		Key: corev1.TaintNodeNetworkUnavailable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule,
	})
}

// tolerate adds a toleration unless one in list covers it. It does not modify list.
func tolerate(list []corev1.Toleration, toleration corev1.Toleration) []corev1.Toleration {
	covers := func(t corev1.Toleration) bool {
		matchesKey := t.Key == toleration.Key || t.Key == ""
		matchesEffect := t.Effect == "" || t.Effect == toleration.Effect
		return t == toleration || (matchesKey && t.Operator == corev1.TolerationOpExists && matchesEffect)
	}
	if slices.ContainsFunc(list, covers) {
		return list
	}
	return append(slices.Clip(list), toleration)
}

// toleratesAllPeers reports whether t tolerates the virtual nodes of every peer. A toleration with a value covers only
// one.
func toleratesAllPeers(t corev1.Toleration) bool {
	return toleratesVirtualNodes(t) && t.Operator == corev1.TolerationOpExists
}

func peerLabelRequirement(op corev1.NodeSelectorOperator) []corev1.NodeSelectorRequirement {
	return []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer, Operator: op}}
}

// homeTerm matches all local nodes, anyPeerTerm all virtual nodes.
func homeTerm() corev1.NodeSelectorTerm {
	return corev1.NodeSelectorTerm{MatchExpressions: peerLabelRequirement(corev1.NodeSelectorOpDoesNotExist)}
}

func anyPeerTerm() corev1.NodeSelectorTerm {
	return corev1.NodeSelectorTerm{MatchExpressions: peerLabelRequirement(corev1.NodeSelectorOpExists)}
}

// nodeTerms returns one node selector term for each entry of spec.peers, or a term for any virtual node if there are
// none.
func (r *rule) nodeTerms() []corev1.NodeSelectorTerm {
	if len(r.policy.Spec.Peers) == 0 {
		return []corev1.NodeSelectorTerm{anyPeerTerm()}
	}

	var terms []corev1.NodeSelectorTerm
	for i := range r.policy.Spec.Peers {
		c := &r.policy.Spec.Peers[i]
		requirements := peerLabelRequirement(corev1.NodeSelectorOpExists)
		if c.Name != "" {
			requirements[0].Operator = corev1.NodeSelectorOpIn
			requirements[0].Values = []string{c.Name}
		}
		terms = append(terms, corev1.NodeSelectorTerm{MatchExpressions: append(requirements, r.nodeRequirements(i)...)})
	}

	return terms
}

// nodeRequirements converts the selector of spec.peers[i] to node selector requirements.
func (r *rule) nodeRequirements(i int) []corev1.NodeSelectorRequirement {
	c := r.policy.Spec.Peers[i].Selector
	if c == nil {
		return nil
	}
	if parsed, _ := r.peers[i].Requirements(); len(parsed) == 0 && len(c.MatchLabels)+len(c.MatchExpressions) > 0 {
		// An invalid selector matches no node. Karpenter would treat contradictory requirements as DoesNotExist and
		// provision a node.
		return []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelNoNode, Operator: corev1.NodeSelectorOpExists}}
	}

	var out []corev1.NodeSelectorRequirement
	for _, key := range slices.Sorted(maps.Keys(c.MatchLabels)) {
		out = append(out, corev1.NodeSelectorRequirement{Key: key, Operator: corev1.NodeSelectorOpIn, Values: []string{c.MatchLabels[key]}})
	}

	for _, e := range c.MatchExpressions {
		out = append(out, corev1.NodeSelectorRequirement{
			// the operators have the same names
			Key: e.Key, Operator: corev1.NodeSelectorOperator(e.Operator), Values: slices.Clone(e.Values),
		})
	}
	return out
}

// requireAnyOf adds to the required node affinity that one of the terms must match. Terms are ORed, so the result is
// the cross product of the existing terms and the new ones. An existing term that was narrowed this way before is kept,
// so that steering a pod again changes nothing.
func requireAnyOf(affinity *corev1.Affinity, terms []corev1.NodeSelectorTerm) *corev1.Affinity {
	node := ensureNodeAffinity(&affinity)
	if node.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		node.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{NodeSelectorTerms: terms}
		return affinity
	}

	required := node.RequiredDuringSchedulingIgnoredDuringExecution
	var product []corev1.NodeSelectorTerm
	for _, existing := range required.NodeSelectorTerms {
		if len(existing.MatchExpressions)+len(existing.MatchFields) == 0 {
			product = append(product, existing) // an empty term matches no node, and cannot be removed from a gated pod
			continue
		}

		withoutSize := without(existing.MatchExpressions, isSizeRequirement)
		if slices.ContainsFunc(terms, func(t corev1.NodeSelectorTerm) bool {
			return hasSuffix(withoutSize, t) || hasSuffix(without(withoutSize, avoidsPeer), t)
		}) {
			product = append(product, existing)
			continue
		}

		for _, term := range terms {
			product = append(product, corev1.NodeSelectorTerm{
				MatchExpressions: slices.Concat(existing.MatchExpressions, term.MatchExpressions),
				MatchFields:      slices.Clone(existing.MatchFields),
			})
		}
	}

	required.NodeSelectorTerms = product
	return affinity
}

// preferInOrder adds the terms to the preferred node affinity, with descending weights.
func preferInOrder(affinity *corev1.Affinity, terms []corev1.NodeSelectorTerm) *corev1.Affinity {
	node := ensureNodeAffinity(&affinity)
	for i, term := range terms {
		preferred := corev1.PreferredSchedulingTerm{Weight: int32(100 - i*99/len(terms)), Preference: *term.DeepCopy()}
		same := func(t corev1.PreferredSchedulingTerm) bool { return apiequality.Semantic.DeepEqual(t, preferred) }
		if list := &node.PreferredDuringSchedulingIgnoredDuringExecution; !slices.ContainsFunc(*list, same) {
			*list = append(*list, preferred)
		}
	}
	return affinity
}

func ensureNodeAffinity(affinity **corev1.Affinity) *corev1.NodeAffinity {
	if *affinity == nil {
		*affinity = &corev1.Affinity{}
	}
	if (*affinity).NodeAffinity == nil {
		(*affinity).NodeAffinity = &corev1.NodeAffinity{}
	}
	return (*affinity).NodeAffinity
}
