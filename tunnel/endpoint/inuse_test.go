//go:build linux

package endpoint

import (
	"net/netip"
	"testing"
)

// TestInUse checks that the reported endpoint follows WireGuard when it roams.
func TestInUse(t *testing.T) {
	const (
		first  = "192.0.2.1:51840"
		second = "192.0.2.2:51840"
		nat    = "198.51.100.7:4711"
		relay  = "127.0.0.1:4001"
	)

	udp := []target{{first, netip.MustParseAddrPort(first)}, {"gw.example.org:51840", netip.MustParseAddrPort(second)}}
	onUDP := Selection{Addr: udp[0].addr, Transport: UDP, Name: first}
	onTLS := Selection{Addr: netip.MustParseAddrPort(relay), Transport: TLS, Name: first}
	for name, row := range map[string]struct {
		selected     Selection
		down         bool
		device, want string
	}{
		"the device has no endpoint yet":          {selected: onUDP, want: "UDP " + first},
		"at the selected candidate":               {selected: onUDP, device: first, want: "UDP " + first},
		"at the selected relay":                   {selected: onTLS, device: relay, want: "TLS " + first},
		"another gateway has taken over":          {selected: onUDP, device: second, want: "UDP gw.example.org:51840"},
		"the gateway that took over has failed":   {selected: onUDP, down: true, device: second, want: "UDP gw.example.org:51840"},
		"an IPv4-mapped address":                  {selected: onUDP, device: "[::ffff:192.0.2.2]:51840", want: "UDP gw.example.org:51840"},
		"the peer sends over UDP instead of TLS":  {selected: onTLS, device: first, want: "UDP " + first},
		"the peer has connected from behind NAT":  {device: nat, want: "UDP " + nat},
		"the peer has connected over TLS":         {selected: onUDP, device: "127.0.0.1:4002", want: "TLS "},
		"the NAT's port is not shown for a fault": {selected: onUDP, down: true, device: nat, want: "UDP " + first},
	} {
		t.Run(name, func(t *testing.T) {
			c := New(Options{})
			c.entries[Key{}] = &entry{selection: row.selected, state: pathState{udp: udp, up: !row.down}}
			device, _ := netip.ParseAddrPort(row.device)
			if got := c.InUse(Key{}, device); got.Transport+" "+got.Name != row.want {
				t.Errorf("got %+v, want %q", got, row.want)
			}
		})
	}
}
