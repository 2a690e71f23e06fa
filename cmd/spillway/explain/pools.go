package explain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	podresource "k8s.io/component-helpers/resource"
	corev1helpers "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// poolFit describes whether a pool suits a pod now. It does not consider how much of the pool is in use.
type poolFit struct {
	Peer           string     `json:"peer"`
	Pool           string     `json:"pool"`
	Mismatch       string     `json:"mismatch,omitempty"` // why the pod cannot go there; empty if it can
	ExhaustedUntil *time.Time `json:"exhaustedUntil,omitempty"`
}

// poolName returns the pool of the pod's virtual node, or "" if it has none or the node cannot be read.
func (f podFacts) poolName() string {
	if f.node == nil || f.peerName() == "" {
		return ""
	}
	return f.node.Labels[v1alpha1.LabelPool]
}

// otherPools checks the pod against all pools if it is unscheduled, and against the other pools of its peer if it is
// offloaded.
func (f podFacts) otherPools() (fits []poolFit) {
	for i := range f.virtualNodes {
		node := &f.virtualNodes[i]
		fit := poolFit{Peer: node.Labels[v1alpha1.LabelPeer], Pool: node.Labels[v1alpha1.LabelPool]}
		if bound := f.pod.Spec.NodeName; fit.Pool == "" || bound == node.Name || bound != "" && fit.Peer != f.peerName() {
			continue
		}
		fit.Mismatch = f.poolMismatch(node)
		if info := nodepool.InfoOf(node); info != nil && info.ExhaustedUntil != nil {
			fit.ExhaustedUntil = &info.ExhaustedUntil.Time
		}
		fits = append(fits, fit)
	}
	return fits
}

// poolMismatch returns the first reason why the pod cannot go to the pool of a virtual node, or "".
func (f podFacts) poolMismatch(node *corev1.Node) string {
	info := nodepool.InfoOf(node)
	switch {
	case info == nil:
		return "the pool is not offered or no longer borrowed"
	case node.Spec.Unschedulable:
		return "node " + node.Name + " is cordoned"
	case !cluster.IsNodeReady(node):
		return "node " + node.Name + " is not Ready"
	}
	if f.namespace != nil {
		place := policy.VirtualNode{Peer: node.Labels[v1alpha1.LabelPeer], Labels: node.Labels}
		if refusal := f.policies.Evaluate(f.namespace, f.pod, place).Refusal; refusal != "" {
			return refusal
		}
	}
	return cmp.Or(labelMismatch(f.pod, node), sizeMismatch(f.pod, info.LargestNode), f.taintMismatch(node))
}

// labelMismatch ignores the requirements for size labels, so that sizeMismatch can name the resource.
func labelMismatch(pod *corev1.Pod, node *corev1.Node) string {
	for _, key := range slices.Sorted(maps.Keys(pod.Spec.NodeSelector)) {
		if value, ok := node.Labels[key]; !ok || value != pod.Spec.NodeSelector[key] {
			return fmt.Sprintf("the pod selects the label %s=%s, which the pool lacks", key, pod.Spec.NodeSelector[key])
		}
	}
	pod = pod.DeepCopy()
	if a := pod.Spec.Affinity; a != nil && a.NodeAffinity != nil && a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		terms := a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms
		for i := range terms {
			terms[i].MatchExpressions = slices.DeleteFunc(terms[i].MatchExpressions,
				func(r corev1.NodeSelectorRequirement) bool { return nodepool.IsSizeLabel(r.Key) })
		}
	}
	if matches, _ := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node); !matches {
		return "the pod's required node affinity does not match the labels of node " + node.Name
	}
	return ""
}

// sizeMismatch compares the resources that have size labels, as the scheduler does.
func sizeMismatch(pod *corev1.Pod, largest corev1.ResourceList) string {
	requests := podresource.PodRequests(pod, podresource.PodResourcesOptions{})
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		need, has := requests[name], largest[name]
		switch {
		case need.Cmp(has) <= 0 || len(nodepool.SizeLabels(corev1.ResourceList{name: need})) == 0:
		case has.IsZero():
			return fmt.Sprintf("the pod needs %s %s, and the pool has none", name, &need)
		default:
			return fmt.Sprintf("the pod needs %s %s, and the pool's largest node has %s", name, &need, &has)
		}
	}
	return ""
}

