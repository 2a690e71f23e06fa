package peer

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A consumer can send requests through the tunnel only if it knows the provider's aliases for its CIDRs. Its controller
// computes them from the invitation, see peering/network/expect.go.

// addTakenRanges tells a consumer that has to compute its aliases which ones other peers have.
func (r *inviteRun) addTakenRanges(ctx context.Context, inv *invitation.Invitation) error {
	if !r.viaTunnel() || len(inv.Network.SeenRanges) > 0 {
		return nil
	}
	all, err := peerings.List(ctx, r.provider, "")
	inv.Network = inv.Network.DeepCopy()
	inv.Network.TakenRanges = aliasesInUse(all)
	return err
}

// aliasesInUse returns the aliases of all Peerings, other than identity aliases. If there are too many it keeps the
// largest, which are the most likely to be chosen again.
func aliasesInUse(all []v1alpha1.Peering) []string {
	var used []netip.Prefix
	for _, p := range all {
		for _, a := range cmp.Or(p.Spec.Tunnel, &v1alpha1.Tunnel{}).Aliases {
			if as, err := netip.ParsePrefix(a.As); err == nil && a.Range != a.As {
				used = append(used, as)
			}
		}
	}

	slices.SortFunc(used, func(a, b netip.Prefix) int { return cmp.Or(a.Bits()-b.Bits(), a.Compare(b)) })
	used = slices.Compact(used)
	var out []string
	for _, cidr := range used[:min(len(used), address.MaxCIDRs)] {
		out = append(out, cidr.String())
	}
	return out
}

// compareAliases waits until the controller has allocated aliases for the consumer's CIDRs, and returns an error unless
// the consumer expects them.
func (r *inviteRun) compareAliases(ctx context.Context, answer *invitation.Answer) (string, error) {
	if r.result.Invitation.State == v1alpha1.InvitationRedeemed {
		return "already joined", nil
	}

	err := r.waitForPeering(ctx, r.provider, &r.providerPeering, []string{v1alpha1.ConditionTunnelUp}, func() bool {
		p := r.providerPeering
		return p.Status.ObservedGeneration >= p.Generation && hasSeen(peerings.LocalNetwork(p), peerings.RemoteNetwork(p))
	})
	if err != nil {
		return "", err
	}
	if a, found := unexpectedAlias(peerings.LocalNetwork(r.providerPeering).Aliases, answer); found {
		return "", console.Problemf("The answer is accepted, so a new invitation has the right aliases. Run `"+
			r.provider.Ref().Spillway("invite", r.consumerName, "--api-via tunnel")+"`, and have the consumer join with that one.",
			"the consumer cannot connect yet: it does not know that its CIDR %s is %s in this cluster", a.Range, a.As)
	}

	return "", nil
}

// unexpectedAlias returns an alias for pods or nodes of the consumer that the answer lacks. The consumer's controller
// may connect from either.
func unexpectedAlias(allocated []v1alpha1.Alias, answer *invitation.Answer) (v1alpha1.Alias, bool) {
	for _, a := range allocated {
		isSource := func(r v1alpha1.NetworkRange) bool {
			return r.CIDR == a.Range && r.Kind != v1alpha1.RangeAPI && r.StandsFor == ""
		}
		if slices.ContainsFunc(answer.Network.Ranges, isSource) && !slices.Contains(answer.Aliases, a) {
			return a, true
		}
	}
	return v1alpha1.Alias{}, false
}

// hasSeen reports whether the cluster of n has an alias for each CIDR of other. It is false if either is nil.
func hasSeen(n, other *v1alpha1.ClusterNetwork) bool {
	return n != nil && other != nil &&
		!slices.ContainsFunc(other.Ranges, func(r v1alpha1.NetworkRange) bool { return !slices.Contains(n.SeenRanges, r.CIDR) })
}
