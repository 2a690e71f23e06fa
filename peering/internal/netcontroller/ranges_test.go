package netcontroller

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// newLeader returns a Controller that has just started, its established Peering, and its Events.
func newLeader() (*Controller, *v1alpha1.Peering, *[]string) {
	p := &v1alpha1.Peering{}
	p.Spec.Tunnel = &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: peeringtest.RemoteNetwork()}
	p.Status.Tunnel = &v1alpha1.TunnelStatus{Paths: []v1alpha1.TunnelPath{{Up: true}}, Local: &v1alpha1.ClusterNetwork{
		Ranges:  []v1alpha1.NetworkRange{{CIDR: "10.100.0.0/16", Kind: v1alpha1.RangePods}},
		Aliases: []v1alpha1.Alias{{Range: "10.244.0.0/16", As: "100.80.0.0/16"}},
	}}

	var events []string
	return &Controller{aliases: map[string][]address.Alias{}, cfg: Config{
		Peerings: func() []*v1alpha1.Peering { return []*v1alpha1.Peering{p} },
		Event:    func(_ *v1alpha1.Peering, _, reason, message string) { events = append(events, reason+": "+message) },
	}}, p, &events
}

func TestLocalCIDRs_ContinueFromTheStatus(t *testing.T) {
	c, p, _ := newLeader()
	p.Status.Tunnel.Local.Ranges[0].CIDR = "10.100.0.0/20"
	info := network.ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a", nil, "10.100.0.0/24")}}
	expect := func(when, want string) {
		if got := fmt.Sprint(c.localCIDRs(info).Pods); got != want {
			t.Errorf("%s: %s, want %s", when, got, want)
		}
	}

	expect("after a restart", "[10.100.0.0/20]")

	p.Status.Tunnel = nil
	expect("with a stale cache", "[10.100.0.0/20]")

	p.Spec.Tunnel = nil
	c.Forget(p.Name)
	expect("after the last tunnel", "[10.100.0.0/16]")
}

func TestLocalCIDRs_ReportsAMergeOnce(t *testing.T) {
	c, _, events := newLeader()
	var info network.ClusterNetworkInfo
	for i := range address.MaxCIDRs + 1 {
		info.Nodes = append(info.Nodes, peeringtest.NetNode("n", nil, fmt.Sprintf("10.%d.0.0/24", i)))
		c.localCIDRs(info)
	}

	c.localCIDRs(info)
	if len(*events) != 1 || !strings.HasPrefix((*events)[0], reasonCIDRsMerged) {
		t.Errorf("Events: %q", *events)
	}
}

func TestRecordAliases(t *testing.T) {
	for name, row := range map[string]struct {
		cidr, as string
		manual   bool
		want     string
	}{
		"unchanged":    {"10.244.0.0/16", "100.80.0.0/16", false, ""},
		"another CIDR": {"10.245.0.0/16", "100.90.0.0/16", false, ""},
		"narrowed":     {"10.244.8.0/24", "100.80.8.0/24", false, ""},
		"a collision":  {"10.244.0.0/16", "100.90.0.0/16", false, "from 100.80.0.0/16 to 100.90.0.0/16, because the old alias collides"},
		"edited":       {"10.244.0.0/16", "100.90.0.0/16", true, "spec.tunnel.aliases"},
		"widened":      {"10.244.0.0/15", "100.90.0.0/15", false, "the peer changed"},
	} {
		t.Run(name, func(t *testing.T) {
			c, p, events := newLeader()
			aliases := []v1alpha1.Alias{{Range: row.cidr, As: row.as}}
			p.Spec.Tunnel.Remote.Ranges[0].CIDR = row.cidr
			if row.manual {
				p.Spec.Tunnel.Aliases = aliases
			}

			c.recordAliases(p, network.ParseAliases(aliases))
			c.recordAliases(p, network.ParseAliases(aliases))
			if len(*events) != min(1, len(row.want)) || !strings.Contains(fmt.Sprint(*events), row.want) {
				t.Errorf("Events: %q, want %q", *events, row.want)
			}
		})
	}
}
