//go:build linux

package agent

import (
	"context"
	"net/netip"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
)

const (
	// routePollInterval is how often the kernel's routes are read. routeRetryInterval applies until the nodes are
	// known, and after a write conflict.
	routePollInterval  = 30 * time.Second
	routeRetryInterval = time.Second
	// routeResyncInterval is how often unchanged routes are published again.
	routeResyncInterval = time.Hour
	// maxRoutes limits the number of CIDRs that one node publishes.
	maxRoutes = 64
)

var excludedCIDRs = metrics.NewGauge(metrics.Spec{
	Name: "spillway_left_out_ranges",
	Help: "Number of a peer's CIDRs that are not routed, because they contain addresses of this cluster's own hosts.",
	In:   metrics.Node, Labels: peerLabels,
})

// PublishRoutes reports the CIDRs to which this node has routes to the controller, until ctx is done.
func (a *Agent) PublishRoutes(ctx context.Context) {
	var published []netip.Prefix
	var publishedAt time.Time
	timer := time.NewTimer(routeRetryInterval)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}

		a.updateExcludedCIDRs()
		delay := routeRetryInterval
		if cidrs, ok := a.readExternalRoutes(); ok {
			delay = routePollInterval
			if !slices.Equal(cidrs, published) || time.Since(publishedAt) >= routeResyncInterval {
				err := a.view.PublishRoutes(ctx, cidrs)
				if err == nil {
					published = cidrs
					publishedAt = time.Now()
				}
				if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) {
					delay = routeRetryInterval
					err = nil
				}
				a.setProblem("publishing routes", err)
			}
		}
		timer.Reset(delay)
	}
}

// readExternalRoutes returns this node's routes to networks outside the cluster. It returns false on error, and until
// the nodes are known.
func (a *Agent) readExternalRoutes() ([]netip.Prefix, bool) {
	a.mu.Lock()
	nodes := a.snapshot.Nodes
	pods := a.snapshot.Pods
	a.mu.Unlock()
	if nodes == nil {
		return nil, false
	}
	routes, err := tunnel.ForeignRoutes()
	a.setProblem("reading routes", err)
	return externalRoutes(routes, nodes, pods), err == nil
}

// externalRoutes condenses the routes that lead out of the cluster into few CIDRs. It skips routes to the cluster's own
// nodes and pods, and routes so wide that they are part of a default route.
func externalRoutes(routes []netip.Prefix, nodes []view.Node, pods []netip.Prefix) []netip.Prefix {
	const (
		bits4 = 24
		bits6 = 64
	)
	internal := slices.Clone(pods)
	out := []netip.Prefix(nil)

	for _, n := range nodes {
		internal = append(internal, n.PodCIDRs...)
		for _, a := range n.Addrs {
			bits := bits4
			if a.Is6() {
				bits = bits6
			}
			internal = append(internal, address.Widen(netip.PrefixFrom(a, a.BitLen()), bits))
		}
	}

	internal = address.Merge(internal)
	for _, r := range routes {
		within := func(o netip.Prefix) bool { return o.Bits() <= r.Bits() && o.Contains(r.Addr()) }
		if address.Check([]netip.Prefix{r}) == nil && !slices.ContainsFunc(internal, within) {
			out = append(out, r)
		}
	}
	return address.Condense(out, bits4, bits6, maxRoutes)
}

func (a *Agent) updateExcludedCIDRs() {
	counts := map[string]int{}
	for _, l := range a.engine.LeftOut() {
		counts[l.Peer]++
	}
	if len(counts) == 0 {
		excludedCIDRs.Reset()
	}
	for peer, n := range counts {
		excludedCIDRs.WithLabelValues(peer).Set(float64(n))
	}
}
