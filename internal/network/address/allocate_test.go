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

func peerCIDRs(texts ...string) []PeerCIDR {
	var out []PeerCIDR
	for _, s := range texts {
		always := s[0] == '!'
		unapproved := s[0] == '?'
		if always || unapproved {
			s = s[1:]
		}
		out = append(out, PeerCIDR{Prefix: prefix(s), AlwaysAlias: always, Unapproved: unapproved})
	}
	return out
}

func TestAllocate(t *testing.T) {
	for name, row := range map[string]struct {
		request Request
		want    []string
		err     error
	}{
		"empty request": {},
		"disjoint CIDRs are not translated": {
			request: Request{Ranges: peerCIDRs("10.1.0.0/16", "fd00:1::/48"), Own: prefixes("10.2.0.0/16", "fd00:2::/48")},
			want:    []string{"10.1.0.0/16 as 10.1.0.0/16", "fd00:1::/48 as fd00:1::/48"},
		},
		"CIDR equals a local CIDR": {
			request: Request{Ranges: peerCIDRs("10.244.0.0/16"), Own: prefixes("10.244.0.0/16")},
			want:    []string{"10.244.0.0/16 as 100.83.0.0/16"},
		},
		"CIDR overlaps a local CIDR": {
			request: Request{Ranges: peerCIDRs("10.244.0.0/17"), Own: prefixes("10.244.64.0/20")},
			want:    []string{"10.244.0.0/17 as 100.73.0.0/17"},
		},
		"CIDR overlaps the alias of another peer": {
			request: Request{Ranges: peerCIDRs("10.1.0.0/16"), Used: prefixes("10.1.128.0/17")},
			want:    []string{"10.1.0.0/16 as 100.100.0.0/16"},
		},
		"node CIDRs are always translated": {
			request: Request{Ranges: peerCIDRs("!192.168.1.0/24", "!10.96.0.1/32")},
			want:    []string{"10.96.0.1/32 as 100.116.205.155/32", "192.168.1.0/24 as 100.117.64.0/24"},
		},
		"unapproved CIDR is translated": {
			request: Request{Ranges: peerCIDRs("?10.1.0.0/16")},
			want:    []string{"10.1.0.0/16 as 100.100.0.0/16"},
		},
		"unapproved CIDR that was untranslated stays so": {
			request: Request{Ranges: peerCIDRs("?10.1.0.0/16"), Previous: []Alias{{prefix("10.1.0.0/16"), prefix("10.1.0.0/16")}}},
			want:    []string{"10.1.0.0/16 as 10.1.0.0/16"},
		},
		"routed CIDR is translated": {
			request: Request{Ranges: peerCIDRs("10.1.0.0/16"), Routed: prefixes("10.1.77.0/24")},
			want:    []string{"10.1.0.0/16 as 100.100.0.0/16"},
		},
		"routed CIDR is translated even if it was not before": {
			request: Request{
				Ranges: peerCIDRs("?10.1.0.0/16"), Routed: prefixes("10.0.0.0/8"),
				Previous: []Alias{{prefix("10.1.0.0/16"), prefix("10.1.0.0/16")}},
			},
			want: []string{"10.1.0.0/16 as 100.100.0.0/16"},
		},
		"the whole first pool is routed": {
			request: Request{Ranges: peerCIDRs("?10.1.0.0/16"), Routed: prefixes("100.64.0.0/10")},
			want:    []string{"10.1.0.0/16 as 246.36.0.0/16"},
		},
		"routed alias moves": {
			request: Request{
				Ranges: peerCIDRs("?10.1.0.0/16"), Routed: prefixes("100.99.5.0/24"),
				Previous: []Alias{{prefix("10.1.0.0/16"), prefix("100.99.0.0/16")}},
			},
			want: []string{"10.1.0.0/16 as 100.100.0.0/16"},
		},
		"routed alias stays if no other block is free": {
			request: Request{
				Ranges: peerCIDRs("?10.1.0.0/16"), Routed: prefixes("10.0.0.0/8"), Pools: prefixes("10.200.0.0/16"),
				Previous: []Alias{{prefix("10.1.0.0/16"), prefix("10.200.0.0/16")}},
			},
			want: []string{"10.1.0.0/16 as 10.200.0.0/16"},
		},
		"no new alias in a routed pool": {
			request: Request{Ranges: peerCIDRs("?10.1.0.0/16"), Routed: prefixes("10.0.0.0/8"), Pools: prefixes("10.200.0.0/16")},
			err:     ErrPoolsExhausted,
		},
		"fixed alias may overlap a route": {
			request: Request{
				Ranges: peerCIDRs("10.1.0.0/16"), Routed: prefixes("10.0.0.0/8"),
				Fixed: []Alias{{prefix("10.1.0.0/16"), prefix("10.200.0.0/16")}},
			},
			want: []string{"10.1.0.0/16 as 10.200.0.0/16"},
		},
		"fixed identity alias may not overlap a route": {
			request: Request{
				Ranges: peerCIDRs("10.1.0.0/16"), Routed: prefixes("10.1.77.0/24"),
				Fixed: []Alias{{prefix("10.1.0.0/16"), prefix("10.1.0.0/16")}},
			},
			err: ErrConflict,
		},
		"previous alias stays after the overlap is gone": {
			request: Request{Ranges: peerCIDRs("10.1.0.0/16"), Previous: []Alias{{prefix("10.1.0.0/16"), prefix("100.99.0.0/16")}}},
			want:    []string{"10.1.0.0/16 as 100.99.0.0/16"},
		},
		"previous alias is dropped if it overlaps a local CIDR": {
			request: Request{
				Ranges: peerCIDRs("10.1.0.0/16"), Own: prefixes("100.99.5.0/24"),
				Previous: []Alias{{prefix("10.1.0.0/16"), prefix("100.99.0.0/16")}},
			},
			want: []string{"10.1.0.0/16 as 10.1.0.0/16"},
		},
		"previous alias of a removed CIDR": {
			request: Request{Ranges: peerCIDRs("10.1.0.0/16"), Previous: []Alias{{prefix("10.7.0.0/16"), prefix("10.1.0.0/16")}}},
			want:    []string{"10.1.0.0/16 as 10.1.0.0/16"},
		},
		"previous alias of a different size": {
			request: Request{Ranges: peerCIDRs("10.1.0.0/16"), Previous: []Alias{{prefix("10.1.0.0/16"), prefix("100.64.0.0/17")}}},
			want:    []string{"10.1.0.0/16 as 10.1.0.0/16"},
		},
		"fixed alias": {
			request: Request{
				Ranges: peerCIDRs("10.1.0.0/16"), Fixed: []Alias{{prefix("10.1.0.0/16"), prefix("10.200.0.0/16")}},
				Previous: []Alias{{prefix("10.1.0.0/16"), prefix("100.99.0.0/16")}},
			},
			want: []string{"10.1.0.0/16 as 10.200.0.0/16"},
		},
		"fixed alias overlaps a local CIDR": {
			request: Request{
				Ranges: peerCIDRs("10.1.0.0/16", "10.3.0.0/16"), Own: prefixes("10.200.5.0/24"),
				Fixed: []Alias{{prefix("10.1.0.0/16"), prefix("10.200.0.0/16")}},
			},
			want: []string{"10.3.0.0/16 as 10.3.0.0/16"}, err: ErrConflict,
		},
		"fixed alias takes precedence over a previous alias": {
			request: Request{
				Ranges: peerCIDRs("10.1.0.0/16", "10.2.0.0/16"), Fixed: []Alias{{prefix("10.2.0.0/16"), prefix("100.99.0.0/16")}},
				Previous: []Alias{{prefix("10.1.0.0/16"), prefix("100.99.0.0/16")}},
			},
			want: []string{"10.1.0.0/16 as 10.1.0.0/16", "10.2.0.0/16 as 100.99.0.0/16"},
		},
		"the first pool is too small": {
			request: Request{Ranges: peerCIDRs("10.0.0.0/8"), Own: prefixes("10.0.0.0/8")},
			want:    []string{"10.0.0.0/8 as 240.0.0.0/8"},
		},
		"the only pool is full": {
			request: Request{Ranges: peerCIDRs("10.0.0.0/16", "fd00:1::/64"), Own: prefixes("10.0.0.0/16"),
				Pools: prefixes("100.64.0.0/17")},
			want: []string{"fd00:1::/64 as fd00:1::/64"}, err: ErrPoolsExhausted,
		},
		"invalid CIDR": {
			request: Request{Ranges: peerCIDRs("10.1.0.0/16", "0.0.0.0/0")}, err: ErrInvalidCIDR,
		},
	} {
		t.Run(name, func(t *testing.T) {
			row.request.Peer = "id"
			got, err := Allocate(row.request)
			if !errors.Is(err, row.err) || (row.err == nil && err != nil) {
				t.Errorf("error %v, want %v", err, row.err)
			}
			if diff := cmp.Diff(row.want, aliasStrings(got)); diff != "" {
				t.Errorf("aliases (-want +got):\n%s", diff)
			}
		})
	}
}

