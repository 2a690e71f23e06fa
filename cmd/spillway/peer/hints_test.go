package peer

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

func TestHintAdvice(t *testing.T) {
	virtual := clustertest.RealNode("spillway-cloud")
	plain := clustertest.RealNode("a")
	for name, row := range map[string]struct {
		nodes []corev1.Node
		want  string
	}{
		"no node has the label": {[]corev1.Node{plain, virtual},
			"kubectl --context home label node spillway-cloud node-role.kubernetes.io/master="},
		"a node of the cluster has it": {[]corev1.Node{clustertest.RealNode("a", clustertest.Labelled(masterLabel, "")),
			virtual}, "trafficDistribution"},
		"the virtual node has it": {[]corev1.Node{plain,
			clustertest.RealNode("spillway-cloud", clustertest.Labelled(masterLabel, ""))}, ""},
		"both, as on old installations": {[]corev1.Node{clustertest.RealNode("a", clustertest.Labelled(masterLabel, "")),
			clustertest.RealNode("spillway-cloud", clustertest.Labelled(masterLabel, ""))}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := hintAdvice(row.nodes, "spillway-cloud",
				cluster.KubeconfigRef{Context: "home"}); (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
				t.Errorf("%s: got %q, want %q", name, got, row.want)
			}
		})
	}
}

func TestCheckRouteOverlaps(t *testing.T) {
	pods := func(cidrs ...string) func(*corev1.Node) { return func(n *corev1.Node) { n.Spec.PodCIDRs = cidrs } }
	remoteNodes := []corev1.Node{clustertest.RealNode("a", pods("10.8.0.0/24", "fd00:8::/64")),
		clustertest.RealNode("b", pods("10.8.1.0/24"))}
	for name, row := range map[string]struct {
		routes string
		want   string // part of the finding; empty means no finding
	}{
		"no routes":                         {"", ""},
		"a route elsewhere":                 {"10.9.0.0/16", ""},
		"a host route inside a pod CIDR":    {"10.8.1.7/32", "10.8.1.0/24 (10.8.1.7/32)"},
		"a route that covers all pod CIDRs": {"10.8.0.0/16", "10.8.0.0/24 (10.8.0.0/16); 10.8.1.0/24 (10.8.0.0/16)"},
		"IPv6":                              {"fd00::/16", "fd00:8::/64 (fd00::/16)"},
	} {
		t.Run(name, func(t *testing.T) {
			var routes []netip.Prefix
			if row.routes != "" {
				routes = append(routes, netip.MustParsePrefix(row.routes))
			}

			var got string
			for _, finding := range checkRouteOverlaps("home", routes, "cloud", remoteNodes) {
				got += finding.String()
			}

			if (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
				t.Errorf("%s: got %q, want %q", name, got, row.want)
			}
		})
	}
}
