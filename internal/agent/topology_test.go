//go:build linux

package agent

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

// TestIsInitiator_BothSidesAgree checks that exactly one side initiates, and that it knows the other's endpoint if
// either side does.
func TestIsInitiator_BothSidesAgree(t *testing.T) {
	const (
		a = "id-a"
		b = "id-b"
	)
	for _, aAnnounces := range []bool{true, false} {
		for _, bAnnounces := range []bool{true, false} {
			atA := view.Peer{ClusterID: b, Slots: []view.PeerSlot{{OurEndpoints: aAnnounces, UDP: endpointsIf(bAnnounces)}}}
			atB := view.Peer{ClusterID: a, Slots: []view.PeerSlot{{OurEndpoints: bAnnounces, UDP: endpointsIf(aAnnounces)}}}
			first := isInitiator(a, atA, 0)
			second := isInitiator(b, atB, 0)
			if first == second {
				t.Errorf("a announces %v, b announces %v: a initiates %v, b initiates %v; want exactly one", aAnnounces,
					bAnnounces, first, second)
			}
			if (first && !bAnnounces && aAnnounces) || (second && !aAnnounces && bAnnounces) {
				t.Errorf("a announces %v, b announces %v: the initiator knows no endpoint", aAnnounces, bAnnounces)
			}
		}
	}
}

func endpointsIf(advertised bool) []string {
	if advertised {
		return []string{"192.0.2.1:51820"}
	}
	return nil
}

// TestWithPreviousKeys checks that a gateway keeps its previous keys until it has read the current ones, and that other
// nodes keep none.
func TestWithPreviousKeys(t *testing.T) {
	peers := []view.Peer{{Name: "west"}}
	before := view.Snapshot{Keys: []string{"old"}}
	for name, row := range map[string]struct {
		keys     []string
		gateway  bool
		peers    []view.Peer
		want     string
		eligible []string
	}{
		"not read yet":        {nil, true, peers, "[old]", []string{"one", "two"}},
		"read":                {[]string{"new"}, true, peers, "[new]", []string{"one", "two"}},
		"no longer a gateway": {nil, false, peers, "[]", []string{"two"}},
		"no tunnel left":      {nil, true, nil, "[]", []string{"two"}},
	} {
		t.Run(name, func(t *testing.T) {
			current := withPreviousKeys(view.Snapshot{Keys: row.keys, Peers: row.peers,
				Nodes: []view.Node{{Name: "one", Gateway: row.gateway}, {Name: "two", Gateway: true}}}, before, "one")
			if got := fmt.Sprint(current.Keys); got != row.want {
				t.Errorf("%s: keys %s, want %s", name, got, row.want)
			}
			if diff := cmp.Diff(row.eligible, eligibleGateways(current, "one")); diff != "" {
				t.Errorf("%s: gateways (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestAliasOf(t *testing.T) {
	remote := []address.Alias{
		{Range: netip.MustParsePrefix("192.0.2.0/24"), As: netip.MustParsePrefix("100.64.7.0/24")},
		{Range: netip.MustParsePrefix("10.0.0.0/11"), As: netip.MustParsePrefix("10.32.0.0/11")},
		{Range: netip.MustParsePrefix("fd00:1::/48"), As: netip.MustParsePrefix("fd00:2::/48")},
	}

	for in, want := range map[string]string{
		"192.0.2.200": "100.64.7.200", "10.31.255.254": "10.63.255.254", "10.0.0.0": "10.32.0.0",
		"fd00:1:0:5::9": "fd00:2:0:5::9", "198.51.100.1": "invalid IP",
	} {
		t.Run(in, func(t *testing.T) {
			got, _ := aliasOf(remote, netip.MustParseAddr(in))
			if got.String() != want {
				t.Errorf("alias of %s is %s, want %s", in, got, want)
			}
		})
	}
}

func TestProbeTargets(t *testing.T) {
	s := view.Snapshot{
		ClusterID: "id-a", Slots: 2,
		Nodes: []view.Node{{Name: "one", Addrs: addrs("192.0.2.1")}, {Name: "two", Addrs: addrs("192.0.2.2")}},
		Peers: []view.Peer{{
			Name: "b", ClusterID: "id-b", Slots: []view.PeerSlot{{UDP: endpointsIf(true)}, {UDP: endpointsIf(true)}},
			Remote:      []address.Alias{{Range: netip.MustParsePrefix("203.0.113.0/24"), As: netip.MustParsePrefix("100.64.1.0/24")}},
			SampleNodes: addrs("203.0.113.1", "203.0.113.2"),
		}},
	}

	got := probeTargets(s, localState{self: "two", holders: []string{"one", "two"}}, func(probe.Key) int { return 1420 })
	want := []probe.Target{
		{Key: probe.Key{Peer: "b", Slot: 1}, Local: tunnel.SlotAddr("id-a", 1), Remote: tunnel.SlotAddr("id-b", 1),
			Initiate: true, MaxMTU: 1420},
		{Key: probe.Key{Peer: "b", Slot: -1}, Local: netip.MustParseAddr("192.0.2.2"),
			Remote: netip.MustParseAddr("100.64.1.2"), Initiate: true},
	}

	if diff := cmp.Diff(want, got, cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
		t.Errorf("targets (-want +got):\n%s", diff)
	}
}

func addrs(texts ...string) []netip.Addr {
	var out []netip.Addr
	for _, text := range texts {
		out = append(out, netip.MustParseAddr(text))
	}
	return out
}