// TestAllocate_Properties: for random input, every CIDR gets an alias, no aliases overlap, the order of the inputs does
// not matter, and a second call with the first result as Previous changes nothing.
func TestAllocate_Properties(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for i := range 500 {
		own := merged(randomCIDRs(random, random.IntN(8)))
		r := Request{
			Peer: fmt.Sprint("id-", i), Ranges: randomCIDRs(random, random.IntN(20)), Own: own,
			Used:   merged(randomCIDRs(random, random.IntN(20))),
			Routed: merged(randomCIDRs(random, random.IntN(4))),
		}
		got, err := Allocate(r)
		if err != nil {
			t.Fatal(err)
		}
		checkInvariants(t, r, got)

		shuffled := r
		shuffled.Ranges = shuffle(random, r.Ranges)
		shuffled.Own = shuffle(random, r.Own)
		shuffled.Used = shuffle(random, r.Used)
		if again, _ := Allocate(shuffled); !slices.Equal(got, again) {
			t.Fatalf("in another order: %v, want %v", aliasStrings(again), aliasStrings(got))
		}
		restarted := shuffled
		restarted.Previous = shuffle(random, got)
		if again, _ := Allocate(restarted); !slices.Equal(got, again) {
			t.Fatalf("after a restart: %v, want %v", aliasStrings(again), aliasStrings(got))
		}
		fewer := restarted
		fewer.Used = nil // other peers were removed
		if again, _ := Allocate(fewer); !slices.Equal(got, again) {
			t.Fatalf("after other peers were removed: %v, want %v", aliasStrings(again), aliasStrings(got))
		}
	}
}

