//go:build linux

package tunnel

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
)

// TestPendingFilter checks that only unanswered connections through a Service to the unreachable peer match.
func TestPendingFilter(t *testing.T) {
	const established = 3
	filter := pendingFilter{netip.MustParsePrefix("100.64.0.0/16")}
	for name, row := range map[string]struct {
		dst, endpoint string
		state         uint8
		want          bool
	}{
		"through a Service": {"10.96.0.9", "100.64.0.1", synSent, true},
		"direct":            {"100.64.0.1", "100.64.0.1", synSent, false},
		"established":       {"10.96.0.9", "100.64.0.1", established, false},
		"to another peer":   {"10.96.0.9", "100.65.0.1", synSent, false},
		"to a local pod":    {"10.96.0.9", "10.1.0.1", synSent, false},
		"without a state":   {"10.96.0.9", "100.64.0.1", 0, false},
		"another IP family": {"fd00::9", "fd00::1", synSent, false},
	} {
		t.Run(name, func(t *testing.T) {
			flow := &netlink.ConntrackFlow{ProtoInfo: &netlink.ProtoInfoTCP{State: row.state}}
			flow.Forward.DstIP = net.ParseIP(row.dst)
			flow.Reverse.SrcIP = net.ParseIP(row.endpoint)
			if got := filter.MatchConntrackFlow(flow); got != row.want {
				t.Errorf("got %v, want %v", got, row.want)
			}
		})
	}
}
