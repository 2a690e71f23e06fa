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

// ensurePool has the membership of this cluster's agents running with the present key and tells it who there is.
func (a *Agent) ensurePool(ctx context.Context, s view.Snapshot) {
	self, able := selfAddr(a.cfg, s), gateways(s, a.cfg.Node)
	isGateway := slices.Contains(able, a.cfg.Node)
	a.note("keys of the gateway", a.keyless(s))
	// After a reboot the node may have another address than the one that was kept, or the port may be somebody's for a moment.
	same := a.pool != nil && bytes.Equal(a.poolKey, s.Gossip) && a.poolGateway == isGateway && a.poolAddr == self && !a.poolFailed.Load()
	if len(s.Peers) == 0 || len(s.Gossip) == 0 || !self.IsValid() || a.pool != nil && !same {
		a.endPool()
	}
	if a.pool == nil && len(s.Peers) > 0 && len(s.Gossip) > 0 && self.IsValid() {
		a.startPool(ctx, s, self, isGateway)
	}
	if same {
		a.note("membership", nil)
	}
	if a.pool != nil {
		a.pool.SetCluster(able, nodeAddrs(s, self), s.Slots)
	}
}

// keysWithin is how long a new gateway may be without keys before it says so.
const keysWithin = 10 * time.Second

var errNoKeys = errors.New("this node has the label of a gateway, but the API server does not let its agent read the keys: it holds no slot. " +
	"Does the agent run in its DaemonSet, or may its kubeconfig read the Secret " + v1alpha1.SystemNamespace + "/" + v1alpha1.GatewaySecret + "?")

// keyless is an error when this node has been a gateway without keys for a while.
func (a *Agent) keyless(s view.Snapshot) error {
	missing := len(s.Peers) > 0 && len(gateways(s, "")) > len(gateways(s, a.cfg.Node))
	switch now := time.Now(); {
	case !missing:
		a.bare = time.Time{}
	case a.bare.IsZero():
		a.bare = now
	case now.Sub(a.bare) > keysWithin:
		return errNoKeys
	}
	return nil
}

func (a *Agent) startPool(ctx context.Context, s view.Snapshot, self netip.Addr, isGateway bool) {
	pool := gateway.New(gateway.Config{
		Node: a.cfg.Node, Addr: self, Port: a.cfg.GossipPort, Key: s.Gossip, Gateway: isGateway,
		Fence: fence{a.view}, Changed: a.Wake, Log: a.cfg.Log.Named("gateway"),
	})
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	a.poolFailed.Store(false)
	wg.Go(func() {
		if err := pool.Run(ctx); err != nil && ctx.Err() == nil {
			a.note("membership", err)
			a.poolFailed.Store(true)
		}
	})
	a.mu.Lock()
	a.pool = pool
	a.mu.Unlock()
	a.poolKey, a.poolGateway, a.poolAddr = s.Gossip, isGateway, self
	a.stopPool = func() { cancel(); wg.Wait() }
}

func (a *Agent) endPool() {
	if a.pool == nil {
		return
	}
	a.stopPool()
	a.mu.Lock()
	a.pool, a.stopPool = nil, nil
	a.mu.Unlock()
}

// observe tells the pool what the Leases say, so that a gateway that no longer hears the others learns that it was
// replaced.
func (a *Agent) observe(ctx context.Context, slots int) {
	a.mu.Lock()
	pool := a.pool
	a.mu.Unlock()
	for slot := range slots {
		ctx, cancel := context.WithTimeout(ctx, publishTimeout)
		node, epoch, err := a.view.Holder(ctx, slot)
		cancel()
		if err == nil && pool != nil && node != "" {
			pool.Observe(slot, gateway.Holder{Node: node, Epoch: epoch})
		}
	}
}

// fence keeps the Leases of slots. An API server that does not answer soon is away: the outage of a slot is what it
// costs to wait.
type fence struct{ view *view.View }

const fenceTimeout = 300 * time.Millisecond

func (f fence) Take(ctx context.Context, slot int, node string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	epoch, err := f.view.TakeLease(ctx, slot, node)
	var status apierrors.APIStatus
	if err != nil && !errors.As(err, &status) {
		return 0, fmt.Errorf("%w: %w", gateway.ErrUnreachable, err) // no answer of an API server at all
	}
	return epoch, err
}
