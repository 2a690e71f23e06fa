package network

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/netip"
	"slices"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// A consumer may have pods in two providers. By default they reach each other through the consumer, because the
// providers need not be peered. If they are, they can use a shortcut. The consumer tags each transit CIDR with a
// digest, by which a provider recognizes a CIDR of its own peer. It then sends packets for that CIDR directly to that
// peer, under the alias that it already uses. There the alias identifies the tenant, and gives access to that tenant's
// pods and to the Services exported to the tenant's cluster.

// CIDRDigest identifies a CIDR of a cluster to those who know both the cluster ID and the CIDR.
func CIDRDigest(clusterID string, r netip.Prefix) string {
	sum := sha256.Sum256([]byte("spillway range\n" + clusterID + "\n" + r.String()))
	return hex.EncodeToString(sum[:digestLength/2])
}

const digestLength = 32

// podCIDRsByDigest returns the peer's CIDRs that may contain pods, keyed by digest. It returns none for a peer that has
// only claimed its cluster ID, and could thus pose as another provider.
func podCIDRsByDigest(p *v1alpha1.Peering) map[string]netip.Prefix {
	if isUnverified(p) {
		return nil
	}
	out := map[string]netip.Prefix{}
	for _, r := range p.Spec.Tunnel.Remote.Ranges {
		if cidr, err := netip.ParsePrefix(r.CIDR); err == nil && r.Kind != v1alpha1.RangeAPI && r.StandsFor == "" {
			out[CIDRDigest(p.Spec.ClusterID, cidr)] = cidr
		}
	}
	return out
}

// transitTenants returns the Peerings of tenants that announce transit CIDRs. Two providers recognize their common tenant
// by its cluster ID, so a tenant that has only claimed its ID is left out.
func transitTenants(all []*v1alpha1.Peering) []*v1alpha1.Peering {
	return slices.DeleteFunc(slices.Clone(all), func(p *v1alpha1.Peering) bool {
		lacksAccess := p.Spec.Share == nil || p.Spec.Share.Revoked || isUnverified(p)
		lacksNetwork := !HasTunnel(&p.Spec) || p.Spec.Tunnel.Remote == nil
		return lacksAccess || lacksNetwork ||
			!slices.ContainsFunc(p.Spec.Tunnel.Remote.Ranges, func(r v1alpha1.NetworkRange) bool { return r.StandsFor != "" })
	})
}

func isUnverified(p *v1alpha1.Peering) bool {
	_, unverified := p.Annotations[v1alpha1.AnnotationClusterIDUnverified]
	return unverified
}

// Shortcut is a direct route between two providers to a CIDR in which their common tenant has pods.
type Shortcut struct {
	Tenant *v1alpha1.Peering
	Alias  address.Alias // As is the alias that the tenant's calling pods use
}

func (s Shortcut) toAPI() v1alpha1.Shortcut {
	return v1alpha1.Shortcut{Range: s.Alias.Range.String(), As: s.Alias.As.String(),
		Tenant: CIDRDigest(s.Tenant.Spec.ClusterID, s.Alias.Range)}
}

// DesiredShortcuts returns the shortcuts to the peer that local pods could use, sorted by alias.
func DesiredShortcuts(to *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	from := transitTenants(all)
	if len(from) == 0 || !HasTunnel(&to.Spec) || to.Spec.Tunnel.Remote == nil {
		return nil
	}

	var out []Shortcut
	digests := podCIDRsByDigest(to)
	for _, tenant := range from {
		aliases := PeerAliases(&tenant.Spec)
		for _, r := range tenant.Spec.Tunnel.Remote.Ranges {
			cidr, known := digests[r.StandsFor]
			i := slices.IndexFunc(aliases, func(a address.Alias) bool { return a.Range.String() == r.CIDR })
			if known && i >= 0 && tenant.Name != to.Name && cidr.Bits() == aliases[i].As.Bits() {
				out = append(out, Shortcut{tenant, address.Alias{Range: cidr, As: aliases[i].As}})
			}
		}
	}

	slices.SortFunc(out, func(a, b Shortcut) int { return a.Alias.As.Compare(b.Alias.As) })
	return out[:min(len(out), address.MaxCIDRs)]
}

