package provider

import (
	"net/netip"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Deprecated: Use v1alpha1.LabelPeer.
	LabelPeer = v1alpha1.LabelPeer
	// Deprecated: Use v1alpha1.TaintVirtualNode.
	Taint = v1alpha1.TaintVirtualNode
	// Deprecated: Use v1alpha1.AnnotationPeerVersion.
	AnnotationPeerVersion = v1alpha1.AnnotationPeerVersion
	// Deprecated: Use v1alpha1.AnnotationPodSecurity.
	AnnotationPodSecurity = v1alpha1.AnnotationPodSecurity
)

// Deprecated: Use ExternalIPs.
func (n *Nodes) Outside() ([]netip.Addr, bool) { return n.ExternalIPs() }
