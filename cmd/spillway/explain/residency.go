package explain

import (
	"cmp"
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// gatherResidency adds the data residency rules to the policies, as far as the user may read them.
func (f *podFacts) gatherResidency(ctx context.Context, c *cluster.Cluster) (err error) {
	namespace := cmp.Or(f.namespace, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: f.pod.Namespace}})
	f.policies, err = peerings.Restrict(ctx, c, f.policies, namespace, f.borrowing)
	return err
}

// keptByObject names the Secret or ConfigMap that keeps the pod at home; empty if none does. What the webhook wrote on the pod also answers
// a user who may not list Secrets.
func (f podFacts) keptByObject() string {
	if why := f.policies.KeptAtHome(&f.pod.Spec); why != "" {
		return why
	}
	if _, kept := f.pod.Labels[v1alpha1.LabelKeptAtHome]; kept && f.peerName() == "" && f.keptByVolume() == "" {
		return "when it was created, it needed an object that may not leave; its annotation says: " + f.pod.Annotations[v1alpha1.AnnotationPlacement]
	}
	return ""
}

func (f podFacts) howToRelease() string {
	return fmt.Sprintf("To let it leave, remove the reference from its template or the label from the object, then create the pod again. To list such objects: %s",
		f.kubectl("get secrets,configmaps", "-l "+v1alpha1.LabelOffload+" --show-labels"))
}

func (f podFacts) howToAllow() string {
	return fmt.Sprintf("To allow the peer, a cluster administrator changes the annotation %s of namespace %s, or the labels of the Peering: %s",
		residency.Annotation, f.pod.Namespace, f.ref().Kubectl("get peerings --show-labels"))
}

// exclusions returns the messages of the namespace's rule for the peers that the pod could use without it, and whether it may use any other.
func (f podFacts) exclusions() (messages []string, others bool) {
	if f.namespace == nil {
		return nil, true
	}
	unrestricted := f.policies.Restrict(f.namespace, nil, nil)
	for i := range f.virtual {
		at := policy.VirtualNode{Peer: f.virtual[i].Labels[v1alpha1.LabelPeer], Labels: f.virtual[i].Labels}
		why := f.policies.Excluded(at.Peer)
		switch {
		case unrestricted.Evaluate(f.namespace, f.pod, at).Refusal != "":
		case why == "":
			others = true
		case len(messages) == 0 || messages[len(messages)-1] != why: // an invalid selector has one message for all peers
			messages = append(messages, why)
		}
	}
	return messages, others
}

// excludedEverywhere names the namespace's rule if it leaves the pod no peer.
func (f podFacts) excludedEverywhere() string {
	if messages, others := f.exclusions(); len(messages) > 0 && !others {
		return messages[0]
	}
	return ""
}

// exclusionAdvice says which peers the namespace's rule closes to a pending pod, and what to do.
func (f podFacts) exclusionAdvice() []string {
	const maxNamed = 3
	messages, _ := f.exclusions()
	var next []string
	for _, m := range messages[:min(len(messages), maxNamed)] {
		next = append(next, "A data residency rule applies: "+console.Sentence(m))
	}
	if avoided := f.pod.Annotations[v1alpha1.AnnotationExcludedPeers]; len(next) == 0 && avoided != "" {
		next = append(next, fmt.Sprintf("When it was created, the annotation %s of its namespace excluded these peers: %s.", residency.Annotation, avoided))
	}
	if rule := peerings.UncheckedRule(f.namespace); rule != "" && !f.peeringsRead {
		next = append(next, console.Sentence(rule))
	}
	if len(next) == 0 {
		return nil
	}
	return append(next, f.howToAllow())
}

// brokenRule names the data residency rule that forbids the pod in its peer, and says how to change it; empty if none does.
func (f podFacts) brokenRule() (why, change string) {
	if why := f.policies.Excluded(f.peerName()); why != "" {
		return why, f.howToAllow()
	}
	return f.keptByObject(), f.howToRelease()
}

// judgeForbidden: a data residency rule keeps the pod from starting in its peer.
func judgeForbidden(f podFacts) *ruling {
	why, change := f.brokenRule()
	if why == "" || hasRun(f.pod) || f.twin.pod != nil || f.pod.DeletionTimestamp != nil {
		return nil
	}
	return &ruling{text: fmt.Sprintf("is bound to the virtual node %s but may not go there: %s", f.pod.Spec.NodeName, why),
		next: []string{"To have its controller create one where it may run: " + f.kubectl("delete pod", f.pod.Name), change}}
}

// judgeViolation: the pod was in its peer before a data residency rule forbade that.
func judgeViolation(f podFacts) *ruling {
	why, change := f.brokenRule()
	if why == "" {
		return nil
	}
	if f.namespace != nil && f.peering != nil && residency.Check(f.namespace, f.peering).Verdict == residency.Invalid {
		return &ruling{text: fmt.Sprintf("stays in the peer %s, but %s", f.peerName(), why),
			next: []string{"A cluster administrator corrects the annotation: " + f.ref().Kubectl("edit namespace", f.pod.Namespace)}}
	}
	return &ruling{text: fmt.Sprintf("is in the peer %s in violation of a data residency rule: %s", f.peerName(), why), next: []string{
		"It keeps what it has there until it terminates. To move it: " + f.kubectl("delete pod", f.pod.Name) + "; spillway migrate moves a whole workload.",
		change,
	}}
}
