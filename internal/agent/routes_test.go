//go:build linux

package agent

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/peering/view"
)

// TestExternalRoutes checks that routes to the cluster's own nodes and pods, and the parts of a split default route,
// are skipped.
func TestExternalRoutes(t *testing.T) {
	nodes := []view.Node{
		{Name: "a", Addrs: []netip.Addr{netip.MustParseAddr("192.168.1.10")},
			PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/24")}},
		{Name: "b", Addrs: []netip.Addr{netip.MustParseAddr("192.168.1.11"), netip.MustParseAddr("fd00:a::11")},
			PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")}},
	}

	for name, row := range map[string]struct{ routes, want string }{
		"no routes":                       {"", ""},
		"internal routes":                 {"192.168.1.0/24 192.168.1.11/32 10.244.1.0/24 10.244.0.7/32 fd00:a::/64 127.0.0.0/8 169.254.0.0/16 fe80::/64", ""},
		"a supernet of the nodes' subnet": {"192.168.0.0/16", "192.168.0.0/16"},
		"corporate networks":              {"10.101.77.0/24 10.101.76.0/24 100.64.0.0/10", "10.101.76.0/23 100.64.0.0/10"},
		"host routes":                     {"100.101.1.7/32 100.101.1.9/32", "100.101.1.0/24"},
		"a split default route":           {"0.0.0.0/1 128.0.0.0/1 2000::/3", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var routes []netip.Prefix
			for _, text := range strings.Fields(row.routes) {
				routes = append(routes, netip.MustParsePrefix(text))
			}
			if diff := cmp.Diff(row.want, strings.Trim(fmt.Sprint(externalRoutes(routes, nodes, nil)), "[]")); diff != "" {
				t.Errorf("routes (-want +got):\n%s", diff)
			}
		})
	}
}
