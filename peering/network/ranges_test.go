package network

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Two peered clusters grow, shrink, restart their controllers, and upgrade from 0.4 in either order. Each pod is always
// reachable, and keeps the IP under which the other cluster sees it, once its own cluster runs this version.
//
// The scattered CIDRs that 0.4 has announced for a VPC can exhaust the limit on their number. Only then may a pod
// move, and only with a report.
func TestRanges_PodsKeepTheirIPs(t *testing.T) {
	const seeds = 10
	for _, provider := range allIPAMs() {
		for _, upgrades := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, upgrades=%t", provider.name, upgrades), func(t *testing.T) {
				for seed := range uint64(seeds) {
					newSimulation(t, provider, seed, upgrades).run(150, 30)
				}
			})
		}
	}
}

// Hundreds of nodes come and go, and the CIDRs neither pile up nor move.
func TestRanges_LongChurn(t *testing.T) {
	for _, provider := range allIPAMs() {
		t.Run(provider.name, func(t *testing.T) { newSimulation(t, provider, 1, false).run(1500, 50) })
	}
}

type simulation struct {
	*testing.T
	seed     uint64
	random   *rand.Rand
	upgrades bool
	sides    [2]*modelCluster
}

func newSimulation(t *testing.T, provider ipam, seed uint64, upgrades bool) *simulation {
	s := &simulation{T: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), upgrades: upgrades}
	home := allIPAMs()[int(seed)%len(allIPAMs())]
	for i, ipam := range []ipam{provider, home} {
		s.sides[i] = &modelCluster{ipam: ipam, id: fmt.Sprint(i), random: s.random, isOld: upgrades}
		s.sides[i].addNode(1)
		s.sides[i].addNode(1)
	}

	// `spillway peer` accepts pod CIDRs. In a network that both clusters use, growth would make them collide.
	for i, c := range s.sides {
		peer := s.sides[1-i]
		c.reconcile(peer)
		if c.foreign != peer.foreign && c.name != peer.name {
			peer.accepted = c.local.Pods
		}
	}

	s.exchange(0)
	s.exchange(1)
	return s
}

func (s *simulation) run(steps, maxNodes int) {
	targets := [2]int{4, 4}
	for range steps {
		side := s.random.IntN(2)
		c := s.sides[side]
		switch {
		case c.isOld && (len(c.nodes) > 4 || s.random.IntN(4) == 0):
			c.isOld = false
		case len(c.nodes) < targets[side]:
			c.addNode(s.random.IntN(8))
		case len(c.nodes) > targets[side]:
			c.removeNode()
		default:
			targets[side] = 1 + s.random.IntN(maxNodes)
		}

		if !c.isOld && s.random.IntN(10) == 0 { // the controller fails before it writes the status, and a pod starts meanwhile
			c.reconcile(s.sides[1-side])
			c.memory = c.published
			c.addPod(c.nodes[len(c.nodes)-1], true)
		}
		s.exchange(side)
	}
}

// exchange lets one side announce its CIDRs, and checks both.
func (s *simulation) exchange(side int) {
	c := s.sides[side]
	peer := s.sides[1-side]
	c.reconcile(peer)
	c.published = c.memory

	mayMerge := s.upgrades && c.pods == ""
	if len(c.local.Merged) > 0 && !mayMerge {
		s.Fatalf("seed %d: %s merged %s", s.seed, c.name, c.local.Merged)
	}

	foreign := Single(netip.MustParseAddr(c.foreign))
	if overlaps(foreign, c.info().PodAndServiceCIDRs(c.local)) {
		s.Fatalf("seed %d: %s takes %s for a pod: %v", s.seed, c.name, foreign, c.published)
	}

	s.checkPods(c, peer, c.isOld)
	if peer.published != nil {
		s.checkPods(peer, c, false)
	}
}

func (s *simulation) checkPods(c, peer *modelCluster, mayMove bool) {
	if err := peer.allocate(c); err != nil {
		s.Fatalf("seed %d: %v", s.seed, err)
	}

	table := tableOf(peer.aliases)
	if _, captured := table.MapBack(netip.MustParseAddr(c.foreign)); captured {
		s.Fatalf("seed %d: %s leads to %s: %v", s.seed, c.foreign, c.name, peer.aliases)
	}

	podCIDRs := PodCIDRs(&v1alpha1.ClusterNetwork{Ranges: c.published})
	for _, pod := range c.live {
		seenAs, reachable := table.Map(pod.ip)
		if !reachable || !overlaps(Single(pod.ip), podCIDRs) {
			s.Fatalf("seed %d: %s of %s is not in %v", s.seed, pod.ip, c.name, c.published)
		}

		moved := pod.seenAs.IsValid() && seenAs != pod.seenAs
		if moved && !mayMove && !overlaps(Single(pod.ip), c.local.Merged) {
			s.Fatalf("seed %d: %s of %s moved from %s to %s", s.seed, pod.ip, c.name, pod.seenAs, seenAs)
		}
		pod.seenAs = seenAs
	}
}

