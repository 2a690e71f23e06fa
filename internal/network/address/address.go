// Package address translates addresses between CIDRs of the same size, and allocates aliases for the CIDRs of other
// clusters. It is pure arithmetic, with no clients and no clock.
//
//	aliases, err := address.Allocate(address.Request{Peer: id, Ranges: peerCIDRs, Own: localCIDRs, Used: otherAliases})
//	table, err := address.NewTable(aliases)
//	local, ok := table.Map(remote)
package address

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// Alias maps the CIDR Range to the CIDR As, under which another cluster sees it. Both have the same size and family,
// and host bits are preserved. They are equal if addresses are not translated.
type Alias struct {
	Range netip.Prefix `json:"Real"` // the key in the state that agents persist on their nodes
	As    netip.Prefix
}

// Map translates an address from one CIDR to another, preserving its host bits. It returns false if the address is not
// in from, or if the CIDRs differ in size or family.
func Map(a netip.Addr, from, to netip.Prefix) (netip.Addr, bool) {
	if !from.Contains(a) || from.Bits() != to.Bits() || from.Addr().Is4() != to.Addr().Is4() {
		return netip.Addr{}, false
	}

	bits := to.Bits()
	out := a.AsSlice()
	base := to.Addr().AsSlice()
	for i := range out {
		mask := byte(0xff << (8 - min(8, max(0, bits-8*i))))
		out[i] = base[i]&mask | out[i]&^mask
	}

	mapped, ok := netip.AddrFromSlice(out)
	return mapped, ok
}

// Table translates addresses through a set of aliases, in either direction. The zero Table maps nothing. A Table is
// immutable and safe to share.
type Table struct {
	byRange []Alias // sorted by Range
	byAlias []Alias // sorted by As

	neighbors []netip.Prefix // see WithNeighbors

	identity bool           // every address maps to itself
	excluded []netip.Prefix // CIDRs that an identity table does not map; sorted
}

// Identity returns a Table that maps every address to itself, except those in excluded, which it does not map.
func Identity(excluded []netip.Prefix) *Table {
	return &Table{identity: true, excluded: Merge(excluded)}
}

// NewTable returns a Table of aliases. It returns an error if an alias is invalid, or if two overlap on either side,
// which would make an address ambiguous.
func NewTable(aliases []Alias) (*Table, error) {
	t := &Table{}
	for _, a := range aliases {
		if !isValidAlias(a) {
			return nil, fmt.Errorf("cannot map %s to %s: both must be CIDRs of the same size and IP family", a.Range, a.As)
		}
		t.byRange = append(t.byRange, Alias{a.Range.Masked(), a.As.Masked()})
	}

	slices.SortFunc(t.byRange, func(a, b Alias) int { return a.Range.Compare(b.Range) })
	t.byAlias = slices.Clone(t.byRange)
	slices.SortFunc(t.byAlias, func(a, b Alias) int { return a.As.Compare(b.As) })
	for i := range aliases[min(1, len(aliases)):] {
		a := t.byRange[i]
		b := t.byRange[i+1]
		if a.Range.Overlaps(b.Range) {
			return nil, fmt.Errorf("%s and %s overlap", a.Range, b.Range)
		}

		first := t.byAlias[i]
		second := t.byAlias[i+1]
		if first.As.Overlaps(second.As) {
			return nil, fmt.Errorf("aliases %s and %s of %s and %s overlap", first.As, second.As, first.Range, second.Range)
		}
	}

	return t, nil
}

func isValidAlias(a Alias) bool {
	return a.Range.IsValid() && a.As.IsValid() && a.Range.Bits() == a.As.Bits() && a.Range.Addr().Is4() == a.As.Addr().Is4()
}

// Map translates an address in an alias's Range to its As. It returns false if no alias covers the address.
func (t *Table) Map(a netip.Addr) (netip.Addr, bool) {
	if t.identity {
		return t.mapIdentity(a)
	}
	return mapSorted(t.byRange, a, func(e Alias) (from, to netip.Prefix) { return e.Range, e.As })
}

// MapBack is the inverse of Map.
func (t *Table) MapBack(a netip.Addr) (netip.Addr, bool) {
	if t.identity {
		return t.mapIdentity(a)
	}
	return mapSorted(t.byAlias, a, func(e Alias) (from, to netip.Prefix) { return e.As, e.Range })
}

func (t *Table) mapIdentity(a netip.Addr) (netip.Addr, bool) {
	a = a.Unmap().WithZone("")
	if slices.ContainsFunc(t.excluded, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return netip.Addr{}, false
	}
	return a, a.IsValid()
}

// Aliases returns a copy of the aliases, sorted by Range. An identity table has none.
func (t *Table) Aliases() []Alias { return slices.Clone(t.byRange) }

