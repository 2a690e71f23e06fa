package reflector

import (
	"net/netip"
	"time"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Deprecated: Use v1alpha1.LabelPeerPrefix.
	LabelPeerPrefix = v1alpha1.LabelPeerPrefix
	// Deprecated: Use v1alpha1.LabelGuard.
	LabelGuard = v1alpha1.LabelGuard
)

// Deprecated: Use ExternalEndpoints.
func (h *Home) Outside() (addresses []netip.Addr, known bool) { return h.ExternalEndpoints() }

// Deprecated: Use RejectedTemplates.
func (h *Home) Unwelcome(node string) ([]Template, time.Time) { return h.RejectedTemplates(node) }

// Deprecated: Use DeletePeerMetrics.
func PeerGone(peer string) { DeletePeerMetrics(peer) }
