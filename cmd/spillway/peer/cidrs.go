package peer

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// routedCIDR is a CIDR that one cluster routes to its peer.
type routedCIDR struct {
	In    string `json:"in"`    // the cluster that routes it: consumer or provider
	Kind  string `json:"kind"`  // Pods, Nodes or API
	Range string `json:"range"` // the CIDR in the peer
	As    string `json:"as"`    // its alias in this cluster
	own   bool   // the CIDR is the peer's alias for this cluster's own pods
}

// routedCIDRs returns the CIDRs that p's cluster routes to its peer.
func routedCIDRs(role string, p *v1alpha1.Peering) []routedCIDR {
	remote := peerings.RemoteNetwork(p)
	if remote == nil {
		return nil
	}

	var out []routedCIDR
	for _, r := range remote.Ranges {
		for _, a := range p.Spec.Tunnel.Aliases {
			if a.Range == r.CIDR {
				own := slices.ContainsFunc(remote.Aliases, func(seen v1alpha1.Alias) bool { return seen.As == r.CIDR })
				out = append(out, routedCIDR{In: role, Kind: string(r.Kind), Range: a.Range, As: a.As, own: own})
			}
		}
	}

	return out
}

// printRoutedCIDRs prints the CIDRs that each cluster routes to the other.
func (p *peerRun) printRoutedCIDRs() {
	consumer := p.consumer.Context
	provider := contextOf(p.provider, p.name)
	for _, end := range []struct {
		from, to string
		peering  *v1alpha1.Peering
	}{{consumer, provider, p.consumerPeering}, {provider, consumer, p.providerPeering}} {
		var cidrs []string
		for _, t := range routedCIDRs("", end.peering) {
			cidrs = append(cidrs, t.String())
		}
		if len(cidrs) > 0 {
			p.steps.Note("%s reaches these CIDRs of %s: %s", end.from, end.to, strings.Join(cidrs, ", "))
		}
	}
}

// String returns a description like "10.101.0.0/16 as itself (pods)".
func (t routedCIDR) String() string {
	as := t.As
	kind := strings.ToLower(t.Kind)
	if t.As == t.Range {
		as = "itself"
	}

	switch {
	case t.Kind == string(v1alpha1.RangeAPI):
		kind = "API server"
	case t.own:
		kind = "its own pods, behind Services of the other"
	}
	return fmt.Sprintf("%s as %s (%s)", t.Range, as, kind)
}

// routeList holds the routes of a cluster's nodes.
type routeList struct {
	known bool
	cidrs []netip.Prefix
}

// routesTimeout bounds the wait for agents that have just started. If they report no routes, the peer's pod CIDRs get
// aliases.
const routesTimeout = 15 * time.Second

// markNetworkPending annotates want if its cluster has yet to learn the peer's network.
func markNetworkPending(want, existing *v1alpha1.Peering) {
	if peerings.ModeOf(want) == v1alpha1.TunnelModeTunnel && peerings.RemoteNetwork(existing) == nil {
		metav1.SetMetaDataAnnotation(&want.ObjectMeta, v1alpha1.AnnotationNetworkPending, "true")
	}
}

// clearNetworkPending removes the annotation from both Peerings. It has had no effect since spec.tunnel.remote was
// written.
func (p *peerRun) clearNetworkPending(ctx context.Context) error {
	patch := mergePatch(nil, "metadata", "annotations", v1alpha1.AnnotationNetworkPending)
	for _, e := range p.ends() {
		if !metav1.HasAnnotation((*e.peering).ObjectMeta, v1alpha1.AnnotationNetworkPending) {
			continue
		}
		if err := p.patchPeering(ctx, e.cluster, e.peering, v1alpha1.FieldManagerNetwork, patch); err != nil {
			return err
		}
	}
	return nil
}

// acceptedCIDRs returns spec.tunnel.acceptedRanges of existing, which may be nil, followed by those of added that are
// new.
func acceptedCIDRs(existing *v1alpha1.Peering, added []string) []string {
	var cidrs []string
	if existing != nil && existing.Spec.Tunnel != nil {
		cidrs = slices.Clone(existing.Spec.Tunnel.AcceptedRanges)
	}
	for _, cidr := range added {
		if !slices.Contains(cidrs, cidr) {
			cidrs = append(cidrs, cidr)
		}
	}
	return cidrs
}

// releaseNetwork lets the controller of the command's only cluster record the peer's network: it writes --accept-cidrs,
// and removes the annotation that an interrupted peer leaves. The CIDRs get their own field manager, so that a later
// apply does not remove them.
func (p *peerRun) releaseNetwork(ctx context.Context) error {
	e := p.ends()[0]
	if cidrs := acceptedCIDRs(*e.peering, p.options.acceptCIDRs); len(cidrs) > len(acceptedCIDRs(*e.peering, nil)) {
		patch := mergePatch(cidrs, "spec", "tunnel", "acceptedRanges")
		if err := p.patchPeering(ctx, e.cluster, e.peering, v1alpha1.FieldManagerNetwork, patch); err != nil {
			return err
		}
	}
	return p.clearNetworkPending(ctx)
}

// waitForRoutes waits for the routes of each cluster that has yet to learn the peer's network: no CIDR is known to be
// free without them.
func (p *peerRun) waitForRoutes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(routesTimeout, p.options.timeout/2))
	defer cancel()

	for _, e := range p.ends() {
		if peerings.RemoteNetwork(*e.peering) != nil {
			continue
		}
		p.steps.Progress("%s: waiting for the agents to report the routes of their nodes", e.cluster.Role)
		// A timeout is no error: the wait for the tunnel reports agents that do not run.
		_ = wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
			return readRoutes(ctx, e.cluster).known, nil
		})
	}
}

// acceptableCIDRs returns the new spec.tunnel.acceptedRanges for the peer's network, or nil if there is no change.
func (e *tunnelEnd) acceptableCIDRs(ctx context.Context, remote *v1alpha1.ClusterNetwork) []string {
	if !e.routes.known { // agents that have just started report with a delay
		e.routes = readRoutes(ctx, e.cluster)
	}
	if !e.routes.known { // no CIDR is known to be free, so the peer's CIDRs get aliases
		return nil
	}
	return acceptFreeCIDRs(*e.peering, remote, e.routes.cidrs)
}

// acceptFreeCIDRs returns p's accepted CIDRs plus the peer's pod CIDRs that overlap neither a local CIDR nor a node
// route. It returns nil if none is added. The controller repeats this check with more information.
func acceptFreeCIDRs(p *v1alpha1.Peering, remote *v1alpha1.ClusterNetwork, routes []netip.Prefix) []string {
	if peerings.LocalNetwork(p) == nil || p.Spec.Tunnel == nil {
		return nil
	}

	inUse := slices.Clone(routes)
	for _, r := range peerings.LocalNetwork(p).Ranges {
		if own, err := netip.ParsePrefix(r.CIDR); err == nil {
			inUse = append(inUse, own)
		}
	}

	out := slices.Clone(p.Spec.Tunnel.AcceptedRanges)
	for _, r := range remote.Ranges {
		podCIDR, err := netip.ParsePrefix(r.CIDR)
		if err == nil && r.Kind == v1alpha1.RangePods && !slices.Contains(out, r.CIDR) && !slices.ContainsFunc(inUse, podCIDR.Overlaps) {
			out = append(out, r.CIDR)
		}
	}

	if len(out) == len(p.Spec.Tunnel.AcceptedRanges) {
		return nil
	}
	return out
}
