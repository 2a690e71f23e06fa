package view

import "github.com/spillway-dev/spillway/peering/v1alpha1"

const (
	// Deprecated: Use v1alpha1.LabelGateway.
	LabelGateway = v1alpha1.LabelGateway
	// Deprecated: Use v1alpha1.TunnelSecret.
	SecretName = v1alpha1.TunnelSecret
)
