package address

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
)

// PeerCIDR is a CIDR of a peer, with the constraints on its alias.
type PeerCIDR struct {
	netip.Prefix
	// AlwaysAlias requires an alias that differs from the CIDR.
	AlwaysAlias bool
	// Unapproved means that using the CIDR untranslated was not approved. It stays untranslated only if it already was.
	Unapproved bool
	// Avoid are CIDRs that its alias must not overlap, in addition to those in the Request.
	Avoid []netip.Prefix
}

// Request is the input of Allocate, which does not modify it.
type Request struct {
	// Peer is the ID of the cluster that owns Ranges. It seeds the search in a pool, so that all clusters that peer
	// with it choose the same alias if they can.
	Peer   string
	Ranges []PeerCIDR
	// Fixed are manually configured aliases, and Previous the result of an earlier call. Fixed entries for CIDRs that are
	// not in Ranges are ignored. A previous alias also applies to a CIDR that has shrunk or grown, where that is possible.
	Fixed, Previous []Alias
	// Own are this cluster's CIDRs. Used are CIDRs that no alias may overlap: the aliases of other peers, and the
	// aliases that peers use for this cluster if it must yield in a conflict. Avoid are CIDRs from which no new alias
	// is allocated.
	Own, Used, Avoid []netip.Prefix
	// Routed are CIDRs to which this cluster's nodes have their own routes. No alias is allocated there. A fixed alias
	// may overlap them, unless it leaves the CIDR untranslated.
	Routed []netip.Prefix
	// Pools are the pools of IPv4 aliases, in order of preference. Nil means DefaultPools(), without the CIDRs of
	// OVN-Kubernetes and Tailscale.
	Pools []netip.Prefix
}

// ErrConflict means that a fixed alias overlaps a CIDR that is in use. ErrPoolsExhausted means that no pool has a free
// block.
var (
	ErrConflict       = errors.New("overlaps a CIDR that is in use")
	ErrPoolsExhausted = errors.New("no free CIDR for an alias")
)

// DefaultPools returns the default pools of IPv4 aliases: the carrier-grade NAT space (RFC 6598) and the former class E
// (RFC 1112). IPv6 aliases come from a unique local /48 (RFC 4193) that is derived from the peer's ID.
func DefaultPools() []netip.Prefix {
	return []netip.Prefix{
		netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64}), 10), netip.PrefixFrom(netip.AddrFrom4([4]byte{240}), 4),
	}
}

// Allocate returns an alias for each CIDR of a peer, sorted by CIDR. In order of preference, it uses the fixed alias,
// the previous alias if it is still free, the CIDR itself if it is approved and free, or a block from a pool. The
// results overlap neither each other nor Own or Used. A previous alias that overlaps Routed is kept only if no other
// block is free. Allocate is pure, and the order of the inputs does not matter.
//
// If Check rejects the CIDRs, Allocate returns only an ErrInvalidCIDR. ErrConflict and ErrPoolsExhausted refer to
// individual CIDRs, which are omitted from the result.
func Allocate(r Request) ([]Alias, error) {
	cidrs := slices.Clone(r.Ranges)
	slices.SortFunc(cidrs, func(a, b PeerCIDR) int { // largest first: they are the hardest to place
		if a.Bits() != b.Bits() {
			return a.Bits() - b.Bits()
		}
		return a.Addr().Compare(b.Addr())
	})

	prefixes := make([]netip.Prefix, len(cidrs))
	for i, cidr := range cidrs {
		prefixes[i] = cidr.Prefix
	}

	if err := Check(prefixes); err != nil {
		return nil, err
	}

	a := allocation{Request: r, peerCIDRs: prefixes, taken: slices.Concat(r.Own, r.Used), done: map[netip.Prefix]bool{}}
	for _, step := range []func(PeerCIDR) error{a.tryFixed, a.tryPrevious, a.tryResized, a.tryUntranslated, a.tryPools} {
		for _, cidr := range cidrs {
			if a.done[cidr.Prefix] {
				continue
			}
			if err := step(cidr); err != nil {
				a.done[cidr.Prefix] = true
				a.errs = append(a.errs, err)
			}
		}
	}

	slices.SortFunc(a.out, func(a, b Alias) int { return a.Range.Compare(b.Range) })
	return a.out, errors.Join(a.errs...)
}

// allocation is the state of one call of Allocate.
type allocation struct {
	Request
	peerCIDRs []netip.Prefix
	taken     []netip.Prefix // CIDRs that no alias may overlap
	done      map[netip.Prefix]bool
	out       []Alias
	errs      []error
}

func (a *allocation) accept(cidr PeerCIDR, as netip.Prefix) {
	a.out = append(a.out, Alias{cidr.Prefix, as})
	a.taken = append(a.taken, as)
	a.done[cidr.Prefix] = true
}

