package address

import (
	"net/netip"
	"slices"
)

// Supernet returns the CIDR around r that has the usual size of a cluster CIDR or a VPC: a /16, or a /56 with IPv6.
func Supernet(r netip.Prefix) netip.Prefix {
	if r.Addr().Is6() {
		return Widen(r, 56)
	}
	return Widen(r, 16)
}

// WithPods returns those of a cluster's node CIDRs that may also have pods: all if it has no pod CIDRs, and otherwise
// those in the supernet of one.
func WithPods(nodeCIDRs, podCIDRs []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(nodeCIDRs), func(r netip.Prefix) bool {
		return len(podCIDRs) > 0 && !slices.ContainsFunc(podCIDRs, Supernet(r).Overlaps)
	})
}

// Contains reports whether all of inner is in outer.
func Contains(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

// Widest widens r for as long as it is a valid cluster CIDR, overlaps no obstacle, and has a prefix of at least minBits.
func Widest(r netip.Prefix, minBits int, obstacles []netip.Prefix) netip.Prefix {
	for r.Bits() > minBits {
		wider := Widen(r, r.Bits()-1)
		if slices.ContainsFunc(obstacles, wider.Overlaps) || invalidReason(wider) != "" {
			break
		}
		r = wider
	}
	return r
}

// Intersect returns the parts of cidrs that are in r.
func Intersect(cidrs []netip.Prefix, r netip.Prefix) (out []netip.Prefix) {
	for _, cidr := range cidrs {
		switch {
		case Contains(r, cidr):
			out = append(out, cidr)
		case Contains(cidr, r):
			out = append(out, r)
		}
	}
	return out
}

// Subtract returns the parts of cidrs that are outside all of holes, in the order of cidrs.
func Subtract(cidrs, holes []netip.Prefix) (out []netip.Prefix) {
	for _, cidr := range cidrs {
		hole := firstOverlap(holes, cidr)
		switch {
		case hole == nil:
			out = append(out, cidr)
		case !Contains(*hole, cidr):
			bits := cidr.Bits() + 1
			halves := []netip.Prefix{netip.PrefixFrom(cidr.Addr(), bits), netip.PrefixFrom(blockAddr(cidr, bits, 1), bits)}
			out = append(out, Subtract(halves, holes)...)
		}
	}
	return out
}

// Within returns the part of the alias that translates addresses in r, or false if there is none.
func (a Alias) Within(r netip.Prefix) (Alias, bool) {
	if Contains(r, a.Range) {
		return a, true
	}
	first, ok := Map(r.Addr(), a.Range, a.As)
	return Alias{Range: r, As: netip.PrefixFrom(first, r.Bits())}, ok
}

// Move is a change of the alias under which the addresses in Range are seen.
type Move struct{ Range, From, To netip.Prefix }

// Moves returns the addresses that both lists translate, but differently.
func Moves(before, after []Alias) (moves []Move) {
	for _, old := range before {
		for _, current := range after {
			from, shared := old.Within(current.Range)
			to, _ := current.Within(old.Range)
			if shared && from != to {
				moves = append(moves, Move{Range: from.Range, From: from.As, To: to.As})
			}
		}
	}
	return moves
}
