// Package podcidr says what an ipBlock of a NetworkPolicy means for offloaded pods. On one cluster they would have an
// address in home's pod CIDRs. So a block that covers those CIDRs means them too, and one that leaves out a part does not.
// A block that is unrelated to home's pod CIDRs matches them by the IP that they show at home.
package podcidr

import (
	"net/netip"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Set has the pod CIDRs of one peering, as home sees them. In a flat network they are the node CIDRs.
type Set struct {
	// Home is empty if the CIDRs are unknown, and under Cilium, where no ipBlock matches a pod.
	Home []netip.Prefix
	Peer []netip.Prefix
	// Transit are the CIDRs of the offloaded pods that the peer reaches through home.
	Transit []netip.Prefix
}

// Of returns the pod CIDRs of a Peering.
func Of(p *v1alpha1.Peering) Set {
	var s Set
	if status := p.Status.Tunnel; status != nil && status.Local != nil && status.PodSource != "Cilium" {
		s.Home = homeCIDRs(status.Local.Ranges)
		for _, r := range status.Local.Ranges {
			if cidr, err := netip.ParsePrefix(r.CIDR); err == nil && r.StandsFor != "" {
				s.Transit = append(s.Transit, cidr.Masked())
			}
		}
	}

	if spec := p.Spec.Tunnel; spec != nil && spec.Remote != nil {
		s.Peer = peerCIDRs(spec.Remote.Ranges, spec.Aliases)
	}
	return s
}

func homeCIDRs(ranges []v1alpha1.NetworkRange) []netip.Prefix {
	if pods := cidrsOfKind(ranges, v1alpha1.RangePods); len(pods) > 0 {
		return pods
	}
	return cidrsOfKind(ranges, v1alpha1.RangeNodes)
}

// peerCIDRs includes the node CIDRs that may have pods, because a peer that outgrows its pod CIDRs announces such CIDRs.
func peerCIDRs(ranges []v1alpha1.NetworkRange, aliases []v1alpha1.Alias) []netip.Prefix {
	pods := cidrsOfKind(ranges, v1alpha1.RangePods)
	announced := slices.Concat(pods, address.WithPods(cidrsOfKind(ranges, v1alpha1.RangeNodes), pods))

	seen := slices.Clone(announced)
	for _, a := range aliases {
		cidr, _ := netip.ParsePrefix(a.Range) // an invalid CIDR matches none
		i := slices.Index(announced, cidr.Masked())
		if as, err := netip.ParsePrefix(a.As); err == nil && i >= 0 {
			seen[i] = as.Masked()
		}
	}
	return seen
}

// cidrsOfKind omits transit CIDRs and single external endpoints, which are announced as node CIDRs too.
func cidrsOfKind(ranges []v1alpha1.NetworkRange, kind v1alpha1.RangeKind) (cidrs []netip.Prefix) {
	for _, r := range ranges {
		if cidr, err := netip.ParsePrefix(r.CIDR); err == nil && r.Kind == kind && r.StandsFor == "" && !cidr.IsSingleIP() {
			cidrs = append(cidrs, cidr.Masked())
		}
	}
	return cidrs
}

// Equal reports whether two Sets have the same CIDRs.
func (s Set) Equal(other Set) bool {
	return slices.Equal(s.Home, other.Home) && slices.Equal(s.Peer, other.Peer) && slices.Equal(s.Transit, other.Transit)
}

// CoversHome reports whether the blocks of a rule together match every pod at home.
func (s Set) CoversHome(blocks []networkingv1.IPBlock) bool {
	missing := slices.Clone(s.Home)
	for _, b := range blocks {
		missing = slices.DeleteFunc(missing, parse(b).covers)
	}
	return len(s.Home) > 0 && len(missing) == 0
}

// OverlapsHome reports whether a block matches a subnet of home's pod CIDRs.
func (s Set) OverlapsHome(b networkingv1.IPBlock) bool {
	return slices.ContainsFunc(s.Home, parse(b).overlaps)
}

// SpansPeer reports whether a block decides on the peer's pods as it is written, as 0.0.0.0/0 does.
func (s Set) SpansPeer(b networkingv1.IPBlock) bool {
	parsed := parse(b)
	spans := parsed.cidr.Bits() == 0 || slices.ContainsFunc(s.Peer, parsed.cidr.Overlaps)
	return spans && s.OverlapsHome(b) && !s.leavesOutPods(parsed)
}

// MissingExceptions returns the CIDRs of offloaded pods that a block matches although it leaves out pods at home, as
// "0.0.0.0/0 except the pod CIDR" does.
func (s Set) MissingExceptions(b networkingv1.IPBlock) []netip.Prefix {
	parsed := parse(b)
	if !s.leavesOutPods(parsed) {
		return nil
	}

	missing := slices.DeleteFunc(slices.Concat(s.Peer, s.Transit), func(cidr netip.Prefix) bool {
		return cidr.Bits() <= parsed.cidr.Bits() || !parsed.overlaps(cidr)
	})
	slices.SortFunc(missing, netip.Prefix.Compare)
	return slices.Compact(missing)
}

func (s Set) leavesOutPods(b block) bool {
	isLeftOut := func(home netip.Prefix) bool { return home.Addr().Is4() == b.cidr.Addr().Is4() && !b.covers(home) }
	return slices.ContainsFunc(s.Home, b.cidr.Overlaps) && slices.ContainsFunc(s.Home, isLeftOut)
}

// block is a parsed ipBlock. The zero value matches nothing.
type block struct {
	cidr   netip.Prefix
	except []netip.Prefix
}

// parse drops single addresses. Each means one host or pod, and no other pod would have that address on one cluster.
func parse(from networkingv1.IPBlock) block {
	cidr, err := netip.ParsePrefix(from.CIDR)
	if err != nil || cidr.IsSingleIP() {
		return block{}
	}

	b := block{cidr: cidr}
	for _, text := range from.Except {
		except, err := netip.ParsePrefix(text)
		if err != nil {
			return block{}
		}
		if !except.IsSingleIP() {
			b.except = append(b.except, except)
		}
	}
	return b
}

func (b block) covers(cidr netip.Prefix) bool {
	return isSubnet(cidr, b.cidr) && !slices.ContainsFunc(b.except, cidr.Overlaps)
}

func (b block) overlaps(cidr netip.Prefix) bool {
	return b.cidr.Overlaps(cidr) && !slices.ContainsFunc(b.except, func(except netip.Prefix) bool { return isSubnet(cidr, except) })
}

func isSubnet(inner, outer netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}
