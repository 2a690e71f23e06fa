//go:build linux

package agent

import (
	"context"
	"net/netip"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/metrics"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
)

const (
	// routesEvery is how often the kernel is asked for its routes, routesAtFirst while the other nodes are not known yet or somebody
	// wrote at the same time.
	routesEvery   = 30 * time.Second
	routesAtFirst = time.Second
	// routesAgain is when what was told is looked at again although nothing is new here.
	routesAgain = time.Hour
	// routesMost is how many ranges a node tells of at most.
	routesMost = 64
)

var leftOut = metrics.NewGauge(metrics.Spec{
	Name: "spillway_left_out_ranges", Help: "Ranges of a peer to which nothing is sent, since addresses of this cluster's own machines are in them.",
	In: metrics.Node, Labels: byPeer,
})

// TellRoutes tells the controller to which ranges this node has routes of its own, until ctx ends.
func (a *Agent) TellRoutes(ctx context.Context) {
	var told []netip.Prefix
	var at time.Time
	timer := time.NewTimer(routesAtFirst)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		a.countLeftOut()
		wait := routesAtFirst
		if ranges, ok := a.ownRoutes(); ok {
			wait = routesEvery
			if !slices.Equal(ranges, told) || time.Since(at) >= routesAgain {
				err := a.view.TellRoutes(ctx, ranges)
				if err == nil {
					told, at = ranges, time.Now()
				}
				if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) {
					wait, err = routesAtFirst, nil
				}
				a.note("telling routes", err)
			}
		}
		timer.Reset(wait)
	}
}

// ownRoutes reads the routes of this node; false while its cluster is not known yet.
func (a *Agent) ownRoutes() ([]netip.Prefix, bool) {
	a.mu.Lock()
	nodes, pods := a.snapshot.Nodes, a.snapshot.Pods
	a.mu.Unlock()
	if nodes == nil {
		return nil, false
	}
	routes, err := tunnel.ForeignRoutes()
	a.note("reading routes", err)
	return foreign(routes, nodes, pods), err == nil
}

// foreign picks the routes that lead out of the cluster, as few ranges: those to its own nodes and its pods count for nothing, and
// one that is wider than any cluster's range is a default route by another name. Pure.
func foreign(routes []netip.Prefix, nodes []view.Node, pods []netip.Prefix) []netip.Prefix {
	const bits4, bits6 = 24, 64
	own, out := slices.Clone(pods), []netip.Prefix(nil)
	for _, n := range nodes {
		own = append(own, n.PodCIDRs...)
		for _, a := range n.Addrs {
			bits := bits4
			if a.Is6() {
				bits = bits6
			}
			own = append(own, address.Widen(netip.PrefixFrom(a, a.BitLen()), bits))
		}
	}
	own = address.Merge(own)
	for _, r := range routes {
		within := func(o netip.Prefix) bool { return o.Bits() <= r.Bits() && o.Contains(r.Addr()) }
		if address.Check([]netip.Prefix{r}) == nil && !slices.ContainsFunc(own, within) {
			out = append(out, r)
		}
	}
	return address.Condense(out, bits4, bits6, routesMost)
}

func (a *Agent) countLeftOut() {
	ranges := map[string]int{}
	for _, l := range a.engine.LeftOut() {
		ranges[l.Peer]++
	}
	if len(ranges) == 0 {
		leftOut.Reset()
	}
	for peer, n := range ranges {
		leftOut.WithLabelValues(peer).Set(float64(n))
	}
}
