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

	"github.com/spillway-dev/spillway/internal/rules/autoscaler"
	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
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
		pool := poolFit{Peer: node.Labels[v1alpha1.LabelPeer], Pool: node.Labels[v1alpha1.LabelPool]}
		if bound := f.pod.Spec.NodeName; pool.Pool == "" || bound == node.Name || (bound != "" && pool.Peer != f.peerName()) {
			continue
		}

		pool.Mismatch = f.poolMismatch(node)
		if info := nodepool.InfoOf(node); info != nil && info.ExhaustedUntil != nil {
			pool.ExhaustedUntil = &info.ExhaustedUntil.Time
		}
		fits = append(fits, pool)
	}

	return fits
}

// poolMismatch returns the first reason why the pod cannot go to the pool of a virtual node, or "".
func (f podFacts) poolMismatch(node *corev1.Node) string {
	if nodepool.InfoOf(node) == nil {
		return "the pool is not offered or no longer borrowed"
	}

	switch o := f.policies.Check(f.namespace, f.pod, node); {
	case o.Cause == fit.Unknown:
		return "" // the pod is placed by a controller that can read it
	case o.Cause == fit.Selector && o.Subject != "":
		return fmt.Sprintf("the pod selects the label %s, which the pool lacks", o.Subject)
	case o.Cause == fit.Selector:
		return "the pod's required node affinity does not match the labels of node " + node.Name
	case o.Cause == fit.Taint:
		return "the pod does not tolerate the taint " + o.Subject
	default:
		return o.Describe("node " + node.Name)
	}
}

// capacityAdvice gives the commands that let peers add capacity for a pod that none has accepted.
func (f podFacts) capacityAdvice() (advice []string) {
	if f.decisionMessage(placement.ReasonNoPeerHasRoom) == "" {
		return nil
	}

	grows := map[string]bool{} // for the peers that lack only capacity
	for i := range f.virtualNodes {
		node := &f.virtualNodes[i]
		info := nodepool.InfoOf(node)
		growing := info != nil && info.Grows != nil
		if cause := f.policies.Check(f.namespace, f.pod, node).Cause; cause == fit.None || (cause == fit.Size && !growing) {
			grows[node.Labels[v1alpha1.LabelPeer]] = grows[node.Labels[v1alpha1.LabelPeer]] || growing
		}
	}

	for _, peer := range slices.Sorted(maps.Keys(grows)) {
		text := "%s offers only the free capacity of its nodes. To let its autoscaler add nodes: %s"
		if grows[peer] {
			text = "%s is at its limit. To raise that: %s"
		}
		advice = append(advice, fmt.Sprintf(text, peer, f.ref().Spillway("peer --name", peer, "--remote-context CONTEXT --up-to cpu=N")))
	}
	return advice
}

// refusals says which peers would refuse the pod, and whether those are all.
func (f podFacts) refusals() (messages []string, all bool) {
	all = len(f.virtualNodes) > 0
	for i := range f.virtualNodes {
		node := &f.virtualNodes[i]
		o := fit.CheckRestrictions(f.pod, fit.RestrictionsOf(node))
		message := o.Describe("the peer " + node.Labels[v1alpha1.LabelPeer])
		all = all && message != ""
		if message != "" && !slices.Contains(messages, message) {
			messages = append(messages, message)
		}
	}

	return messages, all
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
	if why == "" || (f.pod.Status.Phase != corev1.PodPending && hasRun(f.pod)) {
		return nil
	}
	return &verdict{text: fmt.Sprintf("is about to be replaced, because it cannot start in the peer %s (%s)", f.peerName(), why),
		advice: []string{"Spillway deletes it unless its twin gets a node first, and its controller creates a replacement. " +
			"A Job does not count that as a failure."}}
}

const takeBack = "Spillway replaces the pod if it belongs to a ReplicaSet, StatefulSet or Job, has no PVCs, and another place has capacity."

// diagnosePoolGrowth applies if the twin is unschedulable in a pool that has an autoscaler.
func diagnosePoolGrowth(f podFacts) *verdict {
	c := podstatus.Condition(f.pod, conditionOffloaded)
	if c == nil || c.Status != corev1.ConditionFalse || c.Reason != reasonUnschedulable || f.poolName() == "" {
		return nil
	}

	info := nodepool.InfoOf(f.node)
	if info == nil || info.Grows == nil {
		return nil
	}

	place := nodepool.PlaceName(f.node)
	timeout := info.Grows.Timeout()
	waited := f.now.Sub(c.LastTransitionTime.Time)
	scaleUp := autoscaler.ParseScaleUp(c.Message)
	if scaleUp == autoscaler.ScaleUpRefused {
		return &verdict{text: "has a twin without a node in " + place + ", whose autoscaler cannot add one",
			advice: []string{takeBack, "The autoscaler's Event says why. To share further pools of the provider: " +
				f.ref().Spillway("peer --name", f.peerName(), "--remote-context CONTEXT --up-to cpu=N")}}
	}
	if !info.CanGrow() && scaleUp == "" {
		return &verdict{text: fmt.Sprintf("has a twin without a node in %s, which is exhausted until %s: no node was added within %s%s",
			place, formatClock(info.ExhaustedUntil.Time), formatDuration(timeout), strings.TrimSuffix(" for pod "+info.ExhaustedBy, " for pod ")),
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
			line += "; it is exhausted, and so the last choice until " + formatClock(*p.ExhaustedUntil)
		}
		writeField(text, p.Peer+"/"+p.Pool, "%s", line)
	}
}