// isUnallocated reports whether a CIDR is valid and not taken. isFree also requires that no node has a route to it.
func (a *allocation) isUnallocated(as netip.Prefix) bool {
	return invalidReason(as) == "" && firstOverlap(a.taken, as) == nil
}

func (a *allocation) isFree(as netip.Prefix) bool {
	return a.isUnallocated(as) && firstOverlap(a.Routed, as) == nil
}

func firstOverlap(list []netip.Prefix, p netip.Prefix) *netip.Prefix {
	i := slices.IndexFunc(list, p.Overlaps)
	if i < 0 {
		return nil
	}
	return &list[i]
}

func findAlias(list []Alias, cidr PeerCIDR) (netip.Prefix, bool) {
	for _, e := range list {
		if e.Range == cidr.Prefix && isValidAlias(e) {
			return e.As.Masked(), true
		}
	}
	return netip.Prefix{}, false
}

func (a *allocation) tryFixed(cidr PeerCIDR) error {
	as, ok := findAlias(a.Fixed, cidr)
	if !ok {
		return nil
	}
	if reason := invalidReason(as); reason != "" {
		return fmt.Errorf("map %s to %s: %s: %w", cidr.Prefix, as, reason, ErrConflict)
	}
	if other := firstOverlap(a.taken, as); other != nil {
		return fmt.Errorf("map %s to %s: %w: %s", cidr.Prefix, as, ErrConflict, other)
	}
	if route := firstOverlap(a.Routed, as); route != nil && as == cidr.Prefix {
		return fmt.Errorf("use %s without translation: %w: nodes of this cluster have a route to %s", cidr.Prefix, ErrConflict, route)
	}

	a.accept(cidr, as)
	return nil
}

func (a *allocation) tryPrevious(cidr PeerCIDR) error {
	if as, ok := findAlias(a.Previous, cidr); ok && a.canKeep(cidr, as) {
		a.accept(cidr, as)
	}
	return nil
}

func (a *allocation) canKeep(cidr PeerCIDR, as netip.Prefix) bool {
	lacksRequiredAlias := cidr.AlwaysAlias && as == cidr.Prefix
	return a.isFree(as) && firstOverlap(cidr.Avoid, as) == nil && !lacksRequiredAlias
}

// tryResized keeps the translation of the addresses that a CIDR shares with a previous one. Peers of version 0.4 resize
// their CIDRs as nodes come and go.
func (a *allocation) tryResized(cidr PeerCIDR) error {
	for _, previous := range a.Previous {
		shared, ok := previous.Within(cidr.Prefix)
		if !ok || !isValidAlias(previous) {
			continue
		}

		resized := Alias{Range: cidr.Prefix, As: Widen(shared.As, cidr.Bits())}
		kept, _ := resized.Within(shared.Range)
		allowed := resized == shared || a.canGrowTo(resized.As)
		if kept == shared && allowed && a.canKeep(cidr, resized.As) {
			a.accept(cidr, resized.As)
			break
		}
	}
	return nil
}

// canGrowTo reports whether tryPools could have chosen a CIDR. Any other may have addresses of third parties.
func (a *allocation) canGrowTo(as netip.Prefix) bool {
	pools, avoid := a.poolsFor(as)
	return firstOverlap(avoid, as) == nil && slices.ContainsFunc(pools, func(pool netip.Prefix) bool { return Contains(pool, as) })
}

// poolsFor returns the pools for a CIDR of that size and family, and the parts of them that new aliases avoid.
func (a *allocation) poolsFor(cidr netip.Prefix) (pools, avoid []netip.Prefix) {
	avoid = slices.Concat(a.taken, a.peerCIDRs, a.Avoid, a.Routed)
	switch {
	case cidr.Addr().Is6():
		return []netip.Prefix{ipv6Pool(a.Peer, cidr.Bits())}, avoid
	case a.Pools == nil:
		return DefaultPools(), append(avoid, usedByOtherSoftware(a.Routed)...)
	}
	return a.Pools, avoid
}

func (a *allocation) tryUntranslated(cidr PeerCIDR) error {
	if !cidr.AlwaysAlias && !cidr.Unapproved && a.isFree(cidr.Prefix) {
		a.accept(cidr, cidr.Prefix)
	}
	return nil
}

func (a *allocation) tryPools(cidr PeerCIDR) error {
	pools, taken := a.poolsFor(cidr.Prefix)
	taken = append(taken, cidr.Avoid...)

	var as netip.Prefix
	var ok bool
	for i := 0; i < len(pools) && !ok; i++ {
		as, ok = findFreeBlock(pools[i], cidr.Prefix, a.Peer, taken)
	}

	if previous, had := findAlias(a.Previous, cidr); !ok && had && previous != cidr.Prefix && a.isUnallocated(previous) {
		as = previous
		ok = true
	}
	if !ok {
		return fmt.Errorf("%s: %w: the pools are full, or nodes of this cluster have routes to them", cidr.Prefix, ErrPoolsExhausted)
	}

	a.accept(cidr, as)
	return nil
}

