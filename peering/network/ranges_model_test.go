package network

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ipam is the way in which a cluster assigns addresses.
type ipam struct {
	name      string
	subnets   []netip.Prefix // of the nodes
	pods      string         // the CIDR of the nodes' blocks; empty if pods have addresses in the subnets
	blockBits int
	hasIPPool bool
	services  string
	foreign   string // a machine next to the cluster
}

func allIPAMs() []ipam {
	vpc := peeringtest.Ranges("192.168.96.0/19", "192.168.128.0/19", "192.168.160.0/19")
	lan := peeringtest.Ranges("172.16.5.0/24")
	return []ipam{
		{"VPC", vpc, "", 0, false, "10.100.0.0/16", "192.168.200.9"},
		{"Calico with an IPPool", lan, "10.233.64.0/18", 26, true, "10.233.0.0/18", "10.233.128.9"},
		{"Calico without an IPPool", lan, "10.233.128.0/18", 26, false, "10.233.0.0/18", "10.233.200.9"},
		{"podCIDRs in a /14", vpc, "10.8.0.0/14", 24, false, "10.96.0.0/16", "192.168.200.9"},
		{"podCIDRs next to the nodes", peeringtest.Ranges("10.0.200.0/24"), "10.0.0.0/18", 24, false, "10.96.0.0/16", "10.0.100.9"},
	}
}

type modelNode struct {
	*corev1.Node
	subnet, block netip.Prefix
}

type modelPod struct {
	node   string
	ip     netip.Addr
	isTwin bool
	seenAs netip.Addr // in the other cluster
}

// modelCluster is one side of a peering.
type modelCluster struct {
	ipam
	id     string
	random *rand.Rand
	nodes  []modelNode
	live   []*modelPod

	isOld             bool // it runs version 0.4
	local             LocalCIDRs
	memory, published []v1alpha1.NetworkRange
	accepted          []netip.Prefix  // the other cluster's CIDRs that need no alias
	aliases           []address.Alias // for the other cluster
}

func (c *modelCluster) randomAddr(cidr netip.Prefix) netip.Addr {
	bytes := cidr.Addr().As4()
	binary.BigEndian.PutUint32(bytes[:], binary.BigEndian.Uint32(bytes[:])+c.random.Uint32N(1<<(32-cidr.Bits())))
	return netip.AddrFrom4(bytes)
}

func (c *modelCluster) isTaken(ip netip.Addr) bool {
	name := ip.String()
	return slices.ContainsFunc(c.live, func(p *modelPod) bool { return p.ip == ip }) ||
		slices.ContainsFunc(c.nodes, func(n modelNode) bool { return n.Name == name })
}

// addNode adds a node with a system pod and some twins, unless its random addresses are taken.
func (c *modelCluster) addNode(twins int) {
	node := modelNode{subnet: c.subnets[c.random.IntN(len(c.subnets))]}
	ip := c.randomAddr(node.subnet)
	node.Node = peeringtest.NetNode(ip.String(), []string{ip.String()})
	if c.pods != "" {
		node.block = address.Widen(Single(c.randomAddr(netip.MustParsePrefix(c.pods))), c.blockBits)
	}
	if c.isTaken(ip) || slices.ContainsFunc(c.nodes, func(n modelNode) bool { return n.block.Overlaps(node.block) }) {
		return
	}

	c.nodes = append(c.nodes, node)
	for i := range 1 + twins {
		c.addPod(node, i > 0)
	}
}

func (c *modelCluster) addPod(node modelNode, isTwin bool) {
	cidr := node.subnet
	if node.block.IsValid() {
		cidr = node.block
	}
	if ip := c.randomAddr(cidr); !c.isTaken(ip) {
		c.live = append(c.live, &modelPod{node: node.Name, ip: ip, isTwin: isTwin})
	}
}

// removeNode spares the first node, whose twin stands for a migrated database.
func (c *modelCluster) removeNode() {
	i := 1 + c.random.IntN(len(c.nodes)-1)
	c.live = slices.DeleteFunc(c.live, func(p *modelPod) bool { return p.node == c.nodes[i].Name })
	c.nodes = slices.Delete(c.nodes, i, i+1)
}

func (c *modelCluster) info() ClusterNetworkInfo {
	info := ClusterNetworkInfo{Services: peeringtest.Ranges(c.services), Previous: c.memory, Places: map[string][]netip.Prefix{}}
	info.API = []netip.Addr{info.Services[0].Addr().Next()}
	if c.hasIPPool {
		info.IPPools = peeringtest.Ranges(c.pods)
	}

	var observed podnet.Input
	for _, n := range c.nodes {
		info.Nodes = append(info.Nodes, n.Node)
		info.Places[n.Name] = []netip.Prefix{n.block}
		observed.Own = append(observed.Own, podnet.NodeAddrs{Node: n.Name, Addrs: Addrs([]string{n.Name})})
	}

	for _, p := range c.live {
		observed.Seats = append(observed.Seats, podnet.NodeAddrs{Node: p.node, Addrs: []netip.Addr{p.ip}})
		if p.isTwin {
			info.Twins = append(info.Twins, p.ip)
		}
	}

	if c.pods == "" {
		info.Scattered = true
		info.Places = podnet.AssignCIDRs(observed).Nodes
	}
	return info
}

func (c *modelCluster) reconcile(peer *modelCluster) {
	info := c.info()
	info.Aliases = peer.translatedAliases()
	for _, a := range c.aliases {
		info.Aliases = append(info.Aliases, a.As)
	}

	if c.isOld {
		c.local = rangesOfVersion04(info)
	} else {
		c.local = info.Ranges()
	}
	c.memory = c.local.Announced()
}

func (c *modelCluster) translatedAliases() (out []netip.Prefix) {
	for _, a := range c.aliases {
		if a.As != a.Range {
			out = append(out, a.As)
		}
	}
	return out
}

func (c *modelCluster) allocate(peer *modelCluster) (err error) {
	request := address.Request{Peer: peer.id, Own: c.local.All(), Avoid: peer.translatedAliases(), Previous: c.aliases}
	var cidrs []netip.Prefix
	for _, r := range peer.published {
		cidr := netip.MustParsePrefix(r.CIDR)
		cidrs = append(cidrs, cidr)
		request.Ranges = append(request.Ranges, address.PeerCIDR{
			Prefix: cidr, AlwaysAlias: r.Kind != v1alpha1.RangePods, Unapproved: !slices.Contains(c.accepted, cidr),
		})
	}

	if c.isOld { // it keeps an alias only for an identical CIDR
		request.Previous = slices.DeleteFunc(c.aliases, func(a address.Alias) bool { return !slices.Contains(cidrs, a.Range) })
	}
	c.aliases, err = address.Allocate(request)
	return err
}

// rangesOfVersion04 returns the CIDRs that version 0.4 announces for a cluster that is below the limit on their number.
func rangesOfVersion04(info ClusterNetworkInfo) LocalCIDRs {
	out := LocalCIDRs{Services: info.Services, API: singles(info.API), Nodes: nodeSubnets(info.nodeAddrs())}
	var pods []netip.Prefix
	for _, blocks := range bySupernet(info.podBlocks()) {
		for _, cidr := range []netip.Prefix{address.Supernet(blocks[0]), address.Cover(blocks)} {
			if !overlaps(cidr, out.All()) {
				pods = append(pods, cidr)
			}
		}
		pods = append(pods, blocks...)
	}

	out.Pods = slices.DeleteFunc(address.Merge(pods), func(cidr netip.Prefix) bool { return overlaps(cidr, out.Nodes) })
	return out
}
