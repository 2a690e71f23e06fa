//go:build linux

package realnode

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/internal/testing/golden"
)

// networkConfig returns a lab with one three-node cluster per network type.
func networkConfig() Config {
	cfg := Config{Lab: "demo", Dir: "/var/tmp/labs/demo/real"}
	for i, network := range Networks() {
		cfg.Clusters = append(cfg.Clusters, Cluster{
			Name: string(network), Network: network, Nodes: make([]Node, 3),
			PodCIDR:     netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", 100+i)),
			ServiceCIDR: netip.MustParsePrefix(fmt.Sprintf("10.%d.0.0/16", 200+i)),
		})
	}
	return cfg
}

func TestNewPlan_Networks(t *testing.T) {
	plan := mustPlan(t, networkConfig())
	text := ""
	for _, c := range plan.Clusters {
		text += fmt.Sprintf("%s: nodes %s, podCIDRs in %s, pods in %s\n", c.Name, c.NodeCIDR, c.PodCIDR, c.Pods)
		var taken []netip.Prefix
		for _, n := range c.Nodes {
			text += fmt.Sprintf("  %s %s: podCIDR %s, pods %s, at most %d\n", n.Name, n.Addr, n.PodCIDR, nftSet(n.Pods), c.maxPods(n))
			for _, p := range n.Pods {
				if overlapsAny(p, taken) || !c.Pods.Contains(p.Addr()) || p.Contains(n.Addr) {
					t.Errorf("%s: pods %s are those of another node, or outside of %s", n.Name, p, c.Pods)
				}
				if c.Network.usesPodCIDR() != p.Overlaps(n.PodCIDR) {
					t.Errorf("%s: pods %s and podCIDR %s", n.Name, p, n.PodCIDR)
				}
				taken = append(taken, p)
			}
		}
	}

	files := map[string]string{"plan": text}
	for _, c := range plan.Clusters[1:] {
		files[c.Name+"/pods.conflist"] = cniConfig(c, c.Nodes[1])
		files[c.Name+"/network.nft"] = networkRules(c, c.Nodes[1])
	}
	golden.Compare(t, "networks", files)
}

// Bridged traffic between pods would bypass the node's NetworkPolicy rules.
func TestCNIConfig_Policies(t *testing.T) {
	for _, c := range mustPlan(t, networkConfig()).Clusters {
		c.Policies = true
		if got := cniConfig(c, c.Nodes[0]); !strings.Contains(got, `"type": "ptp`) || strings.Contains(got, `"type": "bridge"`) {
			t.Errorf("%s: %s", c.Name, got)
		}
	}
}

// TestNodeCIDRs allocates node CIDRs for the maximum number of clusters, half of them with large CIDRs.
func TestNodeCIDRs(t *testing.T) {
	clusters := make([]Cluster, 20)
	for i := range 10 {
		clusters[2*i].Network = Flat
	}

	ranges, err := nodeCIDRs(clusters, netip.MustParsePrefix("198.18.0.0/20"))
	if err != nil {
		t.Fatal(err)
	}

	for i, r := range ranges {
		if overlapsAny(r, ranges[i+1:]) || r.Overlaps(netip.MustParsePrefix("198.18.0.0/26")) {
			t.Errorf("CIDR %s is allocated twice in %v", r, ranges)
		}
	}
}

// TestNextBlock gives one node every free block.
func TestNextBlock(t *testing.T) {
	cfg := networkConfig()
	cfg.Clusters[1].PodCIDR = netip.MustParsePrefix("10.101.0.0/19")
	c := mustPlan(t, cfg).Clusters[1]
	node := &c.Nodes[0]
	taken := []netip.Prefix{node.PodCIDR, node.Pods[0], c.Nodes[1].Pods[0], c.Nodes[2].Pods[0]}

	block, err := c.nextBlock(0)
	for ; err == nil; block, err = c.nextBlock(0) {
		if overlapsAny(block, taken) || !c.Pods.Contains(block.Addr()) {
			t.Fatalf("block %s is taken, or outside of %s", block, c.Pods)
		}
		taken = append(taken, block)
		node.Pods = append(node.Pods, block)
	}

	const want = 128 - 4 - 1 // without its podCIDR, which has the second node's block, and the third node's block
	if len(node.Pods) != want || !errors.Is(err, ErrInvalid) {
		t.Errorf("got %d blocks and then %v, want %d", len(node.Pods), err, want)
	}
}
