//go:build linux

package tunnel

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// TestPeerChanges_Endpoint checks that a peer keeps the endpoint that it roamed to, unless that is a relay no longer in
// use.
func TestPeerChanges_Endpoint(t *testing.T) {
	peer := netip.MustParseAddrPort("192.0.2.1:51820")
	relay := netip.MustParseAddrPort("127.0.0.1:4001")
	other := netip.MustParseAddrPort("127.0.0.1:4002")
	for name, row := range map[string]struct {
		configured []netip.AddrPort // in order; the last is the desired endpoint
		current    string
		want       bool // the endpoint is set again
	}{
		"at the configured endpoint":             {configured: []netip.AddrPort{peer}, current: "192.0.2.1:51820"},
		"roamed":                                 {configured: []netip.AddrPort{peer}, current: "198.51.100.7:4711"},
		"roamed to an inbound relay connection":  {configured: []netip.AddrPort{peer}, current: "127.0.0.1:4001"},
		"roamed back to the previous relay":      {configured: []netip.AddrPort{relay, peer}, current: "127.0.0.1:4001", want: true},
		"roamed after leaving a relay":           {configured: []netip.AddrPort{relay, peer}, current: "198.51.100.7:4711"},
		"roamed back after a change of relay":    {configured: []netip.AddrPort{relay, other}, current: "127.0.0.1:4001", want: true},
		"the relay is in use again":              {configured: []netip.AddrPort{relay, peer, relay}, current: "127.0.0.1:4001"},
		"roamed from the relay to a direct path": {configured: []netip.AddrPort{relay}, current: "192.0.2.1:51820"},
	} {
		t.Run(name, func(t *testing.T) {
			key := wgtypes.Key{1}
			endpoints := map[wgtypes.Key]configuredEndpoint{}
			for _, endpoint := range row.configured {
				endpoints[key] = endpoints[key].update(endpoint)
			}

			have := wgtypes.Peer{PublicKey: key, Endpoint: net.UDPAddrFromAddrPort(netip.MustParseAddrPort(row.current)),
				PersistentKeepaliveInterval: keepaliveInterval}
			changes := peerChanges([]wgtypes.Peer{have},
				[]DevicePeer{{Key: key, Endpoint: row.configured[len(row.configured)-1]}}, endpoints)
			if again := len(changes) == 1 && changes[0].Endpoint != nil; again != row.want || len(changes) > 1 {
				t.Errorf("configured %v, current %s: unexpected changes %+v", row.configured, row.current, changes)
			}
		})
	}
}

// TestHasHandshakeSince checks that a new gateway's session is not mistaken for that of the failed one.
func TestHasHandshakeSince(t *testing.T) {
	failedAt := time.Now()
	for name, row := range map[string]struct {
		have []wgtypes.Peer
		want bool
	}{
		"no session yet": {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1}}}},
		"session with the failed gateway": {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1},
			LastHandshakeTime: failedAt.Add(-time.Second)}}},
		"session with a new gateway": {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1},
			LastHandshakeTime: failedAt.Add(time.Second)}}, want: true},
		"session with another peer": {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1}},
			{PublicKey: wgtypes.Key{2}, LastHandshakeTime: failedAt.Add(time.Second)}}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := hasHandshakeSince(row.have, wgtypes.Key{1}, failedAt); got != row.want {
				t.Errorf("%s: got %t, want %t", name, got, row.want)
			}
		})
	}
}

// TestRenewalEndpoint checks that a renewal prefers the peer's last seen endpoint to the configured one.
func TestRenewalEndpoint(t *testing.T) {
	const (
		configured = "192.0.2.1:51820"
		other      = "192.0.2.2:51820"
		relay      = "127.0.0.1:4711"
	)

	for name, row := range map[string]struct{ configured, seen, want string }{
		"never seen":                      {configured, "", configured},
		"seen at the configured endpoint": {configured, configured, configured},
		"another gateway answered":        {configured, other, other},
		"a relay is configured":           {relay, other, relay},
		"last seen at a relay":            {configured, relay, configured},
		"no endpoint is configured":       {"", other, ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := DevicePeer{Key: wgtypes.Key{1}}
			if row.configured != "" {
				p.Endpoint = netip.MustParseAddrPort(row.configured)
			}

			have := []wgtypes.Peer{{PublicKey: wgtypes.Key{2},
				Endpoint: net.UDPAddrFromAddrPort(netip.MustParseAddrPort("192.0.2.9:1"))}, {PublicKey: wgtypes.Key{1}}}
			if row.seen != "" {
				have[1].Endpoint = net.UDPAddrFromAddrPort(netip.MustParseAddrPort(row.seen))
			}

			got := ""
			if endpoint := renewalEndpoint(have, p); endpoint.IsValid() {
				got = endpoint.String()
			}
			if got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
