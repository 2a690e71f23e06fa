//go:build linux

package tunnel

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// tableContents lists what the installed table holds, other than rules and set elements.
type tableContents struct {
	chains  []*nftables.Chain
	sets    []*nftables.Set
	objects []nftables.Obj
}

// listTable returns the contents of the installed table. They are empty if there is none.
func listTable(conn *nftables.Conn) (t tableContents, err error) {
	if table, err := conn.ListTableOfFamily(tableName, nftables.TableFamilyINet); err != nil || table == nil {
		return t, nil
	}
	if t.chains, err = conn.ListChainsOfTableFamily(nftables.TableFamilyINet); err != nil {
		return t, fmt.Errorf("list nftables chains: %w", err)
	}

	t.chains = slices.DeleteFunc(t.chains, func(c *nftables.Chain) bool { return c.Table.Name != tableName })
	if t.sets, err = conn.GetSets(tunnelTable()); err != nil {
		return t, fmt.Errorf("list nftables sets: %w", err)
	}
	if t.objects, err = conn.GetObjects(tunnelTable()); err != nil {
		return t, fmt.Errorf("list nftables objects: %w", err)
	}
	return t, nil
}

// installedNAT reads the NAT rules that an earlier agent left in the kernel. The table does not name peers, so the
// result has one PacketPeer for each remote CIDR. It is empty if the table cannot be read.
func installedNAT(conn *nftables.Conn) Packets {
	var out Packets
	for _, f := range families() {
		remote, errRemote := conn.GetSetElements(&nftables.Set{Table: tunnelTable(), Name: "remote" + f.name})
		snat, errSNAT := conn.GetSetElements(&nftables.Set{Table: tunnelTable(), Name: "out" + f.name})
		if errRemote != nil || errSNAT != nil {
			return Packets{}
		}
		rules := f.parseTranslations(snat)
		for _, cidr := range parseIntervals(remote) {
			out.Peers = append(out.Peers, PacketPeer{Remote: []netip.Prefix{cidr}, Translate: rules[cidr]})
		}
	}

	return out
}

// parseIntervals is the inverse of family.intervalElements.
func parseIntervals(elements []nftables.SetElement) []netip.Prefix {
	var starts, ends []netip.Addr
	for _, e := range elements {
		addr, _ := netip.AddrFromSlice(e.Key)
		if e.IntervalEnd {
			ends = append(ends, addr)
		} else {
			starts = append(starts, addr)
		}
	}

	slices.SortFunc(ends, netip.Addr.Compare)
	var out []netip.Prefix
	for _, first := range starts {
		last := lastAddr(netip.PrefixFrom(first, 0)) // an interval that reaches the last address has no end
		if i, _ := slices.BinarySearchFunc(ends, first,
			func(end, first netip.Addr) int { return cmp.Or(end.Compare(first), -1) }); i < len(ends) {
			last = ends[i].Prev()
		}
		out = append(out, prefixBetween(first.AsSlice(), last.AsSlice()))
	}

	return out
}

// parseTranslations is the inverse of family.natElements.
func (f family) parseTranslations(elements []nftables.SetElement) natRules {
	rules := natRules{}
	n := int(f.size)
	for _, e := range elements {
		if len(e.Key) != 2*n || len(e.KeyEnd) != 2*n || len(e.Val) != 2*n {
			continue
		}
		remote := prefixBetween(e.Key[:n], e.KeyEnd[:n])
		rules[remote] = append(rules[remote],
			address.Alias{Range: prefixBetween(e.Key[n:], e.KeyEnd[n:]), As: prefixBetween(e.Val[:n], e.Val[n:])})
	}

	return rules
}

// prefixBetween returns the smallest prefix that contains two addresses.
func prefixBetween(first, last []byte) netip.Prefix {
	a, _ := netip.AddrFromSlice(first)
	b, _ := netip.AddrFromSlice(last)
	return address.Cover([]netip.Prefix{netip.PrefixFrom(a, a.BitLen()), netip.PrefixFrom(b, b.BitLen())})
}
