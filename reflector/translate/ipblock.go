package translate

import (
	"net/netip"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
)

// ipBlock is a parsed networkingv1.IPBlock.
type ipBlock struct {
	cidr   netip.Prefix
	except []netip.Prefix
}

// parseIPBlock returns false for a malformed block, which matches no address.
func parseIPBlock(b *networkingv1.IPBlock) (ipBlock, bool) {
	cidr, err := netip.ParsePrefix(b.CIDR)
	if err != nil {
		return ipBlock{}, false
	}

	out := ipBlock{cidr: cidr.Masked()}
	for _, text := range b.Except {
		except, err := netip.ParsePrefix(text)
		if err != nil {
			return ipBlock{}, false
		}
		out.except = append(out.except, except.Masked())
	}
	return out, true
}

func (b ipBlock) toAPI() *networkingv1.IPBlock {
	out := &networkingv1.IPBlock{CIDR: b.cidr.String()}
	for _, e := range b.except {
		out.Except = append(out.Except, e.String())
	}
	return out
}

// isSubnet reports whether p is contained in q.
func isSubnet(p, q netip.Prefix) bool { return q.Bits() <= p.Bits() && q.Contains(p.Addr()) }

// overlaps reports whether the block may match an address in p. It does not detect several exceptions that together
// cover p.
func (b ipBlock) overlaps(p netip.Prefix) bool {
	return b.cidr.Overlaps(p) && !slices.ContainsFunc(b.except, func(e netip.Prefix) bool { return isSubnet(p, e) || isSubnet(b.cidr, e) })
}

// covers reports whether the block matches every address in p.
func (b ipBlock) covers(p netip.Prefix) bool {
	return isSubnet(p, b.cidr) && !slices.ContainsFunc(b.except, p.Overlaps)
}

// translate returns the part of the block that lies in v.Home, in the peer's addresses, or false if there is none.
func (b ipBlock) translate(v View) (ipBlock, bool) {
	if !b.overlaps(v.Home) {
		return ipBlock{}, false
	}

	out := ipBlock{cidr: v.Peer}
	if isSubnet(b.cidr, v.Home) {
		out.cidr = translatePrefix(b.cidr, v)
	}

	for _, e := range b.except {
		if !isSubnet(e, v.Home) {
			continue // outside the view
		}
		e = translatePrefix(e, v)
		if isSubnet(out.cidr, e) {
			return ipBlock{}, false
		}
		out.except = append(out.except, e)
	}

	return out, true
}

// translatePrefix maps a subnet of v.Home to the corresponding subnet of v.Peer.
func translatePrefix(p netip.Prefix, v View) netip.Prefix {
	out := v.Peer.Addr().AsSlice()
	host := p.Addr().AsSlice()
	base := v.Home.Addr().AsSlice()
	for i := range out {
		out[i] |= host[i] &^ base[i]
	}
	a, _ := netip.AddrFromSlice(out) // the length is unchanged, so this cannot fail
	return netip.PrefixFrom(a, p.Bits())
}

// translateIPBlock returns the blocks that match in the peer the same endpoints that b matches at home. Within a view,
// it translates the matched part to the peer's addresses, and excludes unrelated endpoints that happen to have a
// matching address in the peer. Addresses outside the views are the same in both clusters.
func translateIPBlock(b ipBlock, views []View) []ipBlock {
	var translated []ipBlock
	// insideView: no address of b is the same in both clusters
	rest := b
	insideView := false
	for _, v := range views {
		if v.Home == v.Peer {
			continue
		}

		insideView = insideView || isSubnet(b.cidr, v.Home) || isSubnet(b.cidr, v.Peer)
		coversHome := b.covers(v.Home)
		if coversHome && b.covers(v.Peer) {
			continue // rest already matches the view
		}
		if part, named := b.translate(v); named {
			translated = append(translated, part)
		}
		if !coversHome && isSubnet(v.Peer, b.cidr) && b.overlaps(v.Peer) {
			rest.except = append(slices.Clone(rest.except), v.Peer)
		}
	}

	if insideView {
		return translated
	}
	return append([]ipBlock{rest}, translated...)
}

// translateNetworks extends blocks, the translation of b, so that they match the alias of a network where b matches the
// network, and nowhere else. Depending on the CNI plugin, a policy sees a packet before or after its node rewrites it.
func translateNetworks(b ipBlock, blocks []ipBlock, networks []View) []ipBlock {
	var aliases []ipBlock
	for _, v := range networks {
		if b.covers(v.Home) && b.covers(v.Peer) {
			continue
		}

		blocks = slices.DeleteFunc(blocks, func(other ipBlock) bool { return isSubnet(other.cidr, v.Peer) })
		for i := range blocks {
			if blocks[i].overlaps(v.Peer) {
				blocks[i].except = append(slices.Clone(blocks[i].except), v.Peer)
			}
		}

		if part, ok := b.translate(v); ok {
			aliases = append(aliases, part)
		}
	}

	return append(blocks, aliases...)
}
