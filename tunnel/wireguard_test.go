//go:build linux

package tunnel

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// TestPeerChanges_Endpoint: a peer keeps the address that its packets come from, but for a relay that is not used any more.
func TestPeerChanges_Endpoint(t *testing.T) {
	peer, relay, other := netip.MustParseAddrPort("192.0.2.1:51820"), netip.MustParseAddrPort("127.0.0.1:4001"), netip.MustParseAddrPort("127.0.0.1:4002")
	for name, row := range map[string]struct {
		told []netip.AddrPort // one after the other; the last is wanted still
		at   string
		want bool // the endpoint is set again
	}{
		"where it was told":                         {told: []netip.AddrPort{peer}, at: "192.0.2.1:51820"},
		"the peer has moved":                        {told: []netip.AddrPort{peer}, at: "198.51.100.7:4711"},
		"it comes through a relay of the peer":      {told: []netip.AddrPort{peer}, at: "127.0.0.1:4001"},
		"late packets led it back to the relay":     {told: []netip.AddrPort{relay, peer}, at: "127.0.0.1:4001", want: true},
		"moved after the relay":                     {told: []netip.AddrPort{relay, peer}, at: "198.51.100.7:4711"},
		"late packets led it back to another":       {told: []netip.AddrPort{relay, other}, at: "127.0.0.1:4001", want: true},
		"the relay is in use again":                 {told: []netip.AddrPort{relay, peer, relay}, at: "127.0.0.1:4001"},
		"over a relay, and the peer itself is near": {told: []netip.AddrPort{relay}, at: "192.0.2.1:51820"},
	} {
		t.Run(name, func(t *testing.T) {
			key, sent := wgtypes.Key{1}, map[wgtypes.Key]told{}
			for _, endpoint := range row.told {
				sent[key] = sent[key].then(endpoint)
			}
			have := wgtypes.Peer{PublicKey: key, Endpoint: net.UDPAddrFromAddrPort(netip.MustParseAddrPort(row.at)), PersistentKeepaliveInterval: keepalive}
			changes := peerChanges([]wgtypes.Peer{have}, []DevicePeer{{Key: key, Endpoint: row.told[len(row.told)-1]}}, sent)
			if again := len(changes) == 1 && changes[0].Endpoint != nil; again != row.want || len(changes) > 1 {
				t.Errorf("told %v, at %s: changes %+v", row.told, row.at, changes)
			}
		})
	}
}

// TestAgreedSince: the session that another gateway has just begun is not taken for that of the silent one.
func TestAgreedSince(t *testing.T) {
	silent := time.Now()
	for name, row := range map[string]struct {
		have []wgtypes.Peer
		want bool
	}{
		"no session yet":       {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1}}}},
		"the silent one's":     {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1}, LastHandshakeTime: silent.Add(-time.Second)}}},
		"another gateway's":    {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1}, LastHandshakeTime: silent.Add(time.Second)}}, want: true},
		"that of another peer": {have: []wgtypes.Peer{{PublicKey: wgtypes.Key{1}}, {PublicKey: wgtypes.Key{2}, LastHandshakeTime: silent.Add(time.Second)}}},
	} {
		if got := agreedSince(row.have, wgtypes.Key{1}, silent); got != row.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// TestLastSeen: a silent peer is looked for where it was, not where it was thought to be.
func TestLastSeen(t *testing.T) {
	const told, other, relay = "192.0.2.1:51820", "192.0.2.2:51820", "127.0.0.1:4711"
	for name, row := range map[string]struct{ told, seen, want string }{
		"it has never been seen":          {told, "", told},
		"it is where it was told":         {told, told, told},
		"another gateway answered":        {told, other, other},
		"the way leads by a relay now":    {relay, other, relay},
		"the way led by a relay":          {told, relay, told},
		"nobody knows where, but it does": {"", other, ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := DevicePeer{Key: wgtypes.Key{1}}
			if row.told != "" {
				p.Endpoint = netip.MustParseAddrPort(row.told)
			}
			have := []wgtypes.Peer{{PublicKey: wgtypes.Key{2}, Endpoint: net.UDPAddrFromAddrPort(netip.MustParseAddrPort("192.0.2.9:1"))}, {PublicKey: wgtypes.Key{1}}}
			if row.seen != "" {
				have[1].Endpoint = net.UDPAddrFromAddrPort(netip.MustParseAddrPort(row.seen))
			}
			got := ""
			if at := lastSeen(have, p); at.IsValid() {
				got = at.String()
			}
			if got != row.want {
				t.Errorf("%q, want %q", got, row.want)
			}
		})
	}
}
