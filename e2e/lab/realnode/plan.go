//go:build linux

package realnode

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// ErrInvalid is wrapped by errors about an invalid Config.
var ErrInvalid = errors.New("invalid configuration of real nodes")

// Config describes the real nodes of a lab. This package does not modify it.
type Config struct {
	// Lab is the lab's name. It is used in every process's environment and in the names of cgroups and devices.
	Lab string
	// Dir is the absolute path of a directory dedicated to the nodes, on a file system that supports overlays (ext4,
	// xfs). Reserve creates it and Clean removes it.
	Dir      string
	Clusters []Cluster
}

// Cluster is one cluster's part of a Config.
type Cluster struct {
	Name  string
	Nodes []Node
	// PodCIDR and ServiceCIDR must be IPv4. They may overlap with those of other clusters.
	PodCIDR, ServiceCIDR netip.Prefix
	// Site, if set, puts the nodes in a private network.
	Site Site
	// Network defaults to Bridge.
	Network Network
	// Policies makes the nodes enforce NetworkPolicies.
	Policies bool
	// Storage runs the node service of the CSI driver on the nodes. It needs Tools.Storage.
	Storage bool
	// StatusInterval is the kubelets' nodeStatusUpdateFrequency. Zero means their default.
	StatusInterval time.Duration
	// KubeProxy defaults to IPTables.
	KubeProxy ProxyMode
	// Release, if set, selects the version of kubelet and kube-proxy. Tools.ExtraBinaries must then list them, as in
	// kubelet@RELEASE.
	Release string
}

// Node is one real node.
type Node struct {
	// Name defaults to CLUSTER-real-NUMBER, counting from 1. Unique in the lab.
	Name   string
	Labels map[string]string
	Taints []corev1.Taint
	// MaxPods defaults to 110.
	MaxPods int32
}

// Plan holds all addresses and device names of a lab. It is derived from the Config and the CIDRs already in use on the
// host.
type Plan struct {
	// Block contains all of the lab's addresses that are reachable from the host.
	Block netip.Prefix
	// Uplink is the veth device on the host, UplinkPeer its peer in the router, and Transfer the CIDR of that link.
	Uplink, UplinkPeer string
	Transfer           netip.Prefix
	// RouterAddr is the router's address on the uplink.
	RouterAddr netip.Addr
	Clusters   []ClusterPlan
}

// ClusterPlan is one cluster's part of a Plan.
type ClusterPlan struct {
	Name string
	// APIServer is the address, on the host's end of the uplink, at which nodes and pods of all clusters reach this
	// cluster's API server. It is the server's advertise and bind address, and is in its certificate.
	APIServer netip.Addr
	// Bridge is the device in the router, Gateway its address, and NodeCIDR the CIDR of the node addresses.
	Bridge   string
	Gateway  netip.Addr
	NodeCIDR netip.Prefix
	// With a Site, NodeCIDR is private, and Public contains the addresses of its NAT and its load balancers.
	Site   Site         `json:",omitzero"`
	Public netip.Prefix `json:",omitzero"`

	PodCIDR, ServiceCIDR netip.Prefix
	Network              Network
	Policies             bool
	Storage              bool
	KubeProxy            ProxyMode
	StatusInterval       time.Duration `json:",omitzero"`
	Release              string
	// Pods is the CIDR that contains all pod IPs. Depending on the Network, it can differ from PodCIDR.
	Pods netip.Prefix
	// DNS is the address of the cluster's DNS service.
	DNS   netip.Addr
	Nodes []NodePlan
}

// NodePlan is one node's part of a Plan.
type NodePlan struct {
	Name string
	Addr netip.Addr
	// PodCIDR is the Node's spec.podCIDR.
	PodCIDR netip.Prefix
	// Pods are the CIDRs that the node actually allocates pod IPs from, oldest first.
	Pods []netip.Prefix
	// Port is the node's device in the router; in the node it is eth0.
	Port string
}