func shuffle[T any](random *rand.Rand, list []T) []T {
	out := slices.Clone(list)
	random.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

// checkInvariants checks the properties that every result of Allocate must have.
func checkInvariants(t *testing.T, r Request, got []Alias) {
	t.Helper()
	if len(got) != len(r.Ranges) {
		t.Fatalf("%d of %d CIDRs have an alias", len(got), len(r.Ranges))
	}

	for i, a := range got {
		if !isValidAlias(a) || a.As != a.As.Masked() || invalidReason(a.As) != "" {
			t.Fatalf("%s has the invalid alias %s", a.Range, a.As)
		}
		if other := firstOverlap(slices.Concat(r.Own, r.Used, r.Routed), a.As); other != nil {
			t.Fatalf("%s maps to %s, which overlaps %s", a.Range, a.As, other)
		}

		for _, b := range got[:i] {
			if a.As.Overlaps(b.As) {
				t.Fatalf("aliases overlap: %s maps to %s and %s to %s", a.Range, a.As, b.Range, b.As)
			}
		}

		always := slices.ContainsFunc(r.Ranges, func(cidr PeerCIDR) bool { return cidr.Prefix == a.Range && cidr.AlwaysAlias })
		unapproved := slices.ContainsFunc(r.Ranges, func(cidr PeerCIDR) bool { return cidr.Prefix == a.Range && cidr.Unapproved })
		before := slices.ContainsFunc(r.Previous, func(p Alias) bool { return p.As == p.Range && Contains(p.Range, a.Range) })
		if a.As == a.Range && (always || (unapproved && !before)) {
			t.Fatalf("%s is not translated", a.Range)
		}
	}
}

// testCluster is a cluster in a full mesh of peerings.
type testCluster struct {
	id      string
	cidrs   []PeerCIDR
	aliases map[string][]Alias // by peer ID
}

func (c *testCluster) own() []netip.Prefix { return merged(c.cidrs) }

// reconcile allocates aliases for one peer, avoiding those of the other peers, as the controller does.
func (c *testCluster) reconcile(t *testing.T, peer *testCluster) {
	t.Helper()
	r := Request{Peer: peer.id, Ranges: peer.cidrs, Own: c.own(), Previous: c.aliases[peer.id]}
	for id, aliases := range c.aliases {
		for _, a := range aliases {
			if id != peer.id {
				r.Used = append(r.Used, a.As)
			}
		}
	}

	got, err := Allocate(r)
	if err != nil {
		t.Fatal(err)
	}

	checkInvariants(t, r, got)
	c.aliases[peer.id] = got
}

// TestAllocate_SeveralClusters: regardless of the order of peering and of later CIDR changes, every peer address maps
// to a unique local address and back.
func TestAllocate_SeveralClusters(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for range 100 {
		clusters := make([]*testCluster, 2+random.IntN(4))
		for i := range clusters {
			clusters[i] = &testCluster{id: fmt.Sprint("id-", random.Uint64()),
				cidrs: randomCIDRs(random, 1+random.IntN(6)), aliases: map[string][]Alias{}}
		}

		for range 3 * len(clusters) * len(clusters) {
			a := clusters[random.IntN(len(clusters))]
			b := clusters[random.IntN(len(clusters))]
			if a != b {
				a.reconcile(t, b)
			}
			if random.IntN(10) == 0 {
				a.cidrs = randomCIDRs(random, 1+random.IntN(6))
			}
		}

		for range 2 { // the next reconcile replaces aliases that overlap newer CIDRs
			for _, a := range clusters {
				for _, b := range clusters {
					if a != b {
						a.reconcile(t, b)
					}
				}
			}
		}

		for _, a := range clusters {
			checkUnambiguous(t, random, a, clusters)
		}
	}
}

// checkUnambiguous checks that in cluster a, peer addresses collide neither with each other nor with local addresses.
func checkUnambiguous(t *testing.T, random *rand.Rand, a *testCluster, all []*testCluster) {
	t.Helper()
	var seen []netip.Prefix
	for _, b := range all {
		if a == b {
			continue
		}

		table, err := NewTable(a.aliases[b.id])
		if err != nil {
			t.Fatal(err)
		}

		for _, r := range b.cidrs {
			remote := randomAddr(random, r.Prefix)
			local, ok := table.Map(remote)
			if back, _ := table.MapBack(local); !ok || back != remote {
				t.Fatalf("%s of %s is %s in %s, and back %s", remote, b.id, local, a.id, back)
			}
			if firstOverlap(a.own(), netip.PrefixFrom(local, local.BitLen())) != nil {
				t.Fatalf("%s of %s maps to the local address %s in %s", remote, b.id, local, a.id)
			}
		}

		for _, e := range a.aliases[b.id] {
			if firstOverlap(seen, e.As) != nil {
				t.Fatalf("%s has overlapping aliases at %s", a.id, e.As)
			}
			seen = append(seen, e.As)
		}
	}
}

// TestAllocate_ManyPeers: the default pools fit 250 peers that all have the same CIDRs as the local cluster.
func TestAllocate_ManyPeers(t *testing.T) {
	same := peerCIDRs("10.244.0.0/16", "!192.168.1.0/24", "!10.96.0.1/32")
	own := prefixes("10.244.0.0/16", "10.96.0.0/12", "192.168.1.0/24")
	var used []netip.Prefix
	for i := range 250 {
		got, err := Allocate(Request{Peer: fmt.Sprint("id-", i), Ranges: same, Own: own, Used: used})
		if err != nil {
			t.Fatalf("peer %d: %v", i, err)
		}

		for _, a := range got {
			if firstOverlap(slices.Concat(used, own), a.As) != nil {
				t.Fatalf("peer %d: %s as %s overlaps", i, a.Range, a.As)
			}
			used = append(used, a.As)
		}
	}
}

// FuzzAllocate checks the invariants of Allocate on random input.
func FuzzAllocate(f *testing.F) {
	f.Add(uint64(1), uint64(2))
	f.Fuzz(func(t *testing.T, a, b uint64) {
		random := rand.New(rand.NewPCG(a, b))
		r := Request{Peer: "id", Ranges: randomCIDRs(random, random.IntN(16)), Own: merged(randomCIDRs(random, random.IntN(16)))}
		got, err := Allocate(r)
		if err != nil {
			t.Fatal(err)
		}
		checkInvariants(t, r, got)
	})
}
