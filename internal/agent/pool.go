//go:build linux

package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel/gateway"
)

// ensurePool runs the agents' membership protocol with the current gossip key, and passes it the current nodes.
func (a *Agent) ensurePool(ctx context.Context, s view.Snapshot) {
	self := selfAddr(a.cfg, s)
	eligible := eligibleGateways(s, a.cfg.Node)
	isGateway := slices.Contains(eligible, a.cfg.Node)
	a.setProblem("gateway keys", a.checkKeys(s))

	// Restart the pool if it failed or its settings changed. After a reboot, the node's address may differ from the one
	// in the state file, or the port may briefly be in use.
	sameConfig := a.pool != nil && bytes.Equal(a.poolKey, s.Gossip) && a.poolGateway == isGateway && a.poolAddr == self
	upToDate := sameConfig && !a.poolFailed.Load()
	needsPool := len(s.Peers) > 0 && len(s.Gossip) > 0 && self.IsValid()
	if !needsPool || (a.pool != nil && !upToDate) {
		a.shutDownPool()
	}
	if a.pool == nil && len(s.Peers) > 0 && len(s.Gossip) > 0 && self.IsValid() {
		a.startPool(ctx, s, self, isGateway)
	}
	if upToDate {
		a.setProblem("membership", nil)
	}

	if a.pool != nil {
		a.pool.SetCluster(eligible, nodeAddrs(s, self), s.Slots)
	}
}

// keysGracePeriod is how long a new gateway may be without keys before it reports a problem.
const keysGracePeriod = 10 * time.Second

var errNoKeys = errors.New("this node has the gateway label but holds no slot, because the API server does not let its agent read the keys. " +
	"Run the agent in its DaemonSet, or give its kubeconfig permission to read the Secret " + v1alpha1.SystemNamespace +
	"/" + v1alpha1.GatewaySecret)

// checkKeys returns errNoKeys if this node has been a gateway without keys for longer than keysGracePeriod.
func (a *Agent) checkKeys(s view.Snapshot) error {
	missing := len(s.Peers) > 0 && len(eligibleGateways(s, "")) > len(eligibleGateways(s, a.cfg.Node))
	switch now := time.Now(); {
	case !missing:
		a.keysMissingSince = time.Time{}
	case a.keysMissingSince.IsZero():
		a.keysMissingSince = now
	case now.Sub(a.keysMissingSince) > keysGracePeriod:
		return errNoKeys
	}
	return nil
}

func (a *Agent) startPool(ctx context.Context, s view.Snapshot, self netip.Addr, isGateway bool) {
	pool := gateway.New(gateway.Config{
		Node: a.cfg.Node, Addr: self, Port: a.cfg.GossipPort, Key: s.Gossip, Gateway: isGateway,
		Fence: leaseFence{a.view}, Changed: a.Wake, Log: a.cfg.Log.Named("gateway"),
	})
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	a.poolFailed.Store(false)

	wg.Go(func() {
		if err := pool.Run(ctx); err != nil && ctx.Err() == nil {
			a.setProblem("membership", err)
			a.poolFailed.Store(true)
		}
	})

	a.mu.Lock()
	a.pool = pool
	a.mu.Unlock()

	a.poolKey = s.Gossip
	a.poolGateway = isGateway
	a.poolAddr = self
	a.cancelPool = func() {
		cancel()
		wg.Wait()
	}
}

func (a *Agent) shutDownPool() {
	if a.pool == nil {
		return
	}
	a.cancelPool()
	a.mu.Lock()
	a.pool = nil
	a.cancelPool = nil
	a.mu.Unlock()
}

// observeLeases passes the holders of the slots' Leases to the pool, so that a gateway that is partitioned from the
// others learns that it was replaced, and a holder corrects its Lease. It returns the slots that this node still holds.
func (a *Agent) observeLeases(ctx context.Context, slots int) (held []int) {
	a.mu.Lock()
	pool := a.pool
	a.mu.Unlock()

	if pool == nil {
		return nil
	}

	for slot := range slots {
		ctx, cancel := context.WithTimeout(ctx, publishTimeout)
		node, epoch, err := a.view.Holder(ctx, slot)
		cancel()
		if err == nil && node != "" {
			pool.Observe(slot, gateway.Holder{Node: node, Epoch: epoch})
		}
	}

	for slot, holder := range pool.Holders() {
		if holder.Node == a.cfg.Node {
			held = append(held, slot)
		}
	}
	return held
}

// leaseFence fences gateway slots with Leases. It treats an API server that does not respond in time as unreachable.
type leaseFence struct{ view *view.View }

func (f leaseFence) Take(ctx context.Context, slot int, node string) (uint64, error) {
	epoch, err := f.view.TakeLease(ctx, slot, node)
	var status apierrors.APIStatus
	if err != nil && !errors.As(err, &status) {
		return 0, fmt.Errorf("%w: %w", gateway.ErrUnreachable, err) // no response from the API server
	}
	return epoch, err
}
