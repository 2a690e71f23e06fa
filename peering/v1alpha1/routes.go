package v1alpha1

import (
	"encoding/json"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// NodeRoutes is the set of CIDRs that this cluster's nodes have routes to, excluding default routes and Spillway's own.
// No peer may use or be aliased to one of them. Nodes with the same route share an entry.
type NodeRoutes map[string]NodeRoute

// NodeRoute records a node that has a route, and when it last reported it.
type NodeRoute struct {
	Node string      `json:"node"`
	Seen metav1.Time `json:"seen"`
}

// ParseNodeRoutes parses AnnotationRoutes. It returns nil for an invalid value, which the agents then overwrite.
func ParseNodeRoutes(annotations map[string]string) NodeRoutes {
	var out NodeRoutes
	if json.Unmarshal([]byte(annotations[AnnotationRoutes]), &out) != nil {
		return nil
	}
	return out
}

// CIDRs returns the valid CIDRs, sorted.
func (r NodeRoutes) CIDRs() []netip.Prefix {
	var out []netip.Prefix
	for text := range r {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p.Masked())
		}
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}

// OlderThan reports whether the Peering was created before other, with the name as tie-breaker. The older one wins
// conflicts.
func (in *Peering) OlderThan(other *Peering) bool {
	if in.CreationTimestamp.Equal(&other.CreationTimestamp) {
		return in.Name < other.Name
	}
	return in.CreationTimestamp.Before(&other.CreationTimestamp)
}

// IsNonRoutable reports whether a cannot be the address of a remote host: it is unspecified, loopback, link-local or
// multicast.
func IsNonRoutable(a netip.Addr) bool {
	a = a.Unmap()
	return a.IsUnspecified() || a.IsLoopback() || a.IsLinkLocalUnicast() || a.IsMulticast()
}
