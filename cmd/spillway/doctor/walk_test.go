package doctor

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/internal/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// healthy is a pair of clusters whose tunnel works: two nodes each, the first a gateway; both use 10.244.0.0/16.
func healthy() inspection {
	now := time.Unix(1_800_000_000, 0)
	network := func(of, endpoint, alias string) *v1alpha1.ClusterNetwork {
		return &v1alpha1.ClusterNetwork{
			Gateways:   []v1alpha1.GatewaySlot{{PublicKey: "key-of-" + of, Endpoints: []string{endpoint}}},
			Ranges:     []v1alpha1.NetworkRange{{CIDR: "10.244.0.0/16", Kind: v1alpha1.RangePods}},
			SeenRanges: []string{"10.244.0.0/16"},
			Aliases:    []v1alpha1.Alias{{Range: "10.244.0.0/16", As: alias}},
		}
	}
	home, cloud := network("home", "192.0.2.1:51820", "100.64.0.0/16"), network("cloud", "198.51.100.1:51820", "100.71.0.0/16")
	side := func(context, peer string, own, other *v1alpha1.ClusterNetwork) sideView {
		p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: peer}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
		p.Spec.Tunnel = &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: other.DeepCopy(), Aliases: own.DeepCopy().Aliases}
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: own.DeepCopy()}
		p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonTunnelUp}}
		s := sideView{context: context, peering: p, network: "kindnet (DaemonSet kindnet)"}
		for i := range 2 {
			r := &report.Node{Node: fmt.Sprintf("%s-%d", context, i), Gateway: i == 0, MTU: 1420,
				Samples: []report.Path{{Peer: peer, Remote: "100.99.0.1", Up: true}, {Peer: peer, Remote: "100.99.0.2", Up: true}, {Peer: "third", Remote: "100.98.0.1"}}}
			if i == 0 {
				r.Slots, r.Kernel = []int{0}, context == "home"
				r.Tunnel.Links = []string{"ip link add spillway0 type wireguard mtu 1420"}
				r.Tunnel.Peers = []report.Peer{{Peer: peer, PublicKey: "key-of-" + peer}}
				r.Paths = []report.Path{{Peer: peer, Up: true, Ever: true, Transport: "UDP", Endpoint: other.Gateways[0].Endpoints[0], RTTMicros: 12300,
					MTU: 1420, RxBytes: 5000, TxBytes: 6000, HandshakeUnix: now.Unix() - 30}}
			}
			s.nodes = append(s.nodes, nodeView{name: r.Node, ready: true, gateway: i == 0, report: r})
		}
		return s
	}
	return inspection{now: now, sides: []sideView{side("home", "cloud", home, cloud), side("cloud", "home", cloud, home)}}
}

// down makes the path of a side look dead: so many bytes in and out since somebody counts.
func (s *sideView) down(in, out uint64) {
	path := &s.nodes[0].report.Paths[0]
	path.Up, path.HandshakeUnix, path.RxBytes, path.TxBytes = false, 0, in, out
}

