package explain

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// verdict is a one-sentence diagnosis of a pod or Service, with suggested actions.
type verdict struct {
	text   string // continues the sentence "Pod namespace/name " or "Service namespace/name "
	ok     bool   // nothing is wrong
	advice []string
}

// diagnosePod returns the verdict of the first rule that applies. Causes are ordered before their symptoms.
func diagnosePod(f podFacts) verdict {
	v := firstVerdict(f)
	if f.peerName() != "" && f.node == nil && f.peering == nil && !f.peeringsListed {
		v.advice = append(v.advice, "You may read neither the node nor the Peering, so it is unknown whether the peer is reachable. "+podview.ViewAction)
	}
	return v
}

func firstVerdict(f podFacts) verdict {
	for _, rule := range []func(podFacts) *verdict{
		diagnoseTerminal, diagnoseVolumes, diagnoseUnscheduled, diagnoseNodeGone, diagnoseLocal,
		diagnoseResidencyBlocked, diagnoseNotAllowed, diagnosePeerLost, diagnoseTerminating, diagnoseControllerDown,
		diagnoseResidencyViolation, diagnoseTakeBack, diagnosePoolGrowth, diagnoseRejected,
		diagnoseDependencies, diagnoseContainers, diagnoseMissingTwin,
	} {
		if v := rule(f); v != nil {
			return *v
		}
	}

	return diagnoseRunning(f)
}

// diagnoseTerminal applies if the pod has succeeded or failed.
func diagnoseTerminal(f podFacts) *verdict {
	where := "on node " + f.pod.Spec.NodeName
	if name := f.peerName(); name != "" {
		where = "in the peer " + name
	}

	switch f.pod.Status.Phase {
	case corev1.PodSucceeded:
		return &verdict{text: "has succeeded " + where, ok: true}
	case corev1.PodFailed:
		text := "has failed " + where
		if c := podstatus.Condition(f.pod, corev1.DisruptionTarget); c != nil && c.Status == corev1.ConditionTrue {
			return &verdict{text: fmt.Sprintf("%s (%s): %s", text, c.Reason, c.Message),
				advice: []string{"Its controller creates a replacement. If it has none, create the pod again yourself."}}
		}
		if f.pod.Status.Reason != "" || f.pod.Status.Message != "" {
			text += fmt.Sprintf(" (%s): %s", console.OrDash(f.pod.Status.Reason), f.pod.Status.Message)
		}
		return &verdict{text: text, advice: []string{f.kubectl("logs", f.pod.Name)}}
	}

	return nil
}

// diagnoseUnscheduled applies if the pod has no node.
func diagnoseUnscheduled(f podFacts) *verdict {
	if f.pod.Spec.NodeName != "" {
		return nil
	}

	if gate := (corev1.PodSchedulingGate{Name: v1alpha1.GatePlacement}); slices.Contains(f.pod.Spec.SchedulingGates, gate) {
		v := &verdict{text: "waits for Spillway to place it", advice: []string{
			"This is quick if a spillwayd controller is running here and the destination has capacity. The pod's Events say what it waits for."}}
		if why := f.decisionMessage(placement.ReasonPVCCannotFollow, placement.ReasonWaitingForPVC, placement.ReasonWaitingForTransfer,
			placement.ReasonWaitingForGroup, placement.ReasonNoPeerHasRoom); why != "" {
			v.advice = []string{console.Sentence(why)}
		}

		v.advice = append(v.advice, f.constraintAdvice()...)
		if f.controllerDown != "" {
			v.text += ", but no spillwayd controller is running here: " + f.controllerDown
			v.advice = []string{f.controllerAdvice()}
		}
		return v
	}

	if n := len(f.pod.Spec.SchedulingGates); n > 0 {
		return &verdict{text: "waits for its scheduling gates: " + gateNames(f.pod),
			advice: []string{"The scheduler ignores the pod until the owners of the gates remove them."}}
	}

	v := &verdict{text: "has no node yet", advice: f.schedulingAdvice()}
	if c := podstatus.Condition(f.pod, corev1.PodScheduled); c != nil && c.Status == corev1.ConditionFalse {
		v.text += ": the scheduler finds none that fits"
		v.advice = append(v.advice,
			"The scheduler's message below says why each node was rejected. To see what the peers offer: "+f.ref().Spillway("status"))
	} else {
		v.text += ": the scheduler has not processed it"
		v.advice = append(v.advice, "Wait a moment; if this persists, check that the pod's scheduler is running: "+schedulerName(f.pod))
	}

	return v
}

func gateNames(pod *corev1.Pod) string {
	var names []string
	for _, gate := range pod.Spec.SchedulingGates {
		names = append(names, gate.Name)
	}
	return strings.Join(names, ", ")
}

func schedulerName(pod *corev1.Pod) string {
	if pod.Spec.SchedulerName == "" {
		return corev1.DefaultSchedulerName
	}
	return pod.Spec.SchedulerName
}

