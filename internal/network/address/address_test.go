package address

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func prefix(s string) netip.Prefix { return netip.MustParsePrefix(s) }

func prefixes(texts ...string) []netip.Prefix {
	var out []netip.Prefix
	for _, s := range texts {
		out = append(out, prefix(s))
	}
	return out
}

// toStrings formats values that cmp cannot compare.
func toStrings[T interface{ String() string }](list []T) []string {
	var out []string
	for _, v := range list {
		out = append(out, v.String())
	}
	return out
}

func aliasStrings(list []Alias) []string {
	var out []string
	for _, a := range list {
		out = append(out, a.Range.String()+" as "+a.As.String())
	}
	return out
}

func TestMap(t *testing.T) {
	for name, row := range map[string]struct{ addr, from, to, want string }{
		"host bits are preserved":      {"10.244.3.7", "10.244.0.0/16", "100.71.0.0/16", "100.71.3.7"},
		"prefix not byte-aligned":      {"10.244.201.7", "10.244.128.0/17", "100.71.0.0/17", "100.71.73.7"},
		"one address":                  {"10.96.0.1", "10.96.0.1/32", "100.127.3.9/32", "100.127.3.9"},
		"IPv6":                         {"fd00:1::42", "fd00:1::/64", "fd12:3456:789a:5::/64", "fd12:3456:789a:5::42"},
		"IPv6 prefix not byte-aligned": {"fd00:1:0:9::42", "fd00:1::/60", "fd00:2::/60", "fd00:2:0:9::42"},
		"outside the CIDR":             {"10.245.0.1", "10.244.0.0/16", "100.71.0.0/16", ""},
		"different size":               {"10.244.0.1", "10.244.0.0/16", "100.71.0.0/17", ""},
		"different family":             {"10.244.0.1", "10.244.0.0/16", "fd00::/16", ""},
		"IPv4-mapped IPv6 address":     {"::ffff:10.244.0.1", "10.244.0.0/16", "100.71.0.0/16", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, ok := Map(netip.MustParseAddr(row.addr), prefix(row.from), prefix(row.to))
			if want := row.want; ok != (want != "") || (ok && got.String() != want) {
				t.Errorf("%s maps to %s (%t), want %q", row.addr, got, ok, want)
			}
		})
	}
}

// TestTable_RoundTrip: the mapping is one-to-one, reversible and preserves host bits.
func TestTable_RoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		aliases, err := Allocate(Request{Peer: "id", Ranges: randomCIDRs(random, 1+random.IntN(12)), Own: merged(randomCIDRs(random, 4))})
		if err != nil {
			t.Fatal(err)
		}

		table, err := NewTable(aliases)
		if err != nil {
			t.Fatal(err)
		}

		seen := map[netip.Addr]netip.Addr{}
		for _, a := range aliases {
			for range 20 {
				remote := randomAddr(random, a.Range)
				local, ok := table.Map(remote)
				if !ok || !a.As.Contains(local) {
					t.Fatalf("%s of %s maps to %s, not in %s", remote, a.Range, local, a.As)
				}
				if back, ok := table.MapBack(local); !ok || back != remote {
					t.Fatalf("%s maps to %s, which maps back to %s", remote, local, back)
				}
				if netip.PrefixFrom(remote, a.Range.Bits()).Masked() == netip.PrefixFrom(local, a.As.Bits()).Masked() && remote != local {
					t.Fatalf("host bits of %s became %s", remote, local)
				}
				if other, taken := seen[local]; taken && other != remote {
					t.Fatalf("%s is both %s and %s", local, other, remote)
				}
				seen[local] = remote
			}
		}
	}
}

func TestTable_Edges(t *testing.T) {
	table, err := NewTable([]Alias{{prefix("10.1.0.0/16"), prefix("100.64.0.0/16")}, {prefix("10.3.0.0/16"), prefix("10.3.0.0/16")}})
	if err != nil {
		t.Fatal(err)
	}

	for addr, want := range map[string]string{
		"10.1.0.0": "100.64.0.0", "10.1.255.255": "100.64.255.255", "10.2.0.0": "", "10.0.255.255": "", "10.3.1.1": "10.3.1.1",
		"0.0.0.0": "", "255.255.255.255": "", "fd00::1": "", "::ffff:10.1.0.9": "100.64.0.9",
	} {
		t.Run(addr, func(t *testing.T) {
			got, ok := table.Map(netip.MustParseAddr(addr))
			if ok != (want != "") || (ok && got.String() != want) {
				t.Errorf("%s maps to %s (%t), want %q", addr, got, ok, want)
			}
		})
	}

	if _, ok := (&Table{}).Map(netip.MustParseAddr("10.1.0.1")); ok {
		t.Error("the empty table maps something")
	}
}

