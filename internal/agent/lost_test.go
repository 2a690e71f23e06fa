//go:build linux

package agent

import (
	"net/netip"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/view"
)

// TestLostPeers: connections to a lost peer are forgotten three times, and those to others never.
func TestLostPeers(t *testing.T) {
	seen := address.Alias{Range: netip.MustParsePrefix("10.1.0.0/16"), As: netip.MustParsePrefix("100.64.0.0/16")}
	peers := func(lost bool) view.Snapshot {
		return view.Snapshot{Peers: []view.Peer{
			{Name: "west", Exchanges: true, Lost: lost, Remote: []address.Alias{seen}}, {Name: "far", Exchanges: true}, {Name: "old", Lost: lost},
		}}
	}
	l, began := newLostPeers(), time.Now()
	times := func(s view.Snapshot, from, to time.Duration) int {
		n := 0
		for at := from; at < to; at += 100 * time.Millisecond {
			l.look(s, began.Add(at))
			select {
			case ranges := <-l.todo:
				if n++; len(ranges) != 1 || ranges[0] != seen.As {
					t.Errorf("ranges %v, want %s", ranges, seen.As)
				}
			default:
			}
		}
		return n
	}
	if n := times(peers(false), 0, time.Second); n != 0 {
		t.Errorf("%d times while nothing was lost", n)
	}
	if n := times(peers(true), time.Second, time.Minute); n != 3 {
		t.Errorf("%d times for one loss, want 3", n)
	}
	times(peers(false), time.Minute, 2*time.Minute)
	if n := times(peers(true), 2*time.Minute, 3*time.Minute); n != 3 {
		t.Errorf("%d times for the next loss, want 3", n)
	}
}