func TestRanges_WithPrevious(t *testing.T) {
	node := func(ip string, podCIDRs ...string) []*corev1.Node {
		return []*corev1.Node{peeringtest.NetNode("a", []string{ip}, podCIDRs...)}
	}
	flat := node("10.0.1.1", "10.0.9.0/28")
	cidrs := peeringtest.Ranges

	for name, row := range map[string]struct {
		info           ClusterNetworkInfo
		previous, want string // the pod CIDRs, a bar, and the node CIDRs
	}{
		"a VPC":       {ClusterNetworkInfo{Nodes: flat, Scattered: true}, "|", "|10.0.0.0/16"},
		"an IPv6 VPC": {ClusterNetworkInfo{Nodes: node("fd00:0:0:1::1", "fd00:0:0:1:7::/80"), Scattered: true}, "|", "|fd00::/56"},
		"an IPPool":   {ClusterNetworkInfo{Nodes: flat, IPPools: cidrs("10.0.8.0/21")}, "|", "10.0.8.0/21|10.0.1.0/24"},
		"a peer's alias is spared": {
			ClusterNetworkInfo{Nodes: flat, Scattered: true, Aliases: cidrs("10.0.64.0/24")}, "|", "|10.0.0.0/18",
		},
		"an external endpoint is spared": {
			ClusterNetworkInfo{Nodes: flat, Scattered: true, Outside: Addrs([]string{"10.0.64.1"})}, "|10.0.64.1/32", "|10.0.0.0/18",
		},
		"a twin outlives its Node": {
			ClusterNetworkInfo{Twins: Addrs([]string{"10.7.0.1"})}, "10.7.0.0/16 10.8.0.0/16|", "10.7.0.0/16|",
		},
		"a block outgrows its CIDR": {
			ClusterNetworkInfo{Nodes: node("10.9.0.1", "10.0.0.0/25")}, "10.0.0.0/26|", "10.0.0.0/26|10.0.0.64/26 10.9.0.0/24",
		},
		"a node joins in a pod CIDR": {ClusterNetworkInfo{Nodes: flat}, "10.0.0.0/20|", "10.0.0.0/20|"},
		"a gateway joins in a pod CIDR": {
			ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.Gateway(node("10.0.1.1")[0])}}, "10.0.0.0/20|", "|10.0.0.0/20",
		},
		"podRanges replaces fragments": {
			ClusterNetworkInfo{Nodes: flat, Pods: cidrs("10.0.0.0/16")}, "10.0.9.0/28|10.0.1.0/24", "|10.0.0.0/16",
		},
		"podRanges narrows a guess": {ClusterNetworkInfo{Nodes: flat, Pods: cidrs("10.0.0.0/20")}, "|10.0.0.0/16", "|10.0.0.0/20"},
	} {
		t.Run(name, func(t *testing.T) {
			parse := func(text string) LocalCIDRs {
				pods, nodes, _ := strings.Cut(text, "|")
				return LocalCIDRs{Pods: Prefixes(strings.Fields(pods)), Nodes: Prefixes(strings.Fields(nodes))}
			}

			row.info.Previous = parse(row.previous).Announced()
			got, want := row.info.Ranges().announced(false), parse(row.want).Announced()
			if !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestRanges_AMergeSparesTwins(t *testing.T) {
	var info ClusterNetworkInfo
	for i := range address.MaxCIDRs + 1 {
		cidr := fmt.Sprintf("10.0.%d.0/24", i)
		info.Nodes = append(info.Nodes, peeringtest.NetNode(cidr, nil, cidr))
		info.Previous = append(info.Previous, v1alpha1.NetworkRange{CIDR: cidr, Kind: v1alpha1.RangePods})
		if i/2 != 20 {
			info.Twins = append(info.Twins, netip.MustParsePrefix(cidr).Addr())
		}
	}

	if got := fmt.Sprint(info.Ranges().Merged); got != "[10.0.40.0/24 10.0.41.0/24]" {
		t.Errorf("merged %s", got)
	}
}
