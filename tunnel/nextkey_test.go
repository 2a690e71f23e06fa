//go:build linux

package tunnel

import (
	"net"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

func TestExpandNextKeys(t *testing.T) {
	current := wgtypes.Key{1}
	next := wgtypes.Key{2}
	cidr := netip.MustParsePrefix("10.1.0.0/16")
	endpoint := netip.MustParseAddrPort("192.0.2.1:51820")
	allowed := []netip.Prefix{cidr}
	routed := []net.IPNet{*toIPNet(cidr)}
	both := []DevicePeer{{Key: current, Endpoint: endpoint, Allowed: allowed}, {Key: next, Endpoint: endpoint}}
	switched := []DevicePeer{{Key: next, Endpoint: endpoint, Allowed: allowed}}
	old := wgtypes.Peer{PublicKey: current, AllowedIPs: routed, LastHandshakeTime: time.Now()}
	for name, row := range map[string]struct {
		have []wgtypes.Peer
		want []DevicePeer
		due  bool
	}{
		"a new device":                     {want: both},
		"the next key is unused":           {have: []wgtypes.Peer{old, {PublicKey: next}}, want: both},
		"no handshake, given as the epoch": {have: []wgtypes.Peer{old, {PublicKey: next, LastHandshakeTime: time.Unix(0, 0)}}, want: both},
		"a handshake with the next key":    {have: []wgtypes.Peer{old, {PublicKey: next, LastHandshakeTime: time.Now()}}, want: switched, due: true},
		"switched, and the session reset":  {have: []wgtypes.Peer{{PublicKey: next, AllowedIPs: routed}}, want: switched},
	} {
		t.Run(name, func(t *testing.T) {
			peers := []DevicePeer{{Key: current, NextKey: next, Endpoint: endpoint, Allowed: allowed}}
			if got := expandNextKeys(row.have, peers); !reflect.DeepEqual(got, row.want) {
				t.Errorf("%s: peers %v, want %v", name, got, row.want)
			}
			if due := needsKeySwitch(row.have, peers); due != row.due {
				t.Errorf("%s: switch due %v, want %v", name, due, row.due)
			}
		})
	}
}