// ipv6Pool returns the peer's /48, or fd00::/8 for a CIDR that is a /48 or larger.
func ipv6Pool(peer string, bits int) netip.Prefix {
	sum := sha256.Sum256([]byte("spillway alias pool\n" + peer))
	a := [16]byte{0: 0xfd}
	if bits <= 48 {
		return netip.PrefixFrom(netip.AddrFrom16(a), 8)
	}
	copy(a[1:6], sum[:5])
	return netip.PrefixFrom(netip.AddrFrom16(a), 48)
}

// smallPrefixLen is the prefix length from which an IPv4 CIDR counts as small. Small CIDRs go to the last quarter of a
// pool while it has space, so that they do not fragment the space for large ones.
const smallPrefixLen = 20

// findFreeBlock returns a block in pool that has the size of cidr and does not overlap taken. The search starts at a
// hash of peer and cidr.
func findFreeBlock(pool, cidr netip.Prefix, peer string, taken []netip.Prefix) (netip.Prefix, bool) {
	if cidr.Bits() < pool.Bits() {
		return netip.Prefix{}, false
	}

	inPool := blockedCIDRs(pool, taken)
	blockBits := min(cidr.Bits(), pool.Bits()+62) // in a huge pool, only some blocks are tried
	n := uint64(1) << (blockBits - pool.Bits())   // number of blocks

	for _, span := range searchOrder(cidr, peer, n) {
		for i := span[0]; i < span[1]; {
			p := netip.PrefixFrom(blockAddr(pool, blockBits, i), cidr.Bits())
			blocking := firstOverlap(inPool, p)
			if blocking == nil {
				return p, true
			}
			i = nextBlock(pool, blockBits, i, *blocking)
		}
	}
	return netip.Prefix{}, false
}

// blockedCIDRs returns the taken and the reserved CIDRs that overlap pool.
func blockedCIDRs(pool netip.Prefix, taken []netip.Prefix) []netip.Prefix {
	var inPool []netip.Prefix
	for _, t := range taken {
		if t.Overlaps(pool) {
			inPool = append(inPool, t)
		}
	}

	for _, r := range reservedCIDRs() {
		if r.prefix.Overlaps(pool) {
			inPool = append(inPool, r.prefix)
		}
	}
	return inPool
}

// searchOrder returns half-open spans that cover the n blocks of a pool, in the order in which to try them for cidr.
// Within each part of the pool (see smallPrefixLen), the search starts at a hash of peer and cidr, and wraps around.
func searchOrder(cidr netip.Prefix, peer string, n uint64) (spans [][2]uint64) {
	parts := [][2]uint64{{0, n}}
	if part := n / 4 * 3; cidr.Addr().Is4() && part > 0 {
		parts = [][2]uint64{{0, part}, {part, n}}
		if cidr.Bits() >= smallPrefixLen {
			slices.Reverse(parts)
		}
	}

	sum := sha256.Sum256([]byte("spillway alias\n" + peer + "\n" + cidr.String()))
	start := binary.BigEndian.Uint64(sum[:])
	for _, part := range parts {
		first := part[0] + start%(part[1]-part[0])
		spans = append(spans, [2]uint64{first, part[1]}, [2]uint64{part[0], first})
	}
	return spans
}

// blockAddr returns the first address of the i-th block with the given prefix length in pool.
func blockAddr(pool netip.Prefix, prefixLen int, i uint64) netip.Addr {
	a := pool.Masked().Addr().AsSlice()
	addToPrefix(a, prefixLen, i)
	addr, _ := netip.AddrFromSlice(a)
	return addr
}

// addToPrefix adds i to the number formed by the first prefixLen bits of a. It cannot overflow, because i is less than
// the number of blocks in the pool.
func addToPrefix(a []byte, prefixLen int, i uint64) {
	shift := len(a)*8 - prefixLen
	at := len(a) - 1 - shift/8
	hi, lo := bits.Mul64(i, 1<<(shift%8))
	carry := uint64(0)
	for ; at >= 0; at-- {
		sum := uint64(a[at]) + lo&0xff + carry
		a[at] = byte(sum)
		carry = sum >> 8
		lo = lo>>8 | hi<<56
		hi >>= 8
	}
}

// nextBlock returns the index of the first block after both block i and the CIDR that overlaps it.
func nextBlock(pool netip.Prefix, prefixLen int, i uint64, blocking netip.Prefix) uint64 {
	if blocking.Bits() >= prefixLen {
		return i + 1
	}
	shift := prefixLen - max(blocking.Bits(), pool.Bits()) // blocking covers 2^shift blocks
	if shift >= 62 {
		return 1 << 62
	}
	return (i>>shift + 1) << shift
}
