package status

import (
	"fmt"
	"io"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// violation is a namespace that has objects in a peer although a data residency rule forbids it.
type violation struct {
	v1alpha1.Violation
	Action string `json:"action"`
}

func violationsOf(ref cluster.KubeconfigRef, p *v1alpha1.Peering) []violation {
	var out []violation
	for _, v := range p.Status.Violations {
		out = append(out, violation{v, "For the objects and how to remove them: " + ref.Spillway("audit", p.Name, "-n", v.Namespace)})
	}
	return out
}

func (r peeringRow) printViolations(w io.Writer, ref cluster.KubeconfigRef) {
	for _, v := range r.Violations {
		pods := ""
		if v.Pods > 0 {
			pods = " with " + console.Plural(int(v.Pods), "running pod")
		}
		fmt.Fprintf(w, "\n%s: namespace %s violates a data residency rule%s: %s\n  → %s\n", r.Name, v.Namespace, pods,
			console.Sentence(v.Message),
			console.Sentence(v.Action))
	}
	if len(r.Violations) >= v1alpha1.MaxViolations {
		fmt.Fprintf(w, "\n%s: only the first %d namespaces with violations are shown.\n  → For all: %s.\n", r.Name,
			v1alpha1.MaxViolations, ref.Spillway("audit", r.Name))
	}
}

// servicesNotes reports a Peering that kept openServices: All through an upgrade. It is silent with a single provider,
// where All and Allowed hardly differ.
func servicesNotes(ref cluster.KubeconfigRef, p *v1alpha1.Peering, all []v1alpha1.Peering) []note {
	providers := 0
	for i := range all {
		if all[i].Spec.Borrow != nil {
			providers++
		}
	}
	if providers < 2 || p.Spec.Borrow == nil || p.Spec.Borrow.OpenServices != "" || p.Status.OpenServices != v1alpha1.OpenServicesAll {
		return nil
	}
	return []note{{
		Message: "pods in this peer may still use the Services of namespaces that may run pods only in other peers",
		Action: "To forbid it, as for new Peerings: " +
			patchHint(ref, p, "borrow.openServices", string(v1alpha1.OpenServicesAllowed), string(v1alpha1.OpenServicesAll)),
	}}
}