// HasAliases reports whether Aliases would return any.
func (t *Table) HasAliases() bool { return len(t.byRange) > 0 }

// WithNeighbors returns a copy of the table that knows which Ranges also contain machines outside their cluster.
func (t *Table) WithNeighbors(ranges []netip.Prefix) *Table {
	out := *t
	out.neighbors = ranges
	return &out
}

// HasNeighbors reports whether a Range was passed to WithNeighbors.
func (t *Table) HasNeighbors(r netip.Prefix) bool { return slices.Contains(t.neighbors, r) }

// Equal reports whether two tables have the same mappings. A nil table equals only nil.
func (t *Table) Equal(o *Table) bool {
	if t == nil || o == nil {
		return t == o
	}
	return t.identity == o.identity && slices.Equal(t.excluded, o.excluded) && slices.Equal(t.byRange, o.byRange) &&
		slices.Equal(t.neighbors, o.neighbors)
}

// mapSorted translates a through sorted, non-overlapping aliases. Only the last one that starts at or before a can
// contain it.
func mapSorted(sorted []Alias, a netip.Addr, direction func(Alias) (from, to netip.Prefix)) (netip.Addr, bool) {
	a = a.Unmap().WithZone("")
	next, _ := slices.BinarySearchFunc(sorted, a, func(e Alias, a netip.Addr) int {
		from, _ := direction(e)
		if from.Addr().Compare(a) <= 0 {
			return -1
		}
		return 1
	})
	if next == 0 {
		return netip.Addr{}, false
	}

	from, to := direction(sorted[next-1])
	return Map(a, from, to)
}

// ErrInvalidCIDR is returned for CIDRs that a cluster cannot use.
var ErrInvalidCIDR = errors.New("invalid cluster CIDR")

const (
	// MaxCIDRs is the maximum number of CIDRs of one cluster.
	MaxCIDRs      = 64
	minPrefixLen4 = 8
	minPrefixLen6 = 16
)

// Check validates the CIDRs that a peer advertises. It rejects the default route; multicast, loopback, link-local and
// unspecified addresses; CIDRs larger than /8 (IPv6: /16); CIDRs with host bits set; overlapping CIDRs; and more than
// MaxCIDRs. The error wraps ErrInvalidCIDR.
func Check(cidrs []netip.Prefix) error {
	if len(cidrs) > MaxCIDRs {
		return fmt.Errorf("%d CIDRs exceed the limit of %d: %w", len(cidrs), MaxCIDRs, ErrInvalidCIDR)
	}

	for i, r := range cidrs {
		if reason := invalidReason(r); reason != "" {
			return fmt.Errorf("%s: %s: %w", r, reason, ErrInvalidCIDR)
		}
		for _, other := range cidrs[:i] {
			if r.Overlaps(other) {
				return fmt.Errorf("%s and %s overlap: %w", other, r, ErrInvalidCIDR)
			}
		}
	}

	return nil
}

func invalidReason(r netip.Prefix) string {
	switch a := r.Addr(); {
	case !r.IsValid():
		return "not a CIDR"
	case a.Is4In6() || r != r.Masked():
		return "not in canonical form"
	case r.Bits() == 0:
		return "is the default route"
	case a.Is4() && r.Bits() < minPrefixLen4:
		return fmt.Sprintf("is larger than /%d", minPrefixLen4)
	case a.Is6() && r.Bits() < minPrefixLen6:
		return fmt.Sprintf("is larger than /%d", minPrefixLen6)
	}

	for _, block := range reservedCIDRs() {
		if r.Overlaps(block.prefix) {
			return "contains " + block.description
		}
	}
	return ""
}

type reservedCIDR struct {
	prefix      netip.Prefix
	description string
}

// reservedCIDRs returns the special-purpose blocks that cannot be routed between machines (RFC 6890).
func reservedCIDRs() []reservedCIDR {
	prefix := func(a string, bits int) netip.Prefix { return netip.PrefixFrom(netip.MustParseAddr(a), bits) }
	return []reservedCIDR{
		{prefix("0.0.0.0", 8), "addresses of \"this network\""}, {prefix("127.0.0.0", 8), "loopback addresses"},
		{prefix("169.254.0.0", 16), "link-local addresses"}, {prefix("224.0.0.0", 4), "multicast addresses"},
		{prefix("255.255.255.255", 32), "the broadcast address"},
		{prefix("::", 127), "the unspecified and loopback addresses"}, {prefix("::ffff:0:0", 96).Masked(), "IPv4-mapped IPv6 addresses"},
		{prefix("fe80::", 10), "link-local addresses"}, {prefix("ff00::", 8), "multicast addresses"},
	}
}