// sick are ways to spoil a healthy pair; the name says what is wrong.
func sick() map[string]func(*inspection) {
	home, cloud := 0, 1
	tunnel := func(in *inspection, side int) *v1alpha1.Tunnel { return in.sides[side].peering.Spec.Tunnel }
	return map[string]func(*inspection){
		"a healthy pair": func(*inspection) {},
		"a healthy side": func(in *inspection) { in.sides = in.sides[:1] },
		"a provider's DNS": func(in *inspection) {
			in.sides[cloud].peering.Status.Tenant = &v1alpha1.Tenant{DNS: &v1alpha1.TenantDNS{Upstream: []string{"10.43.0.10:53", "169.254.20.10:53"}}}
		},
		"no peering there":        func(in *inspection) { in.sides[cloud].peering = nil },
		"tunnel off":              func(in *inspection) { tunnel(in, home).Mode = v1alpha1.TunnelModeOff },
		"modes differ":            func(in *inspection) { tunnel(in, cloud).Mode = v1alpha1.TunnelModeExternal },
		"external":                func(in *inspection) { tunnel(in, home).Mode, tunnel(in, cloud).Mode = "External", "External" },
		"controller away":         func(in *inspection) { in.sides[cloud].idle = "there is no Lease spillway-system/spillwayd" },
		"network not published":   func(in *inspection) { in.sides[home].peering.Status.Tunnel = nil },
		"network not handed over": func(in *inspection) { tunnel(in, cloud).Remote = nil },
		"network out of date":     func(in *inspection) { tunnel(in, cloud).Remote.Gateways[0].PublicKey = "old" },
		"agent silent":            func(in *inspection) { n := &in.sides[home].nodes[1]; n.report, n.why = nil, "no answer within 5s" },
		"node down": func(in *inspection) {
			n := &in.sides[home].nodes[1]
			n.report, n.ready, n.why = nil, false, "no answer within 5s"
		},
		"no agent answers": func(in *inspection) {
			for _, s := range in.sides {
				for i := range s.nodes {
					s.nodes[i].report, s.nodes[i].why = nil, "dial tcp 192.0.2.1:9640: connect: connection refused"
				}
			}
		},
		"forwarding off": func(in *inspection) {
			in.sides[home].nodes[1].report.Problems = []string{"net.ipv4.ip_forward is 0 and cannot be set"}
			in.sides[home].nodes[1].report.Cause = report.CauseForwardingDisabled
		},
		"kernel refuses": func(in *inspection) {
			in.sides[home].nodes[0].report.Tunnel.LastError = "add link spillway-vx: vxlan not supported"
			in.sides[home].nodes[0].report.Cause = report.CauseVXLANUnavailable
		},
		"older agent without a cause": func(in *inspection) {
			in.sides[home].nodes[0].report.Tunnel.LastError = "add link spillway-vx: vxlan not supported"
		},
		"no gateway":            func(in *inspection) { in.sides[cloud].nodes[0].gateway = false },
		"slot held by nobody":   func(in *inspection) { in.sides[cloud].nodes[0].report.Slots = nil },
		"slot held by two":      func(in *inspection) { in.sides[cloud].nodes[1].report.Slots = []int{0} },
		"holder not ready":      func(in *inspection) { in.sides[cloud].nodes[0].ready = false },
		"name unknown":          func(in *inspection) { in.sides[home].names = []nameView{{"vpn.example.org", "no such host"}} },
		"another key":           func(in *inspection) { in.sides[home].nodes[0].report.Tunnel.Peers[0].PublicKey = "key-of-nobody" },
		"nobody can be reached": func(in *inspection) { in.edit(func(n *v1alpha1.ClusterNetwork) { n.Gateways[0].Endpoints = nil }) },
		"packets from home die": func(in *inspection) { in.sides[home].down(0, 900); in.sides[cloud].down(0, 0) },
		"packets from home refused": func(in *inspection) {
			in.sides[home].down(0, 900)
			in.sides[cloud].down(0, 0)
			in.sides[cloud].nodes[0].report.Tunnel.Refused = []report.Refused{{Peer: "", Reason: report.ByHandshake, Packets: 5}}
		},
		"peer not on the device": func(in *inspection) { in.sides[home].nodes[0].report.Tunnel.Peers = nil },
		"route taken away": func(in *inspection) {
			in.sides[home].nodes[1].report.Tunnel.Missing = []string{"ip route add 100.64.0.0/16 via 192.0.2.1 dev spillway-vx onlink table 5380 proto 83"}
		},
		"a range over our own nodes": func(in *inspection) {
			in.sides[home].nodes[1].report.Tunnel.LeftOut = []report.ExcludedCIDR{{Peer: "cloud", Range: netip.MustParsePrefix("192.0.2.0/24"),
				Holds: netip.MustParseAddr("192.0.2.2")}}
		},
		"key of another": func(in *inspection) {
			c := &in.sides[home].peering.Status.Conditions[0]
			c.Status, c.Reason, c.Message = metav1.ConditionFalse, v1alpha1.ReasonKeyTaken, "that of its gateway slot 0 belongs to Peering west"
		},
		"another port": func(in *inspection) {
			in.sides[home].nodes[0].report.Paths[0].Endpoint = "198.51.100.1:5384"
			in.sides[home].down(0, 900)
			in.sides[cloud].down(0, 0)
		},
		"packets from cloud die":       func(in *inspection) { in.sides[home].down(0, 900); in.sides[cloud].down(900, 500) },
		"packets die both ways":        func(in *inspection) { in.sides[home].down(0, 900); in.sides[cloud].down(0, 500) },
		"nobody sends":                 func(in *inspection) { in.sides[home].down(0, 0); in.sides[cloud].down(0, 0) },
		"nothing comes back, one side": func(in *inspection) { in.sides[home].down(0, 900); in.sides = in.sides[:1] },
		"never a handshake":            func(in *inspection) { in.sides[home].down(100, 900); in.sides[cloud].down(900, 100) },
		"handshake long ago": func(in *inspection) {
			p := &in.sides[home].nodes[0].report.Paths[0]
			p.Up, p.HandshakeUnix = false, 1_799_999_000
		},
		"range not judged here": func(in *inspection) { in.edit(func(n *v1alpha1.ClusterNetwork) { n.SeenRanges = nil }) },
		"large packets lost":    func(in *inspection) { p := &in.sides[home].nodes[0].report.Paths[0]; p.Up, p.LargeLost = false, true },
		"no device":             func(in *inspection) { in.sides[home].nodes[0].report.Tunnel.Links = nil },
		"repaired and refused": func(in *inspection) {
			r := in.sides[home].nodes[1].report
			r.Tunnel.Repairs, r.Tunnel.Refused = 3, []report.Refused{{Peer: "cloud", Reason: report.ByFilter, Packets: 17},
				{Peer: "third", Reason: report.ByFilter, Packets: 1}, {Peer: "", Reason: report.ByHandshake, Packets: 2}}
		},
		"probes lost":           func(in *inspection) { in.sides[home].nodes[0].report.Paths[0].Up = false },
		"lossy":                 func(in *inspection) { in.sides[cloud].nodes[0].report.Paths[0].LossPercent = 20 },
		"condition disagrees":   func(in *inspection) { in.sides[cloud].peering.Status.Conditions = nil },
		"pod network":           func(in *inspection) { in.sides[cloud].obstacle.What = "Cilium leads packets past" },
		"node cut off":          func(in *inspection) { s := in.sides[home].nodes[1].report.Samples; s[0].Up, s[1].Up = false, false },
		"node of peer cut off":  func(in *inspection) { in.sides[home].nodes[1].report.Samples[1].Up = false },
		"pods reach each other": func(in *inspection) { in.pods = &bench.Connectivity{OutboundRTTMicros: 12900} },
		"pods not made":         func(in *inspection) { in.pods = &bench.Connectivity{SetupError: "no image"} },
		"pods: no way there":    func(in *inspection) { in.pods = &bench.Connectivity{OutboundError: "connect: i/o timeout"} },
		"pods: no way back":     func(in *inspection) { in.pods = &bench.Connectivity{InboundError: "connect: i/o timeout"} },
	}
}

