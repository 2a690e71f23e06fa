package movers

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/transfer/mover"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxWeight is the weight of a preference that replaces a requirement.
const maxWeight = 100

// hostOf identifies the real node of a pod, if the mover has to share it, and is "" otherwise. Home does
// not know the nodes of a peer, so each twin counts as another node. A new twin has a new start time.
func hostOf(e end, pod *corev1.Pod) string {
	switch {
	case (e.role != mover.Sender && e.role != mover.Holder) || !isActive(pod) || pod.Spec.NodeName == "":
		return ""
	case e.peer() == "":
		return pod.Spec.NodeName
	case pod.Status.StartTime == nil:
		return "" // its twin may never get a node
	}
	return string(pod.UID) + "/" + strconv.FormatInt(pod.Status.StartTime.Unix(), 10)
}

// schedule sets the scheduling constraints of a mover's pod. The receiver decides where the new disk is, so it gets the
// workload's node selector, affinity and tolerations.
func schedule(out *corev1.PodSpec, e end, spec Spec) {
	workload := spec.Template.Spec.DeepCopy()
	out.PriorityClassName = workload.PriorityClassName
	out.Tolerations = workload.Tolerations
	out.Affinity = &corev1.Affinity{}
	if e.peer() != "" {
		out.Tolerations = policy.TolerateAllPools(policy.ToleratePeer(out.Tolerations, e.peer()))
	}
	if hostOf(e, spec.Pod) != "" {
		scheduleBeside(out, e, spec)
		return
	}
	if e.role == mover.Auditor { // the workload may require the destination by now
		workload.NodeSelector = nil
		workload.Affinity = nil
	}

	out.NodeSelector = workload.NodeSelector
	if workload.Affinity != nil {
		out.Affinity.NodeAffinity = workload.Affinity.NodeAffinity
	}

	if e.peer() == "" {
		require(out.Affinity, corev1.NodeSelectorRequirement{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpDoesNotExist})
	} else {
		require(out.Affinity, corev1.NodeSelectorRequirement{
			Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpIn, Values: []string{e.peer()},
		})
	}

	if e.atSource() {
		// Its disk exists, and decides the rest. Users cordon a node before they move its data away.
		out.Tolerations = append(out.Tolerations, corev1.Toleration{
			Key: corev1.TaintNodeUnschedulable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule,
		})
		return
	}

	if e.peer() != "" {
		require(out.Affinity, nodepool.SizeRequirements(requestsOf(workload))...) // only pools in which the workload fits
	}

	copyPodAffinity(out.Affinity, workload.Affinity, spec)
	out.TopologySpreadConstraints = spreadConstraints(workload.TopologySpreadConstraints, e, spec)
}

// scheduleBeside puts a mover on the node of spec.Pod, to which the disk is attached.
func scheduleBeside(out *corev1.PodSpec, e end, spec Spec) {
	if e.peer() == "" {
		// The node may have been cordoned or tainted since the pod started there.
		out.Tolerations = append(out.Tolerations,
			corev1.Toleration{Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoSchedule})
		out.Affinity.NodeAffinity = &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{{
				Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{spec.Pod.Spec.NodeName},
			}}}},
		}}
		return
	}

	// The affinity is for the provider's scheduler. Home's would reject the virtual node, which has no host name label.
	out.NodeName = spec.Pod.Spec.NodeName
	out.Affinity.PodAffinity = &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
		TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: identifyingLabels(spec)},
	}}}
}

// identifyingLabels returns labels that select only the workload's pod, and its twin. It leaves out those that were
// added to the pod, because they may change.
func identifyingLabels(spec Spec) map[string]string {
	if name, ok := spec.Pod.Labels[appsv1.StatefulSetPodNameLabel]; ok {
		return map[string]string{appsv1.StatefulSetPodNameLabel: name}
	}
	labels := maps.Clone(spec.Pod.Labels)
	maps.DeleteFunc(labels, func(key, _ string) bool {
		_, inTemplate := spec.Template.Labels[key]
		return (!inTemplate && key != appsv1.DefaultDeploymentUniqueLabelKey) || strings.HasPrefix(key, v1alpha1.KeyPrefix)
	})
	return labels
}

// require adds requirements to each term of the required node affinity.
func require(affinity *corev1.Affinity, requirements ...corev1.NodeSelectorRequirement) {
	if affinity.NodeAffinity == nil {
		affinity.NodeAffinity = &corev1.NodeAffinity{}
	}

	required := &affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	if *required == nil {
		*required = &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{}}}
	}

	for i := range (*required).NodeSelectorTerms {
		term := &(*required).NodeSelectorTerms[i]
		term.MatchExpressions = append(term.MatchExpressions, requirements...)
	}
}

