//go:build linux

package agent

import (
	"context"
	"net/netip"
	"time"

	"github.com/spillway-dev/spillway/peering/view"
)

// slotServiceSyncInterval is how often a gateway checks whether a slot has a new Service or has been taken over.
const slotServiceSyncInterval = 10 * time.Second

// syncSlotServices keeps the Services of the held slots pointing to this node until ctx is done. It also syncs as soon
// as the holders change.
func (a *Agent) syncSlotServices(ctx context.Context) {
	ticker := time.NewTicker(slotServiceSyncInterval)
	defer ticker.Stop()

	for {
		a.mu.Lock()
		held := localState{self: a.cfg.Node, holders: a.holders}.heldSlots()
		self := selfAddr(a.cfg, a.snapshot)
		slots := a.snapshot.Slots
		a.mu.Unlock()

		if len(held) > 0 {
			held = a.observeLeases(ctx, slots)
		}

		for _, slot := range held {
			if self.IsValid() {
				a.setProblem("gateway Service", a.ensureSlotEndpoint(ctx, slot, self))
			}
		}

		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-a.holdersChanged:
		}
	}
}

func (a *Agent) ensureSlotEndpoint(ctx context.Context, slot int, self netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	_, err := a.view.EnsureSlotEndpoint(ctx, slot, self, a.cfg.Port+uint16(slot))
	return err
}

// selfAddr returns the address at which other nodes reach this one: the configured address, or else the Node's first
// internal IP.
func selfAddr(cfg Config, s view.Snapshot) netip.Addr {
	if cfg.Address.IsValid() {
		return cfg.Address
	}
	for _, n := range s.Nodes {
		if n.Name == cfg.Node && len(n.Addrs) > 0 {
			return n.Addrs[0]
		}
	}
	return netip.Addr{}
}
