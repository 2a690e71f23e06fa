//go:build linux

package tunnel

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
)

// TestAttempts: only connections go that wait for an answer of a lost peer, and that a Service has led there.
func TestAttempts(t *testing.T) {
	const established = 3
	lost := attempts{netip.MustParsePrefix("100.64.0.0/16")}
	for name, row := range map[string]struct {
		to, end string
		state   uint8
		want    bool
	}{
		"by a Service":      {"10.96.0.9", "100.64.0.1", synSent, true},
		"straight":          {"100.64.0.1", "100.64.0.1", synSent, false},
		"answered":          {"10.96.0.9", "100.64.0.1", established, false},
		"to another peer":   {"10.96.0.9", "100.65.0.1", synSent, false},
		"to a pod of home":  {"10.96.0.9", "10.1.0.1", synSent, false},
		"without a state":   {"10.96.0.9", "100.64.0.1", 0, false},
		"of another family": {"fd00::9", "fd00::1", synSent, false},
	} {
		t.Run(name, func(t *testing.T) {
			flow := &netlink.ConntrackFlow{ProtoInfo: &netlink.ProtoInfoTCP{State: row.state}}
			flow.Forward.DstIP, flow.Reverse.SrcIP = net.ParseIP(row.to), net.ParseIP(row.end)
			if got := lost.MatchConntrackFlow(flow); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}
