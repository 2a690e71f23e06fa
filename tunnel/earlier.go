//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
)

// translatesAlike reports whether our table in the kernel, written by a version that did not name its translations, translates as is wanted: the same
// ranges of peers, seen from ours in the same way.
func translatesAlike(conn *nftables.Conn, want Packets) bool {
	for _, f := range families() {
		var remote []netip.Prefix
		for _, p := range want.Peers {
			remote = append(remote, p.Remote...)
		}
		out, _ := f.translations(want.Peers)
		for name, elements := range map[string][]nftables.SetElement{"remote" + f.name: f.intervals(remote, nil), "out" + f.name: out} {
			have, err := conn.GetSetElements(&nftables.Set{Table: ourTable(), Name: name})
			if err != nil || !slices.Equal(spelled(have), spelled(elements)) {
				return false
			}
		}
	}
	return true
}

// spelled are the elements of a set as text, sorted. The kernel adds the end of what is below the first range.
func spelled(elements []nftables.SetElement) []string {
	var out []string
	for _, e := range elements {
		if e.IntervalEnd && !slices.ContainsFunc(e.Key, func(b byte) bool { return b != 0 }) {
			continue
		}
		out = append(out, fmt.Sprintf("%x-%x %x %t", e.Key, e.KeyEnd, e.Val, e.IntervalEnd))
	}
	slices.Sort(out)
	return out
}