const (
	blockBits       = 20 // prefix length of a lab's block: 64 subnets
	subnetBits      = 26 // prefix length of the transfer network and of each cluster's node CIDR
	maxPodBits      = 24 // prefix length of a node's pod CIDR: 254 pods
	firstNodeOffset = 10 // offset of a cluster's first node in its node CIDR
	dnsOffset       = 10 // conventional offset of the DNS Service in the service CIDR
)

// blockPools returns the CIDRs that blocks are allocated from: first the unrouted benchmarking CIDR (RFC 2544), then a
// private one.
func blockPools() []netip.Prefix {
	return []netip.Prefix{netip.MustParsePrefix("198.18.0.0/15"), netip.MustParsePrefix("172.16.0.0/12")}
}

// NewPlan allocates all addresses and names. It picks the first block that overlaps neither used nor the clusters'
// CIDRs, starting at an offset derived from the lab's name. Errors wrap ErrInvalid.
func NewPlan(cfg Config, used []netip.Prefix) (Plan, error) {
	if err := cfg.validate(); err != nil {
		return Plan{}, err
	}

	for _, c := range cfg.Clusters {
		used = append(used[:len(used):len(used)], c.PodCIDR, c.ServiceCIDR)
	}

	block, err := freeBlock(cfg.Lab, used)
	if err != nil {
		return Plan{}, err
	}

	transfer := subnet(block, subnetBits, 0)
	plan := Plan{
		Block:      block,
		Uplink:     deviceName(cfg.Lab, cfg.Dir),
		UplinkPeer: "uplink",
		Transfer:   transfer,
		RouterAddr: nthAddr(transfer, 1),
	}

	cidrs, err := nodeCIDRs(cfg.Clusters, block)
	if err != nil {
		return Plan{}, err
	}

	for i, c := range cfg.Clusters {
		cp, err := planCluster(c, i, cidrs[i])
		if err != nil {
			return Plan{}, err
		}
		if c.Site != "" {
			cp.moveToSite(c.Site)
		}

		cp.APIServer = nthAddr(transfer, 2+i)
		plan.Clusters = append(plan.Clusters, cp)
	}

	return plan, nil
}

func planCluster(c Cluster, i int, nodes netip.Prefix) (ClusterPlan, error) {
	cp := ClusterPlan{
		Name:           c.Name,
		Bridge:         fmt.Sprintf("br-%d", i),
		Gateway:        nthAddr(nodes, 1),
		NodeCIDR:       nodes,
		PodCIDR:        c.PodCIDR,
		ServiceCIDR:    c.ServiceCIDR,
		Network:        cmp.Or(c.Network, Bridge),
		Policies:       c.Policies,
		Storage:        c.Storage,
		KubeProxy:      cmp.Or(c.KubeProxy, IPTables),
		StatusInterval: c.StatusInterval,
		Release:        c.Release,
		DNS:            nthAddr(c.ServiceCIDR, dnsOffset),
	}

	podBits := max(maxPodBits, c.PodCIDR.Bits()+4)
	if podBits > 28 || len(c.Nodes) > 1<<(podBits-c.PodCIDR.Bits()) {
		return cp, fmt.Errorf("%w: cluster %s: pod CIDR %s is too small for %d nodes: use a /16", ErrInvalid, c.Name,
			c.PodCIDR, len(c.Nodes))
	}
	if len(c.Nodes) > 1<<(32-subnetBits)-firstNodeOffset-1 {
		return cp, fmt.Errorf("%w: cluster %s: %d nodes are too many", ErrInvalid, c.Name, len(c.Nodes))
	}

	for j, n := range c.Nodes {
		cp.Nodes = append(cp.Nodes, NodePlan{
			Name:    n.name(c.Name, j),
			Addr:    nthAddr(nodes, firstNodeOffset+j),
			PodCIDR: subnet(c.PodCIDR, podBits, j),
			Port:    fmt.Sprintf("node-%d-%d", i, j),
		})
	}

	return cp, cp.allocatePodCIDRs()
}

