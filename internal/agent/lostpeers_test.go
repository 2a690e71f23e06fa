//go:build linux

package agent

import (
	"net/netip"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/view"
)

// TestLostPeers checks that connections to a lost peer are flushed three times, and those to other peers never.
func TestLostPeers(t *testing.T) {
	alias := address.Alias{Range: netip.MustParsePrefix("10.1.0.0/16"), As: netip.MustParsePrefix("100.64.0.0/16")}
	peers := func(lost bool) view.Snapshot {
		return view.Snapshot{Peers: []view.Peer{
			{Name: "west", Exchanges: true, Lost: lost, Remote: []address.Alias{alias}}, {Name: "far", Exchanges: true},
			{Name: "old", Lost: lost},
		}}
	}

	l := newLostPeers()
	start := time.Now()
	countFlushes := func(s view.Snapshot, from, to time.Duration) int {
		n := 0
		for at := from; at < to; at += 100 * time.Millisecond {
			l.update(s, start.Add(at))
			select {
			case cidrs := <-l.queue:
				n++
				if len(cidrs) != 1 || cidrs[0] != alias.As {
					t.Errorf("CIDRs %v, want %s", cidrs, alias.As)
				}
			default:
			}
		}

		return n
	}

	if n := countFlushes(peers(false), 0, time.Second); n != 0 {
		t.Errorf("%d flushes while no peer was lost", n)
	}
	if n := countFlushes(peers(true), time.Second, time.Minute); n != 3 {
		t.Errorf("%d flushes for one loss, want 3", n)
	}

	countFlushes(peers(false), time.Minute, 2*time.Minute)
	if n := countFlushes(peers(true), 2*time.Minute, 3*time.Minute); n != 3 {
		t.Errorf("%d flushes for the next loss, want 3", n)
	}
}
