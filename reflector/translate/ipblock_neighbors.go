package translate

import "slices"

// keepNeighbors adds b itself to blocks, its translation, if an egress rule names machines next to a cluster. Node CIDRs
// leave room for growth, so they also contain such machines, for example a database in the same VPC. Twins dial those by
// their real addresses.
func (t *policyTranslator) keepNeighbors(b ipBlock, blocks []ipBlock) []ipBlock {
	if !t.egress || slices.ContainsFunc(blocks, func(other ipBlock) bool { return other.cidr == b.cidr }) {
		return blocks
	}

	var atHome, nextToPeer bool
	for _, v := range t.views {
		atHome = atHome || b.overlaps(v.Home)
		hasNeighbors := t.HasNeighbors != nil && t.HasNeighbors(v.Peer)
		switch {
		case hasNeighbors && b.cidr != v.Peer && isSubnet(b.cidr, v.Peer):
			nextToPeer = true
		case b.overlaps(v.Peer):
			return blocks // the block would match unrelated pods or nodes
		}
	}

	declared := slices.ContainsFunc(t.Networks, func(v View) bool { return isSubnet(b.cidr, v.Home) })
	if declared || (nextToPeer && !atHome) {
		return append(blocks, b)
	}
	return blocks
}
