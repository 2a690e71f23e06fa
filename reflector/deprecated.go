package reflector

import "github.com/spillway-dev/spillway/peering/v1alpha1"

const (
	// Deprecated: Use v1alpha1.LabelPeerPrefix.
	LabelPeerPrefix = v1alpha1.LabelPeerPrefix
	// Deprecated: Use v1alpha1.LabelGuard.
	LabelGuard = v1alpha1.LabelGuard
)