// ActiveShortcuts returns the desired shortcuts that the peer has accepted, or nil while the tunnel is down.
func ActiveShortcuts(to *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	if !HasTunnel(&to.Spec) || to.Spec.Tunnel.Remote == nil || len(to.Spec.Tunnel.Remote.OpenShortcuts) == 0 ||
		IsTunnelDown(to.Status.Conditions) {
		return nil
	}
	return slices.DeleteFunc(DesiredShortcuts(to, all), func(s Shortcut) bool {
		return !slices.Contains(to.Spec.Tunnel.Remote.OpenShortcuts, s.Alias.As.String())
	})
}

// RequestedShortcuts returns the shortcuts that the peer requests, limited to tenants that confirm having pods in that
// peer.
func RequestedShortcuts(by *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	if !HasTunnel(&by.Spec) || by.Spec.Tunnel.Remote == nil || len(by.Spec.Tunnel.Remote.Shortcuts) == 0 {
		return nil
	}

	digests := podCIDRsByDigest(by)
	isInPeer := func(r v1alpha1.NetworkRange) bool { return digests[r.StandsFor].IsValid() }
	var out []Shortcut
	for _, s := range by.Spec.Tunnel.Remote.Shortcuts {
		alias, err := parseAlias(v1alpha1.Alias{Range: s.Range, As: s.As})
		if err != nil || len(validAliases([]address.Alias{alias})) == 0 {
			continue
		}

		for _, tenant := range transitTenants(all) {
			if tenant.Name != by.Name && CIDRDigest(tenant.Spec.ClusterID, alias.Range) == s.Tenant &&
				slices.ContainsFunc(tenant.Spec.Tunnel.Remote.Ranges, isInPeer) {
				out = append(out, Shortcut{tenant, alias})
			}
		}
	}

	return out
}

// AcceptedShortcuts returns the shortcuts that this cluster has accepted from the peer.
func AcceptedShortcuts(to *v1alpha1.Peering, all []*v1alpha1.Peering) []Shortcut {
	if len(acceptedAliases(to)) == 0 {
		return nil
	}
	return slices.DeleteFunc(RequestedShortcuts(to, all),
		func(s Shortcut) bool { return !slices.Contains(acceptedAliases(to), s.Alias.As.String()) })
}

// AcceptShortcuts selects the requested shortcuts that lead to local CIDRs and whose aliases have no other meaning
// here. conflict reports that an alias is in use for a peer, so the requester should choose another. If both clusters
// chose the same alias for a transit CIDR, the one with the greater ID moves.
func (o Occupied) AcceptShortcuts(to *v1alpha1.Peering, all []*v1alpha1.Peering, own LocalCIDRs) (open []string, conflict bool) {
	requested := RequestedShortcuts(to, all)
	if len(requested) == 0 {
		return nil, false
	}

	used := slices.Clone(o.Used)
	for _, a := range PeerAliases(&to.Spec) {
		used = append(used, a.As)
	}

	var moving []netip.Prefix
	if YieldsTo(to.Status.ClusterID, to.Spec.ClusterID) {
		moving = transitAliases(all)
	}

	var localAliases []address.Alias // other clusters' aliases for local CIDRs
	for _, p := range all {
		localAliases = append(localAliases, LocalAliases(&p.Spec)...)
		for _, s := range AcceptedShortcuts(p, all) {
			localAliases = append(localAliases, s.Alias)
		}
	}

	for _, s := range requested {
		a := s.Alias
		as := []netip.Prefix{s.Alias.As}
		collides := func(b address.Alias) bool { return a != b && a.As.Overlaps(b.As) }
		switch {
		case !slices.Contains(own.Pods, a.Range) && !slices.Contains(own.Nodes, a.Range), slices.Contains(open, a.As.String()):
		case address.Overlapping(as, moving):
		case address.Overlapping(as, used):
			conflict = true
		case !address.Overlapping(as, o.Own) && !slices.ContainsFunc(localAliases, collides):
			open = append(open, a.As.String())
			localAliases = append(localAliases, a)
		}
	}

	slices.Sort(open)
	return open, conflict
}

// YieldsTo reports whether cluster id must move if it has chosen the same alias as peer.
func YieldsTo(id, peer string) bool { return id > peer }

// transitAliases returns this cluster's aliases for transit CIDRs, which shortcuts may use.
func transitAliases(all []*v1alpha1.Peering) []netip.Prefix {
	var out []netip.Prefix
	for _, tenant := range transitTenants(all) {
		for _, a := range PeerAliases(&tenant.Spec) {
			if slices.ContainsFunc(tenant.Spec.Tunnel.Remote.Ranges,
				func(r v1alpha1.NetworkRange) bool { return r.StandsFor != "" && r.CIDR == a.Range.String() }) {
				out = append(out, a.As)
			}
		}
	}
	return out
}

