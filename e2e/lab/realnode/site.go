//go:build linux

package realnode

import (
	"fmt"
	"net/netip"
	"runtime"
	"slices"
)

// Site is the kind of private network that a cluster's nodes are in. Such nodes connect to the outside through NAT, and
// neither the host nor other clusters reach them. Without a site, all node addresses are routed.
type Site string

const (
	// OnPremises is a LAN. The endpoint of the API server is on the first node, and other clusters do not reach it.
	OnPremises Site = "on-premises"
	// Cloud is a VPC with three subnets, one for each node. It needs the network Flat, whose pods then have addresses
	// anywhere in their node's subnet. A filter between the nodes admits only DNS and TCP from port 1025, as the
	// Terraform module for EKS does; see [Nodes.Allow].
	Cloud Site = "cloud"
)

const (
	lanCIDR = "192.168.1.0/24"
	// vpcCIDR is the default of eksctl. It contains lanCIDR, which its subnets do not.
	vpcCIDR = "192.168.0.0/16"

	// siteCPUs is the allocatable CPU of a node in a site, so that the same peak overflows on every machine.
	siteCPUs = 2
	// vpcNodePods is the number of pod addresses of a node in the VPC.
	vpcNodePods = 40
)

// vpcSubnets returns the subnets of the site Cloud.
func vpcSubnets() []netip.Prefix {
	return []netip.Prefix{
		netip.MustParsePrefix("192.168.96.0/19"), netip.MustParsePrefix("192.168.128.0/19"), netip.MustParsePrefix("192.168.160.0/19"),
	}
}

// scattered returns the n-th of 1024 distinct /30 CIDRs that are spread over a VPC subnet. The four addresses after each
// are left to the lab's simulated nodes and their pods. Number 0 contains the gateway.
func scattered(vpcSubnet netip.Prefix, n int) netip.Prefix {
	const stride = 613 // odd, so that the multiplication is a permutation
	return netip.PrefixFrom(nthAddr(vpcSubnet, n*stride%1024*8), 30)
}

// moveToSite gives the nodes private addresses. The routed CIDR that they had becomes the site's public one.
func (c *ClusterPlan) moveToSite(site Site) {
	c.Site = site
	c.Public = c.NodeCIDR
	if site == Cloud {
		c.moveToVPC()
		return
	}

	c.NodeCIDR = netip.MustParsePrefix(lanCIDR)
	c.Gateway = nthAddr(c.NodeCIDR, 1)
	for j := range c.Nodes {
		c.Nodes[j].Addr = nthAddr(c.NodeCIDR, firstNodeOffset+j)
	}
}

func (c *ClusterPlan) moveToVPC() {
	subnets := vpcSubnets()
	c.NodeCIDR = netip.MustParsePrefix(vpcCIDR)
	c.Gateway = nthAddr(subnets[0], 1)
	c.Pods = c.NodeCIDR

	for j := range c.Nodes {
		n := &c.Nodes[j]
		first := 1 + j*vpcNodePods
		n.Addr = nthAddr(scattered(subnets[j], first), 2)
		n.Pods = nil
		for pod := range vpcNodePods {
			n.Pods = append(n.Pods, scattered(subnets[j], first+1+pod))
		}
	}
}

// subnets returns the CIDRs on the cluster's bridge. The router has the first address of each.
func (c ClusterPlan) subnets() []netip.Prefix {
	if c.Site == Cloud {
		return vpcSubnets()
	}
	return []netip.Prefix{c.NodeCIDR}
}

// subnetOf returns the subnet of a node, and its gateway.
func (c ClusterPlan) subnetOf(n NodePlan) (netip.Prefix, netip.Addr) {
	subnets := c.subnets()
	own := subnets[slices.IndexFunc(subnets, func(p netip.Prefix) bool { return p.Contains(n.Addr) })]
	return own, nthAddr(own, 1)
}

// AdvertiseAddress returns the endpoint of the Service kubernetes.
func (c ClusterPlan) AdvertiseAddress() netip.Addr {
	if c.Site == OnPremises {
		return c.Nodes[0].Addr
	}
	return c.APIServer
}

// LoadBalancerAddress returns the address of the i-th load balancer of the site Cloud, or false if there are too many.
func (c ClusterPlan) LoadBalancerAddress(i int, public bool) (netip.Addr, bool) {
	addr := nthAddr(c.Public, firstNodeOffset+i)
	if public {
		return addr, c.Public.Contains(addr)
	}
	return nthAddr(scattered(vpcSubnets()[0], 512+i), 2), c.Public.Contains(addr)
}

// reservedCPUs returns the part of the kubelet's configuration that leaves siteCPUs to pods.
func (c ClusterPlan) reservedCPUs() string {
	if c.Site == "" || runtime.NumCPU() <= siteCPUs {
		return ""
	}
	return fmt.Sprintf("systemReserved: {cpu: \"%d\"}\n", runtime.NumCPU()-siteCPUs)
}

// validateSites allows each site once, because one router connects them and their addresses are fixed.
func (cfg Config) validateSites() error {
	seen := map[Site]bool{}
	for _, c := range cfg.Clusters {
		switch {
		case c.Site == "":
		case c.Site != OnPremises && c.Site != Cloud:
			return fmt.Errorf("%w: cluster %s: there is no site %q", ErrInvalid, c.Name, c.Site)
		case seen[c.Site]:
			return fmt.Errorf("%w: two clusters have the site %s", ErrInvalid, c.Site)
		case len(c.Nodes) == 0 || len(c.Nodes) > len(vpcSubnets()):
			return fmt.Errorf("%w: cluster %s: a site has 1 to %d real nodes", ErrInvalid, c.Name, len(vpcSubnets()))
		case (c.Site == Cloud) != (c.Network == Flat):
			return fmt.Errorf("%w: cluster %s: the site %s needs the network %s, and %s another one", ErrInvalid, c.Name, Cloud, Flat, OnPremises)
		}
		seen[c.Site] = true
	}
	return nil
}
