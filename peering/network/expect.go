package network

import (
	"slices"

	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A packet enters the tunnel with the peer's alias for its source. A consumer that reaches the provider's API server
// only through the tunnel thus needs those aliases before it can read them. Allocation is deterministic, so it computes
// them itself. The provider allocates as for any other peer, and accepts no alias that the consumer suggests.

// FromInvitation returns the next spec.tunnel.remote of a consumer that has to redeem an invitation through the tunnel,
// or nil to keep known. local is the network of the consumer, whose ID is clusterID. local and known may be nil.
func FromInvitation(clusterID string, local, known, invited *v1alpha1.ClusterNetwork) *v1alpha1.ClusterNetwork {
	switch {
	case known == nil || !equality.Semantic.DeepEqual(known.Gateways, invited.Gateways):
		return invited
	case len(invited.SeenRanges) > 0 && !slices.Equal(known.Aliases, invited.Aliases):
		return invited // the provider has allocated its aliases, so they need not be computed
	case len(known.SeenRanges) == 0 && hasSeen(local, known):
		if expected := expectAliases(clusterID, local, known); len(expected.SeenRanges) > 0 {
			return expected
		}
	}

	return nil
}

// hasSeen reports whether the cluster of n has an alias for each CIDR of other. It is false if either is nil.
func hasSeen(n, other *v1alpha1.ClusterNetwork) bool {
	return n != nil && other != nil &&
		!slices.ContainsFunc(other.Ranges, func(r v1alpha1.NetworkRange) bool { return !slices.Contains(n.SeenRanges, r.CIDR) })
}

// expectAliases returns a copy of remote with the aliases that the peer allocates once it receives local, the network
// of the cluster clusterID. They are wrong if the peer has its own alias pools or accepts a CIDR, or if one of them is
// in use there and not in remote.TakenRanges.
func expectAliases(clusterID string, local, remote *v1alpha1.ClusterNetwork) *v1alpha1.ClusterNetwork {
	atPeer := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{
		ClusterID: clusterID, Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: local},
	}}
	occupied := Occupied{Used: Prefixes(remote.TakenRanges), SeenAs: OwnAliases(atPeer), Taken: Prefixes(local.TakenRanges)}
	for _, r := range remote.Ranges {
		occupied.Own = append(occupied.Own, Prefixes([]string{r.CIDR})...)
	}

	out := remote.DeepCopy()
	out.Aliases = Allocate(atPeer, occupied, nil).Apply
	out.SeenRanges = nil
	for _, a := range out.Aliases {
		out.SeenRanges = append(out.SeenRanges, a.Range)
	}
	return out
}
