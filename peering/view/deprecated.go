package view

import (
	"context"
	"net/netip"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// Deprecated: Use v1alpha1.LabelGateway.
	LabelGateway = v1alpha1.LabelGateway
	// Deprecated: Use v1alpha1.TunnelSecret.
	SecretName = v1alpha1.TunnelSecret
)

type (
	// Deprecated: Use AllowedPort.
	Door = AllowedPort
	// Deprecated: Use AllowedCIDR.
	Opened = AllowedCIDR
)

// Deprecated: Use SlotServiceName.
func EntranceName(slot int) string { return SlotServiceName(slot) }

// Deprecated: Use EnsureSlotEndpoint.
func (v *View) Enter(ctx context.Context, slot int, addr netip.Addr, port uint16) (bool, error) {
	return v.EnsureSlotEndpoint(ctx, slot, addr, port)
}

// Deprecated: Use PublishRoutes.
func (v *View) TellRoutes(ctx context.Context, cidrs []netip.Prefix) error {
	return v.PublishRoutes(ctx, cidrs)
}
