package address

import (
	"net/netip"
	"testing"
)

func TestAllocate_ResizedCIDR(t *testing.T) {
	for name, row := range map[string]struct {
		previous, as, cidr string
		moves              int
	}{
		"narrowed":               {"10.0.0.0/20", "100.80.16.0/20", "10.0.3.0/24", 0},
		"narrowed, untranslated": {"10.0.0.0/20", "10.0.0.0/20", "10.0.3.0/24", 0},
		"widened":                {"10.0.3.0/24", "100.80.19.0/24", "10.0.0.0/20", 0},
		"widened, misaligned":    {"10.0.3.0/24", "100.80.20.0/24", "10.0.0.0/20", 1},
		"widened, not accepted":  {"10.0.3.0/24", "10.0.3.0/24", "10.0.0.0/20", 1},
	} {
		t.Run(name, func(t *testing.T) {
			previous := []Alias{{netip.MustParsePrefix(row.previous), netip.MustParsePrefix(row.as)}}
			cidr := PeerCIDR{Prefix: netip.MustParsePrefix(row.cidr), Unapproved: true}
			got, err := Allocate(Request{Previous: previous, Ranges: []PeerCIDR{cidr}})
			if err != nil || len(Moves(previous, got)) != row.moves {
				t.Errorf("got %v and the error %v, want %d moves", got, err, row.moves)
			}
		})
	}
}
