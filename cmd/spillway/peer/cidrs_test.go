package peer

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// podNetwork returns a network with these pod CIDRs and one node CIDR.
func podNetwork(cidrs ...string) *v1alpha1.ClusterNetwork {
	n := &v1alpha1.ClusterNetwork{Ranges: []v1alpha1.NetworkRange{{CIDR: "192.168.7.0/24", Kind: v1alpha1.RangeNodes}}}
	for _, r := range cidrs {
		n.Ranges = append(n.Ranges, v1alpha1.NetworkRange{CIDR: r, Kind: v1alpha1.RangePods})
	}
	return n
}

func TestAcceptFreeCIDRs(t *testing.T) {
	for name, row := range map[string]struct {
		local, remote *v1alpha1.ClusterNetwork
		before        []string
		routes        []netip.Prefix
		want          []string
	}{
		"free": {podNetwork("10.1.0.0/16"), podNetwork("10.2.0.0/16", "10.3.0.0/16"), nil, nil,
			[]string{"10.2.0.0/16", "10.3.0.0/16"}},
		"overlaps a local CIDR": {podNetwork("10.1.0.0/16"), podNetwork("10.1.128.0/17"), nil, nil, nil},
		"a node has a route there": {podNetwork("10.1.0.0/16"), podNetwork("10.2.0.0/16"), nil,
			[]netip.Prefix{netip.MustParsePrefix("10.2.77.0/24")}, nil},
		"accepted already": {podNetwork("10.1.0.0/16"), podNetwork("10.2.0.0/16"), []string{"10.2.0.0/16"}, nil, nil},
		"a new CIDR": {podNetwork("10.1.0.0/16"), podNetwork("10.2.0.0/16", "10.3.0.0/16"),
			[]string{"10.2.0.0/16"}, nil, []string{"10.2.0.0/16", "10.3.0.0/16"}},
		"local network unknown": {nil, podNetwork("10.2.0.0/16"), nil, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{AcceptedRanges: row.before}}}
			if row.local != nil {
				p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: row.local}
			}
			if diff := cmp.Diff(row.want, acceptFreeCIDRs(p, row.remote, row.routes)); diff != "" {
				t.Errorf("accepted (-want +got):\n%s", diff)
			}
		})
	}
}

// Each cluster receives the other's network, and accepts the pod CIDRs that its node routes do not overlap.
func TestWaitForNetworks_AcceptsFreeCIDRs(t *testing.T) {
	p := clustertest.New(t)
	for _, side := range []struct {
		s            *clustertest.Server
		name, routes string
		local        *v1alpha1.ClusterNetwork
	}{
		{p.Home, "cloud", `{"172.17.0.0/16":{"node":"a"}}`, podNetwork("10.1.0.0/16")},
		{p.Cloud, "home", `{"10.0.0.0/12":{"node":"a"}}`, podNetwork("10.2.0.0/16")},
	} {
		peering := v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel}}}
		peering.Name = side.name
		peering.Status.Tunnel = &v1alpha1.TunnelStatus{Local: side.local}
		data, err := json.Marshal(peering)
		if err != nil {
			t.Fatal(err)
		}

		var object map[string]any
		if err := json.Unmarshal(data, &object); err != nil {
			t.Fatal(err)
		}

		side.s.Put("/apis/spillway.dev/v1alpha1/peerings/"+side.name, object)
		side.s.Put("/apis/coordination.k8s.io/v1/namespaces/spillway-system/leases/spillway-routes", map[string]any{
			"metadata": map[string]any{"name": v1alpha1.RoutesLease, "annotations": map[string]any{v1alpha1.AnnotationRoutes: side.routes}},
		})
	}

	var out bytes.Buffer
	run := &peerRun{
		options: peerOptions{timeout: time.Minute}, steps: console.NewSteps(console.Terminal{Out: &out, Err: &out}, ""), consumer: p.Open(t,
			"home"), provider: p.Open(t, "cloud"),
		name: "cloud", consumerName: "home", consumerPeering: p.Peering(t, "home", "cloud"), providerPeering: p.Peering(t, "cloud", "home"),
	}

	if err := run.waitForNetworks(t.Context()); err != nil {
		t.Fatal(err)
	}

	atHome := p.Peering(t, "home", "cloud").Spec.Tunnel
	atCloud := p.Peering(t, "cloud", "home").Spec.Tunnel
	if diff := cmp.Diff([]string{"10.2.0.0/16"}, atHome.AcceptedRanges); diff != "" || len(atCloud.AcceptedRanges) > 0 {
		t.Errorf("home accepts (-want +got):\n%s\ncloud, whose nodes have a route there, accepts %v", diff, atCloud.AcceptedRanges)
	}
	if atHome.Remote == nil || atCloud.Remote == nil {
		t.Error("spec.tunnel.remote is missing in a cluster")
	}
}

func TestPrintRoutedCIDRs(t *testing.T) {
	p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Remote: podNetwork("10.2.0.0/16"), Aliases: []v1alpha1.Alias{
		{Range: "192.168.7.0/24", As: "100.117.64.0/24"}, {Range: "10.2.0.0/16", As: "10.2.0.0/16"},
		{Range: "10.9.0.0/16", As: "10.9.0.0/16"},
	}}}}
	var out bytes.Buffer
	run := &peerRun{steps: console.NewSteps(console.Terminal{Out: &out, Err: &out}, ""), consumer: &cluster.Cluster{Context: "home"},
		provider: &cluster.Cluster{Context: "cloud"}, consumerPeering: p}
	run.printRoutedCIDRs()

	want := "home reaches these CIDRs of cloud: 192.168.7.0/24 as 100.117.64.0/24 (nodes), 10.2.0.0/16 as itself (pods)"
	if got := strings.TrimSpace(out.String()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