func (n Node) name(cluster string, j int) string {
	if n.Name != "" {
		return n.Name
	}
	return fmt.Sprintf("%s-real-%d", cluster, j+1)
}

func (cfg Config) validate() error {
	switch {
	case cfg.Lab == "":
		return fmt.Errorf("%w: the lab has no name", ErrInvalid)
	case len(cfg.Clusters) > 1<<(subnetBits-blockBits)-4:
		return fmt.Errorf("%w: %d clusters are too many", ErrInvalid, len(cfg.Clusters))
	}

	seen := map[string]bool{}
	for _, c := range cfg.Clusters {
		for _, p := range []netip.Prefix{c.PodCIDR, c.ServiceCIDR} {
			if !p.IsValid() || !p.Addr().Is4() || p != p.Masked() || p.Bits() > 28 {
				return fmt.Errorf("%w: cluster %s: %q is not an IPv4 CIDR such as 10.100.0.0/16", ErrInvalid, c.Name, p)
			}
		}

		if c.PodCIDR.Overlaps(c.ServiceCIDR) {
			return fmt.Errorf("%w: cluster %s: pods %s and services %s overlap", ErrInvalid, c.Name, c.PodCIDR, c.ServiceCIDR)
		}
		if err := c.validateNetwork(); err != nil {
			return err
		}

		for j, n := range c.Nodes {
			name := n.name(c.Name, j)
			if seen[name] {
				return fmt.Errorf("%w: two nodes are named %s", ErrInvalid, name)
			}
			seen[name] = true
		}
	}

	return cfg.validateSites()
}

// findNode returns the cluster index and the node index of the named node.
func (p Plan) findNode(node string) (cluster, index int, err error) {
	for i, c := range p.Clusters {
		for j, n := range c.Nodes {
			if n.Name == node {
				return i, j, nil
			}
		}
	}
	return 0, 0, fmt.Errorf("%w: no real node is named %q", ErrInvalid, node)
}

func freeBlock(lab string, used []netip.Prefix) (netip.Prefix, error) {
	for _, pool := range blockPools() {
		n := 1 << (blockBits - pool.Bits())
		first := int(hash(lab) % uint32(n))
		for i := range n {
			block := subnet(pool, blockBits, (first+i)%n)
			if !overlapsAny(block, used) {
				return block, nil
			}
		}
	}

	return netip.Prefix{}, fmt.Errorf("%w: the machine uses parts of every /%d of %v: free one", ErrInvalid, blockBits, blockPools())
}

func overlapsAny(p netip.Prefix, used []netip.Prefix) bool {
	for _, u := range used {
		if p.Overlaps(u) {
			return true
		}
	}
	return false
}

// deviceName returns a name that is unique per lab and within the kernel's limit of 15 characters.
func deviceName(lab, dir string) string {
	return fmt.Sprintf("%s%08x", devicePrefix, hash(lab+" "+dir))
}

// devicePrefix is the name prefix of every lab's device on the host.
const devicePrefix = "spill-"

// cgroupName returns the name of the lab's cgroup in each hierarchy. It is unique per lab.
func cgroupName(lab, dir string) string {
	return fmt.Sprintf("spillway-lab-%s-%08x", lab, hash(lab+" "+dir))
}

func hash(s string) uint32 {
	h := fnv.New32a()
	h.Write([]byte(s))
	return h.Sum32()
}

// subnet returns the i-th subnet of p with the given prefix length.
func subnet(p netip.Prefix, bits, i int) netip.Prefix {
	return netip.PrefixFrom(nthAddr(p, i<<(32-bits)), bits)
}

// nthAddr returns the i-th address of p, counting from 0.
func nthAddr(p netip.Prefix, i int) netip.Addr {
	a := p.Masked().Addr().As4()
	v := uint32(a[0])<<24 | uint32(a[1])<<16 | uint32(a[2])<<8 | uint32(a[3])
	v += uint32(i)
	return netip.AddrFrom4([4]byte{byte(v >> 24), byte(v >> 16), byte(v >> 8), byte(v)})
}