// shortcutExclusions returns, for each transit CIDR of a tenant, the CIDRs that its alias must avoid for the owning
// peer to accept a shortcut.
func shortcutExclusions(tenant *v1alpha1.Peering, all []*v1alpha1.Peering) map[string][]netip.Prefix {
	out := map[string][]netip.Prefix{}
	if len(transitTenants([]*v1alpha1.Peering{tenant})) == 0 {
		return out
	}

	for _, p := range all {
		if p.Name == tenant.Name || !HasTunnel(&p.Spec) || p.Spec.Tunnel.Remote == nil {
			continue
		}

		used := Prefixes(p.Spec.Tunnel.Remote.TakenRanges)
		if YieldsTo(p.Status.ClusterID, p.Spec.ClusterID) {
			for _, s := range RequestedShortcuts(p, all) {
				used = append(used, s.Alias.As)
			}
		}
		if len(used) == 0 {
			continue
		}

		digests := podCIDRsByDigest(p)
		for _, r := range tenant.Spec.Tunnel.Remote.Ranges {
			if digests[r.StandsFor].IsValid() {
				out[r.CIDR] = append(out[r.CIDR], used...)
			}
		}
	}

	return out
}

// ReachedDirectly returns the sorted aliases of a tenant's active shortcuts, which work even while the tenant's own
// cluster is unreachable.
func ReachedDirectly(tenant *v1alpha1.Peering, all []*v1alpha1.Peering) []netip.Prefix {
	var out []netip.Prefix
	for _, p := range all {
		for _, s := range ActiveShortcuts(p, all) {
			if s.Tenant.Name == tenant.Name {
				out = append(out, s.Alias.As)
			}
		}
	}
	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}

// ShortcutSourceCIDRs returns the sorted CIDRs from which a tenant's pods in other peers reach its local pods through
// shortcuts.
func ShortcutSourceCIDRs(tenant *v1alpha1.Peering, all []*v1alpha1.Peering) []string {
	var out []string
	for _, p := range all {
		if !slices.ContainsFunc(AcceptedShortcuts(p, all), func(s Shortcut) bool { return s.Tenant.Name == tenant.Name }) {
			continue
		}
		pods := slices.Collect(maps.Values(podCIDRsByDigest(p)))
		for _, a := range PeerAliases(&p.Spec) {
			if slices.Contains(pods, a.Range) {
				out = append(out, a.As.String())
			}
		}
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// AffectsShortcuts reports whether a change to a Peering may affect the shortcuts of other peers. Either argument may
// be nil.
func AffectsShortcuts(before, after *v1alpha1.Peering) bool {
	if before != nil && after != nil && before.Generation == after.Generation && isUnverified(before) == isUnverified(after) {
		tunnelChanged := IsTunnelDown(before.Status.Conditions) != IsTunnelDown(after.Status.Conditions)
		hasOpenShortcuts := HasTunnel(&after.Spec) &&
			after.Spec.Tunnel.Remote != nil && len(after.Spec.Tunnel.Remote.OpenShortcuts) > 0
		return !slices.Equal(acceptedAliases(before), acceptedAliases(after)) || (tunnelChanged && hasOpenShortcuts)
	}

	return slices.ContainsFunc([]*v1alpha1.Peering{before, after}, func(p *v1alpha1.Peering) bool {
		if p == nil || p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil {
			return false
		}
		r := p.Spec.Tunnel.Remote
		return len(r.Shortcuts)+len(r.OpenShortcuts) > 0 || len(transitTenants([]*v1alpha1.Peering{p})) > 0
	})
}

func acceptedAliases(p *v1alpha1.Peering) []string {
	if p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return nil
	}
	return p.Status.Tunnel.Local.OpenShortcuts
}

// ShortcutsToAPI converts shortcuts to their API form, with one entry per alias.
func ShortcutsToAPI(list []Shortcut) []v1alpha1.Shortcut {
	var out []v1alpha1.Shortcut
	for _, s := range list {
		if !slices.ContainsFunc(out, func(n v1alpha1.Shortcut) bool { return n.As == s.Alias.As.String() }) {
			out = append(out, s.toAPI())
		}
	}
	return out
}
