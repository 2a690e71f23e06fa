package podnet

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func parseCIDRs(texts ...string) []netip.Prefix {
	var out []netip.Prefix
	for _, text := range texts {
		out = append(out, netip.MustParsePrefix(text))
	}
	return out
}

func nodeAddrs(node string, texts ...string) NodeAddrs {
	s := NodeAddrs{Node: node}
	for _, text := range texts {
		s.Addrs = append(s.Addrs, netip.MustParseAddr(text))
	}
	return s
}

type declared = map[string][]netip.Prefix

func formatNodes(n Network) map[string]string {
	out := map[string]string{}
	for node, cidrs := range n.Nodes {
		out[node] = fmt.Sprint(cidrs)
	}
	return out
}

func TestAssignCIDRs(t *testing.T) {
	kubeadm := declared{"a": parseCIDRs("10.244.0.0/24"), "b": parseCIDRs("10.244.1.0/24")}
	blocks := declared{"a": parseCIDRs("10.244.1.0/26"), "b": parseCIDRs("10.244.0.64/26", "10.244.0.128/26")}
	for name, row := range map[string]struct {
		in     Input
		source Source
		want   map[string]string
	}{
		"Flannel": {
			Input{Declared: map[Source]declared{PodCIDRs: kubeadm},
				Seats: []NodeAddrs{nodeAddrs("a", "10.244.0.9"), nodeAddrs("b", "10.244.1.9")}},
			PodCIDRs, map[string]string{"a": "[10.244.0.0/24]", "b": "[10.244.1.0/24]"},
		},
		"no pod yet": {
			Input{Declared: map[Source]declared{PodCIDRs: kubeadm}}, PodCIDRs,
			map[string]string{"a": "[10.244.0.0/24]", "b": "[10.244.1.0/24]"},
		},
		"Calico on kubeadm": {
			Input{Declared: map[Source]declared{PodCIDRs: kubeadm, Calico: blocks},
				Seats: []NodeAddrs{nodeAddrs("a", "10.244.1.9"), nodeAddrs("b", "10.244.0.70"), nodeAddrs("b", "10.244.0.130")}},
			Calico, map[string]string{"a": "[10.244.1.0/26]", "b": "[10.244.0.64/26 10.244.0.128/26]"},
		},
		"a borrowed address": {
			Input{Declared: map[Source]declared{Calico: {"a": parseCIDRs("10.0.0.0/30"), "b": parseCIDRs("10.0.0.4/30")}},
				Seats: []NodeAddrs{
					nodeAddrs("a", "10.0.0.1"), nodeAddrs("a", "10.0.0.2"), nodeAddrs("b", "10.0.0.5"), nodeAddrs("a", "10.0.0.6"),
				}},
			Calico, map[string]string{"a": "[10.0.0.0/30 10.0.0.6/32]", "b": "[10.0.0.4/31 10.0.0.7/32]"},
		},
		"an undeclared address": {
			Input{Declared: map[Source]declared{PodCIDRs: kubeadm},
				Seats: []NodeAddrs{nodeAddrs("a", "10.244.0.9"), nodeAddrs("b", "10.244.1.9"), nodeAddrs("b", "192.0.2.7")}},
			PodCIDRs, map[string]string{"a": "[10.244.0.0/24]", "b": "[10.244.1.0/24 192.0.2.7/32]"},
		},
		"EKS, with a prefix for each node": {
			Input{Seats: []NodeAddrs{nodeAddrs("a", "10.0.0.17", "fd00::a:0:0:1"), nodeAddrs("a", "10.0.0.18"),
				nodeAddrs("b", "10.0.0.33")}},
			Pods, map[string]string{"a": "[10.0.0.16/28 fd00::a:0:0:0/80]", "b": "[10.0.0.32/28]"},
		},
		"EKS, with individual addresses": {
			Input{Seats: []NodeAddrs{nodeAddrs("a", "10.0.0.17"), nodeAddrs("b", "10.0.0.18"), nodeAddrs("b", "10.0.0.40")},
				Own: []NodeAddrs{nodeAddrs("c", "10.0.0.41")}},
			Pods, map[string]string{"a": "[10.0.0.17/32]", "b": "[10.0.0.18/32 10.0.0.40/32]"},
		},
		"unused podCIDRs": {
			Input{Declared: map[Source]declared{PodCIDRs: kubeadm},
				Seats: []NodeAddrs{nodeAddrs("a", "10.9.0.17"), nodeAddrs("b", "10.9.0.33")}},
			Pods, map[string]string{"a": "[10.9.0.16/28]", "b": "[10.9.0.32/28]"},
		},
		"the previous source wins a tie": {
			Input{Declared: map[Source]declared{PodCIDRs: kubeadm, Cilium: kubeadm}, Before: Cilium,
				Seats: []NodeAddrs{nodeAddrs("a", "10.244.0.9")}},
			Cilium, map[string]string{"a": "[10.244.0.0/24]", "b": "[10.244.1.0/24]"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := AssignCIDRs(row.in)
			if got.Source != row.source {
				t.Errorf("source is %s, want %s", got.Source, row.source)
			}
			if diff := cmp.Diff(row.want, formatNodes(got)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// Whatever is declared, each pod IP is in the CIDRs of its own node and of no other.
func TestAssignCIDRs_Random(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	nodes := []string{"a", "b", "c", "d"}
	for range 300 {
		in := Input{Declared: map[Source]declared{}}
		for _, source := range sources() {
			if random.IntN(2) == 0 {
				in.Declared[source] = declared{}
				for i, block := range random.Perm(16) {
					node := nodes[i%len(nodes)]
					in.Declared[source][node] = append(in.Declared[source][node],
						netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(block * 16)}), 28))
				}
			}
		}

		want := map[netip.Addr]string{}
		for range random.IntN(40) {
			a := netip.AddrFrom4([4]byte{10, 0, byte(random.IntN(2)), byte(random.IntN(256))})
			if want[a] == "" {
				want[a] = nodes[random.IntN(len(nodes))]
				in.Seats = append(in.Seats, NodeAddrs{want[a], []netip.Addr{a}})
			}
		}

		got := AssignCIDRs(in)
		for a, node := range want {
			var have []string
			for _, other := range slices.Sorted(maps.Keys(got.Nodes)) {
				if slices.ContainsFunc(got.Nodes[other], func(p netip.Prefix) bool { return p.Contains(a) }) {
					have = append(have, other)
				}
			}
			if !slices.Equal(have, []string{node}) {
				t.Fatalf("%s of node %s is in the CIDRs of %v: %+v gives %+v", a, node, have, in, got)
			}
		}
	}
}