func TestIdentity(t *testing.T) {
	table := Identity(prefixes("10.1.0.0/16", "fd00:1::/48"))
	for addr, want := range map[string]bool{"10.1.2.3": false, "::ffff:10.1.2.3": false, "10.2.0.1": true,
		"fd00:1::7": false, "fd00:2::7": true} {
		t.Run(addr, func(t *testing.T) {
			a := netip.MustParseAddr(addr)
			got, ok := table.Map(a)
			if back, okBack := table.MapBack(a); ok != want || okBack != want || (ok && (got != a || back != a)) {
				t.Errorf("%s maps to %s (%t), want %t", addr, got, ok, want)
			}
		})
	}

	if !table.Equal(Identity(prefixes("fd00:1::/48", "10.1.0.0/16"))) || table.Equal(Identity(nil)) ||
		table.Equal(&Table{}) || table.Equal(nil) || len(table.Aliases()) > 0 {
		t.Error("Equal or Aliases is wrong for an identity table")
	}
}

func TestNewTable_RejectsInvalidAliases(t *testing.T) {
	for name, list := range map[string][]Alias{
		"overlapping CIDRs":   {{prefix("10.0.0.0/8"), prefix("100.0.0.0/8")}, {prefix("10.1.0.0/16"), prefix("100.64.0.0/16")}},
		"overlapping aliases": {{prefix("10.1.0.0/16"), prefix("100.64.0.0/16")}, {prefix("10.2.0.0/16"), prefix("100.64.0.0/16")}},
		"different sizes":     {{prefix("10.1.0.0/16"), prefix("100.64.0.0/17")}},
		"zero value":          {{}},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := NewTable(list); err == nil {
				t.Errorf("%s: accepted", name)
			}
		})
	}
}

func TestCheck(t *testing.T) {
	for invalid, reason := range map[string]string{
		"0.0.0.0/0": "the default route", "::/0": "the default route", "10.0.0.0/7": "larger than /8", "fd00::/15": "larger than /16",
		"127.0.0.0/8": "loopback", "127.1.2.3/32": "loopback", "::1/128": "loopback", "224.0.0.0/8": "multicast", "ff02::/16": "multicast",
		"169.254.169.254/32": "link-local", "fe80::/64": "link-local", "0.0.0.0/8": "this network", "10.1.2.3/16": "not canonical",
		"255.255.255.255/32": "broadcast", "::ffff:10.0.0.0/104": "not canonical", "168.0.0.0/6": "larger",
	} {
		t.Run(invalid, func(t *testing.T) {
			if err := Check(prefixes(invalid)); !errors.Is(err, ErrInvalidCIDR) {
				t.Errorf("%s (%s) was not refused: %v", invalid, reason, err)
			}
		})
	}

	for _, valid := range []string{"10.0.0.0/8", "10.96.0.1/32", "192.168.1.0/24", "100.64.0.0/10", "fd00::/16",
		"2001:db8::/32", "203.0.113.0/24"} {
		t.Run(valid, func(t *testing.T) {
			if err := Check(prefixes(valid)); err != nil {
				t.Errorf("%s was refused: %v", valid, err)
			}
		})
	}

	if err := Check(prefixes("10.0.0.0/8", "10.1.0.0/16")); !errors.Is(err, ErrInvalidCIDR) {
		t.Errorf("overlapping CIDRs were not refused: %v", err)
	}

	many := make([]netip.Prefix, MaxCIDRs+1)
	for i := range many {
		many[i] = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i)}), 16)
	}

	if err := Check(many); !errors.Is(err, ErrInvalidCIDR) {
		t.Errorf("%d CIDRs were not refused: %v", len(many), err)
	}
	if err := Check(many[1:]); err != nil {
		t.Errorf("%d CIDRs were refused: %v", MaxCIDRs, err)
	}
}

func TestMerge(t *testing.T) {
	for name, row := range map[string]struct{ in, want []string }{
		"nothing":                 {nil, nil},
		"halves":                  {[]string{"10.0.1.0/24", "10.0.0.0/24"}, []string{"10.0.0.0/23"}},
		"halves of halves":        {[]string{"10.0.0.0/24", "10.0.1.0/24", "10.0.2.0/23"}, []string{"10.0.0.0/22"}},
		"adjacent but not halves": {[]string{"10.0.1.0/24", "10.0.2.0/24"}, []string{"10.0.1.0/24", "10.0.2.0/24"}},
		"one within another":      {[]string{"10.0.5.0/24", "10.0.0.0/16", "10.0.5.0/24"}, []string{"10.0.0.0/16"}},
		"host bits are ignored":   {[]string{"10.0.5.9/24"}, []string{"10.0.5.0/24"}},
		"families":                {[]string{"fd00::/64", "10.0.0.0/24", "fd00:0:0:1::/64"}, []string{"10.0.0.0/24", "fd00::/63"}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, toStrings(Merge(prefixes(row.in...)))); diff != "" {
				t.Errorf("merged (-want +got):\n%s", diff)
			}
		})
	}
}

