//go:build linux

package realnode

import (
	"errors"
	"net/netip"
	"testing"
)

func siteCluster(name string, site Site, network Network, nodes int) Cluster {
	return Cluster{
		Name: name, Site: site, Network: network, Nodes: make([]Node, nodes),
		PodCIDR: netip.MustParsePrefix("10.100.0.0/16"), ServiceCIDR: netip.MustParsePrefix("10.200.0.0/16"),
	}
}

func TestSite_VPCAddressesAreDistinct(t *testing.T) {
	plan, err := NewPlan(Config{Lab: "a", Clusters: []Cluster{siteCluster("cloud", Cloud, Flat, 3)}}, nil)
	if err != nil {
		t.Fatal(err)
	}

	cloud := plan.Clusters[0]
	var used []netip.Prefix
	for _, n := range cloud.Nodes {
		own, gateway := cloud.subnetOf(n)
		for _, p := range append(n.Pods, netip.PrefixFrom(n.Addr, 32), netip.PrefixFrom(gateway, 32)) {
			if overlapsAny(p, used) || !own.Contains(p.Addr()) {
				t.Errorf("%s of node %s is in use, or outside %s", p, n.Name, own)
			}
			used = append(used, p)
		}
	}
}

func TestSite_Invalid(t *testing.T) {
	for name, clusters := range map[string][]Cluster{
		"unknown":        {siteCluster("a", "moon", Bridge, 1)},
		"twice":          {siteCluster("a", Cloud, Flat, 1), siteCluster("b", Cloud, Flat, 1)},
		"no node":        {siteCluster("a", OnPremises, Bridge, 0)},
		"too many nodes": {siteCluster("a", Cloud, Flat, 4)},
		"other network":  {siteCluster("a", Cloud, Bridge, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := NewPlan(Config{Lab: "a", Clusters: clusters}, nil); !errors.Is(err, ErrInvalid) {
				t.Errorf("got %v, want ErrInvalid", err)
			}
		})
	}
}