// taintMismatch ignores the taint of all virtual nodes, which the report covers elsewhere, and the pool's own taint if
// Spillway adds the toleration for it.
func (f podFacts) taintMismatch(node *corev1.Node) string {
	_, migrates := f.migrationPlacement()
	placed := migrates || f.policies.For(f.pod.Labels) != nil
	taint, found := corev1helpers.FindMatchingUntoleratedTaint(klog.Logger{}, node.Spec.Taints, f.pod.Spec.Tolerations,
		func(t *corev1.Taint) bool {
			return t.Effect != corev1.TaintEffectPreferNoSchedule && t.Key != v1alpha1.TaintVirtualNode &&
				(t.Key != v1alpha1.TaintPool || !placed)
		}, false)
	if !found {
		return ""
	}
	return "the pod does not tolerate the taint " + taint.ToString()
}

// poolReason returns why the pod got its pool, or "" if it is in none.
func (f podFacts) poolReason(others []poolFit) string {
	sent := len(burstAttempts(f.pod, f.now)) > 0
	selected := f.pod.Spec.NodeSelector[v1alpha1.LabelPool] != "" // by the user, or by Spillway if it sent the pod
	p := f.policies.For(f.pod.Labels)
	switch group := f.decisionMessage(placement.ReasonWithGroup); {
	case f.poolName() == "":
		return ""
	case group != "":
		return "the pod follows its group: " + group
	case selected && !sent:
		return "the pod's node selector requires it"
	case !selected && !slices.ContainsFunc(others, func(o poolFit) bool { return o.Mismatch == "" }):
		return "no other pool of " + f.peerName() + " suits the pod"
	case sent && p != nil:
		choose := cmp.Or(cmp.Or(p.Spec.Burst, &v1alpha1.Burst{}).Choose, v1alpha1.BurstInOrder)
		return fmt.Sprintf("OffloadPolicy %s chose it among the pools with capacity (choose: %s)", p.Name, choose)
	}
	return "the scheduler chose it among the pools that suit the pod"
}

// diagnoseTakeBack applies if the pod is about to be deleted because it cannot start in its peer.
func diagnoseTakeBack(f podFacts) *verdict {
	why := f.pod.Annotations[v1alpha1.AnnotationTakeBack]
	if why == "" || hasRun(f.pod) {
		return nil
	}
	return &verdict{text: fmt.Sprintf("is about to be replaced, because it cannot start in the peer %s (%s)", f.peerName(), why),
		advice: []string{"Spillway deletes it unless its twin gets a node first, and its controller creates a replacement. " +
			"A Job does not count that as a failure."}}
}

// diagnosePoolGrowth applies if the twin is unschedulable in a pool that has an autoscaler.
func diagnosePoolGrowth(f podFacts) *verdict {
	c := translate.Condition(f.pod.Status.Conditions, conditionOffloaded)
	if c == nil || c.Status != corev1.ConditionFalse || c.Reason != reasonUnschedulable || f.poolName() == "" {
		return nil
	}
	info := nodepool.InfoOf(f.node)
	if info == nil || info.Grows == nil {
		return nil
	}
	const takeBack = "Spillway replaces the pod if it belongs to a ReplicaSet, StatefulSet or Job, has no PVCs, and another place has capacity."
	place, timeout, waited := nodepool.PlaceName(f.node), info.Grows.Timeout(), f.now.Sub(c.LastTransitionTime.Time)
	if !info.CanGrow() {
		return &verdict{text: fmt.Sprintf("has a twin without a node in %s, which is exhausted until %s: no node was added within %s",
			place, formatClock(info.ExhaustedUntil.Time), formatDuration(timeout)),
			advice: []string{takeBack, "If this recurs, ask the provider to check the limits of its autoscaler and its cloud quota."}}
	}
	return &verdict{text: fmt.Sprintf("has been waiting %s for a new node in %s", duration.HumanDuration(waited), place),
		ok:     waited < timeout,
		advice: []string{fmt.Sprintf("The provider's autoscaler has %s to add one. After that, %s", formatDuration(timeout), takeBack)}}
}

func formatClock(t time.Time) string { return t.UTC().Format(time.TimeOnly + " MST") }

func (s PodReport) printPools(text *strings.Builder) {
	switch {
	case len(s.Pools) == 0:
	case s.Where.Node == "":
		fmt.Fprint(text, "\nPools\n")
	default:
		fmt.Fprint(text, "\nOther pools\n")
	}
	for _, p := range s.Pools {
		line := cmp.Or(p.Mismatch, "suits the pod")
		if p.ExhaustedUntil != nil {
			line += "; it is exhausted, and adds no nodes until " + formatClock(*p.ExhaustedUntil)
		}
		writeField(text, p.Peer+"/"+p.Pool, "%s", line)
	}
}