func TestMergeAliases(t *testing.T) {
	aliases := func(pairs ...string) (out []Alias) {
		for pair := range slices.Chunk(prefixes(pairs...), 2) {
			out = append(out, Alias{Range: pair[0], As: pair[1]})
		}
		return out
	}

	apart := aliases("10.0.0.0/32", "10.9.0.1/32", "10.0.0.1/32", "10.9.0.2/32")
	crossed := aliases("10.0.0.0/32",
		"10.9.0.1/32", "10.0.0.1/32", "10.9.0.0/32")
	for name, row := range map[string]struct{ in, want []Alias }{
		"none": {},
		"halves of halves": {
			aliases("10.0.0.3/32", "10.9.0.7/32", "10.0.0.0/31", "10.9.0.4/31", "10.0.0.2/32", "10.9.0.6/32"),
			aliases("10.0.0.0/30", "10.9.0.4/30"),
		},
		"within another": {
			aliases("10.0.0.0/32", "10.9.0.0/32", "10.0.0.9/32", "10.9.0.9/32", "10.0.0.0/24", "10.9.0.0/24"),
			aliases("10.0.0.0/24", "10.9.0.0/24"),
		},
		"IPv6":                   {aliases("fd00::/128", "fd09::/128", "fd00::1/128", "fd09::1/128"), aliases("fd00::/127", "fd09::/127")},
		"aliases are not halves": {apart, apart},
		"aliases are swapped":    {crossed, crossed},
	} {
		t.Run(name, func(t *testing.T) {
			if got := MergeAliases(row.in); !slices.Equal(got, row.want) {
				t.Errorf("%s: got %v, want %v", name, got, row.want)
			}
		})
	}
}

func TestCondense(t *testing.T) {
	var scattered []string
	for i := range 200 {
		scattered = append(scattered, fmt.Sprintf("100.%d.%d.7/32", 64+i%64, i))
	}

	for name, row := range map[string]struct {
		in    []string
		limit int
		want  []string
	}{
		"single addresses are widened": {[]string{"10.1.2.3/32", "10.1.2.9/32", "fd00::7/128"}, 8, []string{"10.1.2.0/24", "fd00::/64"}},
		"large CIDRs are unchanged":    {[]string{"10.0.0.0/8", "172.17.0.0/16"}, 8, []string{"10.0.0.0/8", "172.17.0.0/16"}},
		"widened to fit the limit":     {scattered, 1, []string{"100.64.0.0/10"}},
		"nothing":                      {nil, 1, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, toStrings(Condense(prefixes(row.in...), 24, 64, row.limit))); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestCover(t *testing.T) {
	for want, in := range map[string][]string{
		"10.244.0.0/22": {"10.244.0.0/24", "10.244.1.0/24", "10.244.3.0/24"}, "10.244.7.0/24": {"10.244.7.0/24"},
		"fd00:1::/62": {"fd00:1::/64", "fd00:1:0:2::/64"}, "0.0.0.0/0": {"10.0.0.0/8", "192.168.0.0/16"},
	} {
		t.Run(want, func(t *testing.T) {
			if got := Cover(prefixes(in...)).String(); got != want {
				t.Errorf("the cover of %v is %s, want %s", in, got, want)
			}
		})
	}
}

// randomCIDRs returns n valid, disjoint CIDRs from a small space, so that those of different clusters often collide.
func randomCIDRs(random *rand.Rand, n int) []PeerCIDR {
	var out []PeerCIDR
	for len(out) < n {
		var p netip.Prefix
		if random.IntN(3) > 0 {
			a := [4]byte{10, byte(random.IntN(32)), byte(random.IntN(256)), byte(random.IntN(256))}
			if random.IntN(8) == 0 {
				a[0] = 100
				a[1] = byte(64 + random.IntN(64))
			}
			p = netip.PrefixFrom(netip.AddrFrom4(a), 12+random.IntN(21)).Masked()
		} else {
			a := [16]byte{0: 0xfd, 1: byte(random.IntN(2)), 7: byte(random.IntN(8)), 15: byte(random.IntN(256))}
			p = netip.PrefixFrom(netip.AddrFrom16(a), 40+random.IntN(89)).Masked()
		}

		if !slices.ContainsFunc(out, func(r PeerCIDR) bool { return r.Overlaps(p) }) {
			out = append(out, PeerCIDR{Prefix: p, AlwaysAlias: random.IntN(3) == 0, Unapproved: random.IntN(3) == 0})
		}
	}

	return out
}

func merged(cidrs []PeerCIDR) []netip.Prefix {
	var out []netip.Prefix
	for _, r := range cidrs {
		out = append(out, r.Prefix)
	}
	return Merge(out)
}

func randomAddr(random *rand.Rand, in netip.Prefix) netip.Addr {
	bytes := in.Addr().AsSlice()
	for i := range bytes {
		fixed := min(8, max(0, in.Bits()-8*i))
		bytes[i] |= byte(random.Uint32()) & byte(0xff>>fixed)
	}
	a, _ := netip.AddrFromSlice(bytes)
	return a
}
