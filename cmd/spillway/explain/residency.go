package explain

import (
	"fmt"
	"slices"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// keptByObject returns a message that names the Secret or ConfigMap that keeps the pod at home, or "" if none does. If
// the user may not list Secrets, it falls back to the label and annotation that the webhook set.
func (f podFacts) keptByObject() string {
	if why := f.policies.KeptAtHome(&f.pod.Spec); why != "" {
		return why
	}
	if _, kept := f.pod.Labels[v1alpha1.LabelKeptAtHome]; kept && f.peerName() == "" && f.keptByVolume()+f.keptByGap() == "" {
		return "when it was created, it needed an object that may not leave; its annotation says: " +
			f.pod.Annotations[v1alpha1.AnnotationPlacement]
	}
	return ""
}

// keptAdvice says what keeps a pending pod at home. It returns nil if nothing does.
func (f podFacts) keptAdvice() []string {
	if f.keptByVolume() != "" {
		return []string{"It stays at home: " + console.Sentence(f.volumes.String())}
	}
	if why := f.keptByGap(); why != "" {
		return []string{"It stays at home: " + console.Sentence(why)}
	}
	if why := f.keptByObject(); why != "" {
		return []string{"It stays at home: " + console.Sentence(why), f.unpinAdvice()}
	}
	return nil
}

func (f podFacts) unpinAdvice() string {
	return fmt.Sprintf("To allow offloading, remove the reference from its template or the label from the object, then create the pod again. To list such objects: %s",
		f.kubectl("get secrets,configmaps", "-l "+v1alpha1.LabelOffload+" --show-labels"))
}

func (f podFacts) allowPeerAdvice() string {
	return fmt.Sprintf("To allow the peer, a cluster administrator changes the annotation %s of namespace %s, or the labels of the Peering: %s",
		residency.Annotation, f.pod.Namespace, f.ref().Kubectl("get peerings --show-labels"))
}

// exclusions returns the messages of the namespace's data residency rule for the peers that the pod could otherwise
// use, and whether any allowed peer remains.
func (f podFacts) exclusions() (messages []string, anyAllowed bool) {
	if f.namespace == nil {
		return nil, true
	}

	unrestricted := f.policies.Restrict(f.namespace, nil, nil)
	for i := range f.virtualNodes {
		node := policy.VirtualNode{Peer: f.virtualNodes[i].Labels[v1alpha1.LabelPeer], Labels: f.virtualNodes[i].Labels}
		why := f.policies.Excluded(node.Peer)
		switch {
		case unrestricted.Evaluate(f.namespace, f.pod, node).Refusal != "":
		case why == "":
			anyAllowed = true
		case !slices.Contains(messages, why): // the pools of a peer share a message, and with an invalid selector all peers do
			messages = append(messages, why)
		}
	}

	return messages, anyAllowed
}

// allPeersExcludedMessage returns the message of the namespace's rule if it excludes every candidate peer, or else "".
func (f podFacts) allPeersExcludedMessage() string {
	if messages, anyAllowed := f.exclusions(); len(messages) > 0 && !anyAllowed {
		return messages[0]
	}
	return ""
}

// exclusionAdvice lists the peers that the namespace's rule excludes for a pending pod, and how to allow them.
func (f podFacts) exclusionAdvice() []string {
	const maxNamed = 3
	messages, _ := f.exclusions()
	var next []string
	for _, m := range messages[:min(len(messages), maxNamed)] {
		next = append(next, "A data residency rule applies: "+console.Sentence(m))
	}

	refusals, _ := f.refusals()
	hasGap := slices.ContainsFunc(f.warnings, func(w portability.Finding) bool { return w.Reason == portability.ReasonNetworkPolicy })
	if excluded := f.pod.Annotations[v1alpha1.AnnotationExcludedPeers]; len(next)+len(refusals) == 0 && excluded != "" && !hasGap {
		next = append(next, fmt.Sprintf("When it was created, the annotation %s of its namespace excluded these peers: %s.",
			residency.Annotation, excluded))
	}
	if rule := peerings.UncheckedRule(f.namespace); rule != "" && !f.peeringsListed {
		next = append(next, console.Sentence(rule))
	}
	if len(next) == 0 {
		return nil
	}

	return append(next, f.allowPeerAdvice())
}

// violatedRule returns the data residency rule that forbids the pod in its peer, and how to change it. why is empty if
// no rule does.
func (f podFacts) violatedRule() (why, change string) {
	if why := f.policies.Excluded(f.peerName()); why != "" {
		return why, f.allowPeerAdvice()
	}
	return f.keptByObject(), f.unpinAdvice()
}

// diagnoseResidencyBlocked applies if a data residency rule keeps the pod from starting in its peer.
func diagnoseResidencyBlocked(f podFacts) *verdict {
	why, change := f.violatedRule()
	if why == "" || hasRun(f.pod) || f.twin.pod != nil || f.pod.DeletionTimestamp != nil {
		return nil
	}
	return &verdict{text: fmt.Sprintf("is bound to the virtual node %s but may not run there: %s", f.pod.Spec.NodeName, why),
		advice: []string{"To have its controller create a replacement where it is allowed: " + f.kubectl("delete pod", f.pod.Name), change}}
}

// diagnoseResidencyViolation applies if the pod was already in its peer when a data residency rule forbade it.
func diagnoseResidencyViolation(f podFacts) *verdict {
	why, change := f.violatedRule()
	if why == "" {
		return nil
	}
	if f.namespace != nil && f.peering != nil && residency.Check(f.namespace, f.peering).Verdict == residency.Invalid {
		return &verdict{text: fmt.Sprintf("stays in the peer %s, but %s", f.peerName(), why),
			advice: []string{"A cluster administrator corrects the namespace: " + f.ref().Kubectl("edit namespace", f.pod.Namespace)}}
	}

	return &verdict{text: fmt.Sprintf("is in the peer %s in violation of a data residency rule: %s", f.peerName(), why), advice: []string{
		"Its copied objects stay there until it terminates. To move it: " + f.kubectl("delete pod", f.pod.Name) +
			"; spillway migrate moves a whole workload.",
		change,
	}}
}
