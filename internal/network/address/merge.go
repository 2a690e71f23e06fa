package address

import (
	"net/netip"
	"slices"
)

// Merge returns the smallest sorted list of CIDRs that covers the same addresses. It drops nested CIDRs and joins
// adjacent halves. Invalid CIDRs are skipped.
func Merge(cidrs []netip.Prefix) []netip.Prefix {
	var out []netip.Prefix
	sorted := make([]netip.Prefix, 0, len(cidrs))
	for _, r := range cidrs {
		if r.IsValid() {
			sorted = append(sorted, r.Masked())
		}
	}

	slices.SortFunc(sorted, netip.Prefix.Compare)
	for _, r := range sorted {
		if len(out) > 0 && out[len(out)-1].Overlaps(r) {
			continue // in sort order, the previous CIDR contains this one
		}

		out = append(out, r)
		for len(out) > 1 {
			joined, ok := join(out[len(out)-2], out[len(out)-1])
			if !ok {
				break
			}
			out = append(out[:len(out)-2], joined)
		}
	}

	return out
}

// MergeAliases returns an equivalent, shorter and sorted list of aliases. It drops nested aliases, and joins two halves
// of a CIDR if they map to the corresponding halves of another. Overlapping aliases must be consistent.
func MergeAliases(aliases []Alias) []Alias {
	var out []Alias
	for _, a := range slices.SortedFunc(slices.Values(aliases), func(a, b Alias) int { return a.Range.Compare(b.Range) }) {
		if len(out) > 0 && out[len(out)-1].Range.Overlaps(a.Range) {
			continue // in sort order, the previous alias contains this one
		}

		for len(out) > 0 {
			prev := out[len(out)-1]
			whole, rangesJoin := join(prev.Range, a.Range)
			as, aliasesJoin := join(prev.As, a.As)
			if !rangesJoin || !aliasesJoin || as.Addr() != prev.As.Addr() {
				break
			}
			out = out[:len(out)-1]
			a = Alias{Range: whole, As: as}
		}
		out = append(out, a)
	}

	return out
}

// join returns the CIDR whose two halves are a and b, if there is one.
func join(a, b netip.Prefix) (netip.Prefix, bool) {
	if a.Bits() != b.Bits() || a.Bits() == 0 || a == b {
		return netip.Prefix{}, false
	}
	whole := Widen(a, a.Bits()-1)
	return whole, whole == Widen(b, b.Bits()-1)
}

// Widen returns the CIDR with the given prefix length that contains r, or r if it is already at least that large.
func Widen(r netip.Prefix, bits int) netip.Prefix {
	if bits >= r.Bits() {
		return r.Masked()
	}
	return netip.PrefixFrom(r.Addr(), bits).Masked()
}

// Cover returns the smallest CIDR that contains all of cidrs, which must be of one family and not empty.
func Cover(cidrs []netip.Prefix) netip.Prefix {
	whole := cidrs[0].Masked()
	for _, r := range cidrs[1:] {
		for !(whole.Bits() <= r.Bits() && whole.Contains(r.Addr())) {
			whole = Widen(whole, whole.Bits()-1)
		}
	}
	return whole
}

// Overlapping reports whether any CIDR in a overlaps any CIDR in b.
func Overlapping(a, b []netip.Prefix) bool {
	return slices.ContainsFunc(a, func(p netip.Prefix) bool { return slices.ContainsFunc(b, p.Overlaps) })
}

// Condense returns at most limit CIDRs that contain all of cidrs. It widens each to the prefix length bits4 or bits6,
// and then further until the result fits. The result has at least one CIDR per family, regardless of limit.
func Condense(cidrs []netip.Prefix, bits4, bits6, limit int) []netip.Prefix {
	for ; ; bits4, bits6 = bits4-1, bits6-2 {
		wide := make([]netip.Prefix, 0, len(cidrs))
		for _, r := range cidrs {
			bits := bits4
			if r.Addr().Is6() {
				bits = bits6
			}
			wide = append(wide, Widen(r, max(bits, 0)))
		}

		if out := Merge(wide); len(out) <= limit || (bits4 <= 0 && bits6 <= 0) {
			return out
		}
	}
}