func forwardPolicyCases() map[string]func(*inspection) {
	drop := func(in *inspection, nodes ...int) {
		for _, i := range nodes {
			in.sides[1].nodes[i].report.ForwardDrops = []report.ForwardDrop{{
				Chain: "iptables FORWARD", Commands: []string{"iptables -A FORWARD -i cni-spill+ -j ACCEPT", "iptables -A FORWARD -o cni-spill+ -j ACCEPT"},
			}}
		}
	}
	unreached := func(in *inspection) {
		c := &in.sides[0].peering.Status.Conditions[0]
		c.Status, c.Reason, c.Message = metav1.ConditionFalse, v1alpha1.ReasonPodsUnreached, "no packet gets to pods of the peer"
	}
	return map[string]func(*inspection){
		"policy DROP on all nodes":                func(in *inspection) { drop(in, 0, 1) },
		"policy DROP on the only node":            func(in *inspection) { drop(in, 0); in.sides[1].nodes = in.sides[1].nodes[:1] },
		"policy DROP on a worker":                 func(in *inspection) { drop(in, 1) },
		"policy DROP on a worker, pods unreached": func(in *inspection) { drop(in, 1); unreached(in) },
		"policy DROP on a worker, test pods fail": func(in *inspection) {
			drop(in, 1)
			in.pods = &bench.Connectivity{OutboundError: "connect: i/o timeout"}
		},
		"pods unreached": unreached,
	}
}

// edit changes what both clusters say and know of their networks.
func (in *inspection) edit(change func(*v1alpha1.ClusterNetwork)) {
	for _, s := range in.sides {
		change(s.peering.Status.Tunnel.Local)
		change(s.peering.Spec.Tunnel.Remote)
	}
}

// diagnose is what doctor prints of in.
func diagnose(t *testing.T, in inspection) string {
	var d Diagnosis
	d.Hops, d.Failed = walk(in)
	var text strings.Builder
	if err := d.print(&text); err != nil {
		t.Fatal(err)
	}
	if err := d.verdict(); err != nil {
		fmt.Fprintf(&text, "Error: %s\n", err)
	}
	return text.String()
}

// TestWalk compares what doctor says with testdata/doctor.txtar.
func TestWalk(t *testing.T) {
	cases := sick()
	maps.Copy(cases, forwardPolicyCases())
	got := map[string]string{}
	usual := map[string]bool{}
	for line := range strings.Lines(diagnose(t, healthy())) {
		usual[line] = true
	}
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		in := healthy()
		cases[name](&in)
		text := diagnose(t, in)
		if name != "a healthy pair" {
			var differing strings.Builder
			for line := range strings.Lines(text) {
				if !usual[line] {
					differing.WriteString(line)
				}
			}
			text = differing.String()
		}
		got[name] = text
	}
	golden.Compare(t, "doctor", got)
}