// schedulingAdvice lists what keeps the pod off virtual nodes, and how to change each cause.
func (f podFacts) schedulingAdvice() []string {
	if f.peeringsListed && len(f.providers) == 0 {
		return []string{"This cluster does not borrow from any peer. " + peerings.HowToPeer(f.ref())}
	}
	if why := f.outdatedPlacement(); why != "" {
		return []string{why, f.replaceAdvice()}
	}
	if advice := f.keptAdvice(); advice != nil {
		return advice
	}

	next := append(f.constraintAdvice(), f.exclusionAdvice()...)
	refusals, _ := f.refusals()
	for _, why := range refusals[:min(len(refusals), 3)] {
		next = append(next, "It would be refused: "+console.Sentence(why))
	}

	if f.volumes.Migrated {
		return append(next, f.notReadyAdvice()...) // policies do not apply
	}

	if p := f.policies.For(f.pod.Labels); p != nil {
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady); c != nil && c.Status == metav1.ConditionFalse {
			next = append(next, fmt.Sprintf("OffloadPolicy %s %s Correct it: %s", p.Name, console.Sentence(c.Message),
				f.kubectl("edit", "offloadpolicy "+p.Name)))
		}
	}

	if why := f.keptByPolicy(); why != "" {
		resource := "offloadpolicies"
		if _, moved := f.migrationPlacement(); moved {
			resource = "migrations"
		}
		next = append(next, console.Sentence(why)+" For details: "+f.kubectl("get", resource))
	}

	if allowed, known := f.namespaceAllowsOffload(); known && !allowed {
		next = append(next, "To allow offloading in the namespace: "+f.labelNamespaceCommand())
	}

	if why := f.decisionMessage(placement.ReasonWaitingForGroup, placement.ReasonWithGroup); why != "" {
		next = append(next, "It is placed with its group: "+console.Sentence(why))
	} else if why := f.burstMessage(); why != "" {
		next = append(next, console.Sentence(why)+" Its Events say what it waits for.")
		next = append(next, f.capacityAdvice()...)
	} else if !f.toleratesVirtualNode() {
		next = append(next, fmt.Sprintf("To let this pod be bound to a virtual node, give it (in its Deployment, Job, …) the toleration "+
			"{key: %s, operator: Exists, effect: NoSchedule}", v1alpha1.TaintVirtualNode))
	}

	return append(next, f.notReadyAdvice()...)
}

// notReadyAdvice says which peers accept no pods or have faulty guards, and why.
func (f podFacts) notReadyAdvice() (next []string) {
	for i := range f.providers {
		p := &f.providers[i]
		if !peerings.IsConditionTrue(p, v1alpha1.ConditionNodeReady) {
			problem, advice := peerings.ExplainNotReady(f.flags, p, []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady})
			next = append(next, fmt.Sprintf("The peer %s accepts no pods: %s %s", p.Name, console.Sentence(problem), advice))
		}

		if c := peerings.Condition(p, v1alpha1.ConditionNodeGuarded); c != nil && c.Status == metav1.ConditionFalse {
			next = append(next, fmt.Sprintf("The guards of the peer %s are not up to date: %s %s",
				p.Name, console.Sentence(c.Message), peerings.Advise(f.ref(), p, *c)))
		}
	}
	return next
}

func (f podFacts) labelNamespaceCommand() string {
	return f.ref().Kubectl("label --overwrite namespace", f.pod.Namespace, v1alpha1.LabelOffload+"="+v1alpha1.OffloadEnabled)
}

func (f podFacts) ref() cluster.KubeconfigRef { return f.flags.WithContext(f.context) }

// kubectl returns a kubectl command for the pod's namespace.
func (f podFacts) kubectl(verb, rest string) string {
	return f.ref().Kubectl("-n", f.pod.Namespace, verb, rest)
}

// diagnoseNodeGone applies if the pod is bound to a node that does not exist.
func diagnoseNodeGone(f podFacts) *verdict {
	if !f.nodeGone {
		return nil
	}
	return &verdict{text: fmt.Sprintf("is bound to node %s, which does not exist any more", f.pod.Spec.NodeName),
		advice: []string{"The cluster's pod garbage collector deletes it within a few minutes, and its controller creates a replacement. To delete it now: " +
			f.kubectl("delete pod", f.pod.Name)}}
}

// diagnoseLocal applies if the pod is not known to be on a virtual node.
func diagnoseLocal(f podFacts) *verdict {
	if f.peerName() != "" {
		return nil
	}
	if f.node == nil && slices.ContainsFunc(f.pod.Spec.Tolerations, podview.MayTolerateVirtualNode) {
		return &verdict{text: fmt.Sprintf("is bound to node %s, which you have no permission to read", f.pod.Spec.NodeName),
			advice: []string{"Ask an administrator for permission to get nodes and peerings.spillway.dev."}}
	}

	where := "in this cluster, on the real node " + f.pod.Spec.NodeName
	if podstatus.IsReady(f.pod) {
		v := &verdict{text: "runs " + where + ": " + f.localReason(), ok: true}
		if f.keptByObject() != "" {
			v.advice = []string{f.unpinAdvice()}
		}
		return v
	}

	v := &verdict{text: "is scheduled " + where + ", but is not Ready", advice: []string{f.kubectl("describe pod", f.pod.Name)}}
	if message := waitingMessage(f.pod); message != "" {
		v.text += ": " + message
	}
	return v
}

// localReason returns why the pod is on a real node.
func (f podFacts) localReason() string {
	switch refusals, allRefuse := f.refusals(); {
	case f.peeringsListed && len(f.providers) == 0:
		return "this cluster does not borrow from any peer"
	case f.keptByVolume() != "":
		return f.keptByVolume()
	case f.keptByGap() != "":
		return f.keptByGap()
	case f.keptByObject() != "":
		return f.keptByObject()
	case f.allPeersExcludedMessage() != "":
		return f.allPeersExcludedMessage()
	case f.keptByPolicy() != "":
		return f.keptByPolicy()
	case allRefuse && f.policies.For(f.pod.Labels) != nil:
		return refusals[0]
	case f.decisionMessage(placement.ReasonWithGroup) != "":
		return f.decisionMessage(placement.ReasonWithGroup)
	case f.burstMessage() != "":
		return f.burstMessage()
	case !f.toleratesVirtualNode():
		return "it does not tolerate the taint of virtual nodes"
	}

	return "the scheduler preferred that node"
}
