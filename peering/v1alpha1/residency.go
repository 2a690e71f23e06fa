package v1alpha1

import "cmp"

// OpenServices specifies which namespaces' Services are copied to a peer.
type OpenServices string

// Values of OpenServices.
const (
	OpenServicesAllowed OpenServices = "Allowed"
	OpenServicesAll     OpenServices = "All"
)

// OpenServicesOf returns the effective value of spec.borrow.openServices. A Peering that had a virtual node before
// status.openServices existed keeps All.
func OpenServicesOf(p *Peering) OpenServices {
	if p.Spec.Borrow != nil && p.Spec.Borrow.OpenServices != "" {
		return p.Spec.Borrow.OpenServices
	}
	if len(p.Status.Nodes) > 0 {
		return cmp.Or(p.Status.OpenServices, OpenServicesAll)
	}
	return cmp.Or(p.Status.OpenServices, OpenServicesAllowed)
}

// Violation is a namespace that has objects in a peer although a data residency rule forbids it.
type Violation struct {
	// namespace is the name of the namespace in this cluster.
	// +required
	Namespace string `json:"namespace"`

	// pods is the number of running pods that prevent the cleanup.
	// +optional
	Pods int32 `json:"pods,omitempty"`

	// message describes the violated rule.
	// +required
	Message string `json:"message"`
}
