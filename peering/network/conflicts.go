package network

import (
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A gateway routes packets from all peers with one routing table, keyed by the peer's alias for the destination. An
// address must therefore have the same meaning in every peer's aliases. On a conflict this cluster's real CIDRs win,
// and then the older Peering.

// Conflict lists the aliases of a peer for this cluster's CIDRs that gateways cannot route. The zero value has none.
type Conflict struct {
	// Aliases overlap a CIDR of this cluster, or an older peer's alias for another one.
	Aliases []address.Alias
	// Taken are the CIDRs that the peer must avoid when it chooses new aliases.
	Taken []netip.Prefix
}

// Conflicts returns the aliases that the peer of p must give up.
func Conflicts(p *v1alpha1.Peering, all []*v1alpha1.Peering) Conflict {
	var prior, newer []address.Alias
	own := routedCIDRs(p)
	for _, cidr := range own {
		prior = append(prior, address.Alias{Range: cidr, As: cidr})
	}

	for _, other := range all {
		switch {
		case other.Name == p.Name:
		case other.OlderThan(p):
			prior = append(prior, aliasesFor(other, own)...)
		default:
			newer = append(newer, aliasesFor(other, own)...)
		}
	}

	var out Conflict
	var kept []netip.Prefix
	for _, a := range aliasesFor(p, own) {
		if a.Range != a.As && slices.ContainsFunc(prior, func(b address.Alias) bool { return a != b && a.As.Overlaps(b.As) }) {
			out.Aliases = append(out.Aliases, a)
		} else {
			kept = append(kept, a.As)
		}
	}

	if len(out.Aliases) == 0 {
		return out
	}

	for _, b := range slices.Concat(prior, newer) {
		if !slices.ContainsFunc(kept, b.As.Overlaps) { // the peer moves every alias that overlaps a taken CIDR
			out.Taken = append(out.Taken, b.As)
		}
	}
	return out
}

// RoutableAliases returns LocalAliases without those that Conflicts reports.
func RoutableAliases(p *v1alpha1.Peering, all []*v1alpha1.Peering) []address.Alias {
	conflict := Conflicts(p, all)
	return slices.DeleteFunc(LocalAliases(&p.Spec), func(a address.Alias) bool { return slices.Contains(conflict.Aliases, a) })
}

// routedCIDRs returns the pod and node CIDRs that this cluster announces to the peer of p. The gateway translates the
// other announced addresses per peer, before routing.
func routedCIDRs(p *v1alpha1.Peering) []netip.Prefix {
	if p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return nil
	}
	var cidrs []string
	for _, r := range p.Status.Tunnel.Local.Ranges {
		if r.Kind != v1alpha1.RangeAPI && r.StandsFor == "" {
			cidrs = append(cidrs, r.CIDR)
		}
	}
	return Prefixes(cidrs)
}

func aliasesFor(p *v1alpha1.Peering, cidrs []netip.Prefix) []address.Alias {
	return slices.DeleteFunc(LocalAliases(&p.Spec), func(a address.Alias) bool { return !slices.Contains(cidrs, a.Range) })
}
