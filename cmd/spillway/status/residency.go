package status

import (
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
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