// requestsOf returns the requests that a pod of a template gets, which default to its limits.
func requestsOf(template *corev1.PodSpec) corev1.ResourceList {
	pod := &corev1.Pod{Spec: *template}
	requests := resource.PodLimits(pod, resource.PodResourcesOptions{})
	maps.Copy(requests, resource.PodRequests(pod, resource.PodResourcesOptions{}))
	return requests
}

// copyPodAffinity gives the receiver the workload's affinity to other pods. Required affinity becomes a preference: its
// partners may not have moved yet, and virtual nodes lack its topology labels. Required anti-affinity stays required
// unless there is no pod, as for a scaled-down ordinal, for which there may be no node left. It modifies workload.
func copyPodAffinity(out, workload *corev1.Affinity, spec Spec) {
	if workload == nil {
		return
	}

	adapt := func(required *[]corev1.PodAffinityTerm, preferred *[]corev1.WeightedPodAffinityTerm, relax bool) {
		if relax {
			for _, term := range *required {
				*preferred = append(*preferred, corev1.WeightedPodAffinityTerm{Weight: maxWeight, PodAffinityTerm: term})
			}
			*required = nil
		}

		for i := range *required {
			adaptTerm(&(*required)[i], spec)
		}

		for i := range *preferred {
			adaptTerm(&(*preferred)[i].PodAffinityTerm, spec)
		}
	}

	out.PodAffinity = workload.PodAffinity
	if out.PodAffinity != nil {
		adapt(&out.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution,
			&out.PodAffinity.PreferredDuringSchedulingIgnoredDuringExecution, true)
	}

	out.PodAntiAffinity = workload.PodAntiAffinity
	if out.PodAntiAffinity != nil {
		adapt(&out.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution,
			&out.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution, spec.Pod == nil)
	}
}

func adaptTerm(term *corev1.PodAffinityTerm, spec Spec) {
	adaptSelector(term.LabelSelector, term.MatchLabelKeys, term.MismatchLabelKeys, spec)
	term.MatchLabelKeys = nil
	term.MismatchLabelKeys = nil
}

// adaptSelector makes a selector of the workload mean for the receiver what it will mean for the workload's next pod.
// It resolves label keys, because the receiver lacks those labels, and excludes the current pod, which will be gone.
func adaptSelector(selector *metav1.LabelSelector, matchKeys, mismatchKeys []string, spec Spec) {
	if selector == nil {
		return
	}

	labels := spec.Template.Labels
	if spec.Pod != nil {
		labels = spec.Pod.Labels
	}

	add := func(operator metav1.LabelSelectorOperator, keys ...string) {
		for _, key := range keys {
			if value, ok := labels[key]; ok {
				selector.MatchExpressions = append(selector.MatchExpressions,
					metav1.LabelSelectorRequirement{Key: key, Operator: operator, Values: []string{value}})
			}
		}
	}

	add(metav1.LabelSelectorOpIn, matchKeys...)
	add(metav1.LabelSelectorOpNotIn, mismatchKeys...)
	add(metav1.LabelSelectorOpNotIn, appsv1.StatefulSetPodNameLabel, appsv1.DefaultDeploymentUniqueLabelKey)
}

// spreadConstraints returns the receiver's topology spread constraints. The scheduler does not count the receiver
// towards the skew, so a hard constraint also needs a soft one to find the emptiest domain. Hard ones are kept only at
// home: virtual nodes lack their labels, and twins do not get them.
func spreadConstraints(workload []corev1.TopologySpreadConstraint, e end, spec Spec) (out []corev1.TopologySpreadConstraint) {
	for _, c := range workload {
		adaptSelector(c.LabelSelector, c.MatchLabelKeys, nil, spec)
		c.MatchLabelKeys = nil
		if c.WhenUnsatisfiable == corev1.DoNotSchedule && e.peer() == "" && spec.Pod != nil {
			out = append(out, c)
		}

		c.WhenUnsatisfiable = corev1.ScheduleAnyway
		c.MinDomains = nil
		if !slices.ContainsFunc(out, func(o corev1.TopologySpreadConstraint) bool { // the API allows one per key and action
			return o.TopologyKey == c.TopologyKey && o.WhenUnsatisfiable == c.WhenUnsatisfiable
		}) {
			out = append(out, c)
		}
	}

	return out
}
