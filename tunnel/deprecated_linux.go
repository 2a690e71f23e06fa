//go:build linux

package tunnel

import (
	"net/netip"
	"time"
)

type (
	// Deprecated: Use AllowedPort.
	Door = AllowedPort
	// Deprecated: Use AllowedCIDR.
	Opened = AllowedCIDR
	// Deprecated: Use PacketAllowedCIDR.
	PacketOpened = PacketAllowedCIDR
)

// Deprecated: Use LastReconcile.
func (e *Engine) Settled() (at time.Time, err error) { return e.LastReconcile() }

// Deprecated: Use DeletePendingConnections.
func ForgetAttempts(cidrs []netip.Prefix) error { return DeletePendingConnections(cidrs) }
