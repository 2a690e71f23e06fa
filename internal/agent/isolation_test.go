//go:build linux

package agent

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/view"
)

func TestBlockedPort(t *testing.T) {
	for name, row := range map[string]struct {
		holder                                 string
		gatewayAnswers, peerAnswers, noSamples bool
		want                                   string
	}{
		"the VXLAN port is closed":             {holder: "gateway", want: "UDP 5380"},
		"the membership port is closed":        {want: "TCP and UDP 7947"},
		"only the tunnel is down":              {holder: "gateway", gatewayAnswers: true},
		"a host firewall drops only the probe": {holder: "gateway", peerAnswers: true},
		"the peer has named no nodes":          {holder: "gateway", noSamples: true},
		"the node holds a slot":                {holder: "worker"},
	} {
		t.Run(name, func(t *testing.T) {
			peer := view.Peer{Remote: []address.Alias{{Range: netip.MustParsePrefix("10.0.0.0/24"), As: netip.MustParsePrefix("100.64.0.0/24")}}}
			if !row.noSamples {
				peer.SampleNodes = []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")}
			}

			s := view.Snapshot{Slots: 1, Peers: []view.Peer{peer}, Nodes: []view.Node{
				{Name: "gateway", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}},
				{Name: "worker", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.2")}},
			}}
			check := gatewayCheck{
				gossipPort: 7947,
				reachesNode: func(_ context.Context, node netip.Addr) bool {
					return row.gatewayAnswers && node.String() == "192.0.2.1"
				},
				reachesPeerNode: func(_ context.Context, _, node netip.Addr) bool {
					return row.peerAnswers && node.String() == "100.64.0.2"
				},
			}
			if got := check.blockedPort(t.Context(), s, localState{self: "worker", holders: []string{row.holder}}); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// The Lease is held exactly while every check has failed for the grace period, even if responses to writes are lost.
func TestIsolation_FollowsTheChecks(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	now := time.Unix(1_800_000_000, 0)
	var state isolation
	var lease string
	var renewed time.Time
	for period := range 1000 {
		port := []string{"", "UDP 5380"}[period%2]
		start := now
		for range 1 + random.IntN(30) {
			written := state.observe(port, now)
			if written {
				lease = port
				renewed = now
			}
			if written && random.IntN(3) > 0 {
				state.recordReport(port, now)
			}

			got := lease != "" && now.Sub(renewed) <= isolationRenewInterval
			want := port != "" && now.Sub(start) >= view.IsolationGracePeriod
			if got != want {
				t.Fatalf("after %s of %q, the Lease has had %q for %s", now.Sub(start), port, lease, now.Sub(renewed))
			}
			now = now.Add(isolationProbeInterval)
		}
	}
}

func TestIsolation_AfterARestart(t *testing.T) {
	var state isolation
	now := time.Now()
	if state.observe("UDP 5380", now) {
		t.Error("the first failed check changes the Lease")
	}
	if !state.observe("", now) {
		t.Error("the Lease of the previous agent is not released")
	}

	state.recordReport("", now)
	if state.observe("", now.Add(time.Hour)) {
		t.Error("a healthy node keeps writing")
	}
}
