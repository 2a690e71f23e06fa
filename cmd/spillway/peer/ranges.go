package peer

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// takenRange is a range of one cluster that leads to it in the other.
type takenRange struct {
	In    string `json:"in"`    // the cluster from where it leads to the other: consumer or provider
	Kind  string `json:"kind"`  // what is there: Pods, Nodes or API
	Range string `json:"range"` // as the other has it
	As    string `json:"as"`    // as this one sees it
	own   bool   // it is how the other sees this cluster's own pods
}

// takenBy lists what leads from the cluster of p to its peer.
func takenBy(role string, p *v1alpha1.Peering) []takenRange {
	remote := peerings.RemoteOf(p)
	if remote == nil {
		return nil
	}
	var out []takenRange
	for _, r := range remote.Ranges {
		for _, a := range p.Spec.Tunnel.Aliases {
			if a.Range == r.CIDR {
				own := slices.ContainsFunc(remote.Aliases, func(seen v1alpha1.Alias) bool { return seen.As == r.CIDR })
				out = append(out, takenRange{In: role, Kind: string(r.Kind), Range: a.Range, As: a.As, own: own})
			}
		}
	}
	return out
}

// noteRanges says which addresses lead to the other cluster from now on.
func (p *peerRun) noteRanges() {
	for _, end := range []struct {
		from, to *cluster.Cluster
		peering  *v1alpha1.Peering
	}{{p.consumer, p.provider, p.atConsumer}, {p.provider, p.consumer, p.atProvider}} {
		var words []string
		for _, t := range takenBy("", end.peering) {
			words = append(words, t.String())
		}
		if len(words) > 0 {
			p.steps.Note("%s reaches these ranges of %s: %s", end.from.Context, end.to.Context, strings.Join(words, ", "))
		}
	}
}

// String is for people: 10.101.0.0/16 as it is (pods).
func (t takenRange) String() string {
	as, what := t.As, strings.ToLower(t.Kind)
	if t.As == t.Range {
		as = "it is"
	}
	switch {
	case t.Kind == string(v1alpha1.RangeAPI):
		what = "API server"
	case t.own:
		what = "its own pods, behind Services of the other"
	}
	return fmt.Sprintf("%s as %s (%s)", t.Range, as, what)
}

// routeList is where the nodes of a cluster have routes of their own.
type routeList struct {
	known  bool
	ranges []netip.Prefix
}

// routesTimeout bounds the wait for agents that have just started. If they report no routes, the peer's pod CIDRs get aliases.
const routesTimeout = 15 * time.Second

// markNetworkPending annotates want if its cluster has yet to learn the peer's network.
func markNetworkPending(want, existing *v1alpha1.Peering) {
	if peerings.ModeOf(want) == v1alpha1.TunnelModeTunnel && peerings.RemoteOf(existing) == nil {
		metav1.SetMetaDataAnnotation(&want.ObjectMeta, v1alpha1.AnnotationNetworkPending, "true")
	}
}

// clearNetworkPending removes the annotation from both Peerings. It has had no effect since spec.tunnel.remote was written.
func (p *peerRun) clearNetworkPending(ctx context.Context) error {
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null}}}`, v1alpha1.AnnotationNetworkPending)
	for _, e := range p.ends() {
		if !metav1.HasAnnotation((*e.peering).ObjectMeta, v1alpha1.AnnotationNetworkPending) {
			continue
		}
		name := (*e.peering).Name
		got, err := e.cluster.Peerings.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManagerNetwork})
		if err != nil {
			return cluster.WrapError(e.cluster, "write Peering "+name, err)
		}
		*e.peering, p.steps.Changed = got, true
	}
	return nil
}

// awaitRoutes waits for the routes of each cluster that has yet to learn the peer's network: no CIDR is known to be free
// without them.
func (p *peerRun) awaitRoutes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(routesTimeout, p.wish.timeout/2))
	defer cancel()
	for _, e := range p.ends() {
		if peerings.RemoteOf(*e.peering) != nil {
			continue
		}
		p.steps.Progress("%s: waiting for the agents to report the routes of their nodes", e.cluster.Role)
		// A timeout is no error: the wait for the tunnel reports agents that do not run.
		_ = wait.PollUntilContextCancel(ctx, cluster.PollInterval, true, func(ctx context.Context) (bool, error) {
			return readRoutes(ctx, e.cluster).known, nil
		})
	}
}

// accept lists the ranges that here's Peering is to accept when its peer has this network; nil: those that it accepts already.
func (e *end) accept(ctx context.Context, theirs *v1alpha1.ClusterNetwork) []string {
	if !e.routes.known { // agents that have just started tell a moment later
		e.routes = readRoutes(ctx, e.cluster)
	}
	if !e.routes.known { // then nothing is known to be free, and the peer is seen under aliases
		return nil
	}
	return accepted(*e.peering, theirs, e.routes.ranges)
}

// accepted are the ranges that p accepts, with those of its peer's pods that are free: no range of p's cluster, and no route of its
// nodes, overlaps them. Nil: nothing is new. The controller looks again, and at more. Pure.
func accepted(p *v1alpha1.Peering, theirs *v1alpha1.ClusterNetwork, routes []netip.Prefix) []string {
	if peerings.LocalOf(p) == nil || p.Spec.Tunnel == nil {
		return nil
	}
	taken := slices.Clone(routes)
	for _, r := range peerings.LocalOf(p).Ranges {
		if own, err := netip.ParsePrefix(r.CIDR); err == nil {
			taken = append(taken, own)
		}
	}
	out := slices.Clone(p.Spec.Tunnel.AcceptedRanges)
	for _, r := range theirs.Ranges {
		pods, err := netip.ParsePrefix(r.CIDR)
		if err == nil && r.Kind == v1alpha1.RangePods && !slices.Contains(out, r.CIDR) && !slices.ContainsFunc(taken, pods.Overlaps) {
			out = append(out, r.CIDR)
		}
	}
	if len(out) == len(p.Spec.Tunnel.AcceptedRanges) {
		return nil
	}
	return out
}
