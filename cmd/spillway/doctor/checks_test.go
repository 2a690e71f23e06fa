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
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// healthySnapshot returns two clusters with a working tunnel. Each has two nodes, the first a gateway, and both use
// 10.244.0.0/16.
func healthySnapshot() snapshot {
	now := time.Unix(1_800_000_000, 0)
	network := func(name, endpoint, alias string) *v1alpha1.ClusterNetwork {
		return &v1alpha1.ClusterNetwork{
			Gateways:   []v1alpha1.GatewaySlot{{PublicKey: "key-of-" + name, Endpoints: []string{endpoint}}},
			Ranges:     []v1alpha1.NetworkRange{{CIDR: "10.244.0.0/16", Kind: v1alpha1.RangePods}},
			SeenRanges: []string{"10.244.0.0/16"},
			Aliases:    []v1alpha1.Alias{{Range: "10.244.0.0/16", As: alias}},
		}
	}

	home := network("home", "192.0.2.1:51820", "100.64.0.0/16")
	cloud := network("cloud", "198.51.100.1:51820", "100.71.0.0/16")
	side := func(context, peer string, own, other *v1alpha1.ClusterNetwork) clusterState {
		p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: peer}, Spec: v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}}}
		p.Spec.Tunnel = &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: other.DeepCopy(), Aliases: own.DeepCopy().Aliases}
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Local: own.DeepCopy()}
		p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: metav1.ConditionTrue,
			Reason: v1alpha1.ReasonTunnelUp}}

		s := clusterState{context: context, peering: p, cni: "kindnet (DaemonSet kindnet)"}
		for i := range 2 {
			r := &report.Node{Node: fmt.Sprintf("%s-%d", context, i), Gateway: i == 0, MTU: 1420,
				Samples: []report.Path{{Peer: peer, Remote: "100.99.0.1", Up: true},
					{Peer: peer, Remote: "100.99.0.2", Up: true}, {Peer: "third", Remote: "100.98.0.1"}}}
			if i == 0 {
				r.Slots = []int{0}
				r.Kernel = context == "home"
				r.Tunnel.Links = []string{"ip link add spillway0 type wireguard mtu 1420"}
				r.Tunnel.Peers = []report.Peer{{Peer: peer, PublicKey: "key-of-" + peer}}
				r.Paths = []report.Path{{Peer: peer, Up: true, Ever: true, Transport: "UDP",
					Endpoint: other.Gateways[0].Endpoints[0], RTTMicros: 12300,
					MTU: 1420, RxBytes: 5000, TxBytes: 6000, HandshakeUnix: now.Unix() - 30}}
			}
			s.nodes = append(s.nodes, nodeState{name: r.Node, ready: true, gateway: i == 0, report: r})
		}

		return s
	}
	return snapshot{now: now, clusters: []clusterState{side("home", "cloud", home, cloud), side("cloud", "home", cloud, home)}}
}

// setPathDown marks the cluster's path as down, with the given bytes received and sent during the sample.
func (s *clusterState) setPathDown(snap, txBytes uint64) {
	path := &s.nodes[0].report.Paths[0]
	path.Up = false
	path.HandshakeUnix = 0
	path.RxBytes = snap
	path.TxBytes = txBytes
}

// checkCases returns named mutations of healthySnapshot.
func checkCases() map[string]func(*snapshot) {
	home := 0
	cloud := 1
	tunnel := func(snap *snapshot, side int) *v1alpha1.Tunnel { return snap.clusters[side].peering.Spec.Tunnel }
	return map[string]func(*snapshot){
		"a healthy pair":      func(*snapshot) {},
		"one healthy cluster": func(snap *snapshot) { snap.clusters = snap.clusters[:1] },
		"a provider's DNS": func(snap *snapshot) {
			snap.clusters[cloud].peering.Status.Tenant = &v1alpha1.Tenant{DNS: &v1alpha1.TenantDNS{Upstream: []string{"10.43.0.10:53",
				"169.254.20.10:53"}}}
		},
		"revoked": func(snap *snapshot) {
			p := snap.clusters[cloud].peering
			p.Spec.Share = &v1alpha1.Share{Revoked: true}
			p.Status.Tunnel = nil
		},
		"revoked, seen from the consumer": func(snap *snapshot) {
			snap.clusters = snap.clusters[:1]
			snap.clusters[home].peering.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAuthenticated,
				Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonRevoked, Message: "the provider has revoked this cluster's access"}}
		},
		"not joined": func(snap *snapshot) {
			snap.clusters = snap.clusters[cloud:]
			spec := &snap.clusters[0].peering.Spec
			spec.Borrow = nil
			spec.Share = &v1alpha1.Share{}
			spec.Tunnel.Remote = nil
		},
		"no remote Peering": func(snap *snapshot) { snap.clusters[cloud].peering = nil },
		"tunnel off":        func(snap *snapshot) { tunnel(snap, home).Mode = v1alpha1.TunnelModeOff },
		"modes differ":      func(snap *snapshot) { tunnel(snap, cloud).Mode = v1alpha1.TunnelModeExternal },
		"external": func(snap *snapshot) {
			tunnel(snap, home).Mode = "External"
			tunnel(snap, cloud).Mode = "External"
		},
		"controller down": func(snap *snapshot) {
			snap.clusters[cloud].controllerDown = "there is no Lease spillway-system/spillwayd"
		},
		"network not published": func(snap *snapshot) { snap.clusters[home].peering.Status.Tunnel = nil },
		"network not received":  func(snap *snapshot) { tunnel(snap, cloud).Remote = nil },
		"network out of date":   func(snap *snapshot) { tunnel(snap, cloud).Remote.Gateways[0].PublicKey = "old" },
		"agent unresponsive": func(snap *snapshot) {
			n := &snap.clusters[home].nodes[1]
			n.report = nil
			n.reportError = "no response within 5s"
		},
		"node down": func(snap *snapshot) {
			n := &snap.clusters[home].nodes[1]
			n.report = nil
			n.ready = false
			n.reportError = "no response within 5s"
		},
		"no agent responds": func(snap *snapshot) {
			for _, s := range snap.clusters {
				for i := range s.nodes {
					s.nodes[i].report = nil
					s.nodes[i].reportError = "dial tcp 192.0.2.1:9640: connect: connection refused"
				}
			}
		},
		"forwarding off": func(snap *snapshot) {
			snap.clusters[home].nodes[1].report.Problems = []string{"net.ipv4.ip_forward is 0 and cannot be set"}
			snap.clusters[home].nodes[1].report.Cause = report.CauseForwardingDisabled
		},
		"kernel error": func(snap *snapshot) {
			snap.clusters[home].nodes[0].report.Tunnel.LastError = "add link spillway-vx: vxlan not supported"
			snap.clusters[home].nodes[0].report.Cause = report.CauseVXLANUnavailable
		},
		"older agent without a cause": func(snap *snapshot) {
			snap.clusters[home].nodes[0].report.Tunnel.LastError = "add link spillway-vx: vxlan not supported"
		},
		"no gateway":            func(snap *snapshot) { snap.clusters[cloud].nodes[0].gateway = false },
		"slot without a holder": func(snap *snapshot) { snap.clusters[cloud].nodes[0].report.Slots = nil },
		"slot held by two":      func(snap *snapshot) { snap.clusters[cloud].nodes[1].report.Slots = []int{0} },
		"holder not ready":      func(snap *snapshot) { snap.clusters[cloud].nodes[0].ready = false },
		"name unknown":          func(snap *snapshot) { snap.clusters[home].lookups = []dnsLookup{{"vpn.example.org", "no such host"}} },
		"wrong key":             func(snap *snapshot) { snap.clusters[home].nodes[0].report.Tunnel.Peers[0].PublicKey = "key-of-unknown" },
		"no endpoints": func(snap *snapshot) {
			snap.editNetworks(func(n *v1alpha1.ClusterNetwork) { n.Gateways[0].Endpoints = nil })
		},
		"private clusters": func(snap *snapshot) {
			snap.editNetworks(func(n *v1alpha1.ClusterNetwork) { n.Gateways[0].Endpoints = []string{"192.168.1.10:51820"} })
			snap.clusters[home].setPathDown(0, 900)
			snap.clusters[cloud].setPathDown(0, 900)
		},
		"packets from home lost": func(snap *snapshot) {
			snap.clusters[home].setPathDown(0, 900)
			snap.clusters[cloud].setPathDown(0, 0)
		},
		"packets from home rejected": func(snap *snapshot) {
			snap.clusters[home].setPathDown(0, 900)
			snap.clusters[cloud].setPathDown(0, 0)
			snap.clusters[cloud].nodes[0].report.Tunnel.Refused = []report.Refused{{Peer: "", Reason: report.ByHandshake, Packets: 5}}
		},
		"peer not on the device": func(snap *snapshot) { snap.clusters[home].nodes[0].report.Tunnel.Peers = nil },
		"route removed": func(snap *snapshot) {
			snap.clusters[home].nodes[1].report.Tunnel.Missing = []string{"ip route add 100.64.0.0/16 via 192.0.2.1 dev spillway-vx onlink table 5380 proto 83"}
		},
		"CIDR overlaps local nodes": func(snap *snapshot) {
			snap.clusters[home].nodes[1].report.Tunnel.LeftOut = []report.ExcludedCIDR{{Peer: "cloud",
				Range: netip.MustParsePrefix("192.0.2.0/24"),
				Holds: netip.MustParseAddr("192.0.2.2")}}
		},
		"key of another Peering": func(snap *snapshot) {
			c := &snap.clusters[home].peering.Status.Conditions[0]
			c.Status = metav1.ConditionFalse
			c.Reason = v1alpha1.ReasonKeyTaken
			c.Message = "the key of its gateway slot 0 belongs to Peering west, which is not affected"
		},
		"another port": func(snap *snapshot) {
			snap.clusters[home].nodes[0].report.Paths[0].Endpoint = "198.51.100.1:5384"
			snap.clusters[home].setPathDown(0, 900)
			snap.clusters[cloud].setPathDown(0, 0)
		},
		"packets from cloud lost": func(snap *snapshot) {
			snap.clusters[home].setPathDown(0, 900)
			snap.clusters[cloud].setPathDown(900, 500)
		},
		"packets lost both ways": func(snap *snapshot) {
			snap.clusters[home].setPathDown(0, 900)
			snap.clusters[cloud].setPathDown(0, 500)
		},
		"neither cluster sends": func(snap *snapshot) {
			snap.clusters[home].setPathDown(0, 0)
			snap.clusters[cloud].setPathDown(0, 0)
		},
		"nothing comes back, one side": func(snap *snapshot) {
			snap.clusters[home].setPathDown(0, 900)
			snap.clusters = snap.clusters[:1]
		},
		"never a handshake": func(snap *snapshot) {
			snap.clusters[home].setPathDown(100, 900)
			snap.clusters[cloud].setPathDown(900, 100)
		},
		"handshake long ago": func(snap *snapshot) {
			p := &snap.clusters[home].nodes[0].report.Paths[0]
			p.Up = false
			p.HandshakeUnix = 1_799_999_000
		},
		"CIDR not processed locally": func(snap *snapshot) { snap.editNetworks(func(n *v1alpha1.ClusterNetwork) { n.SeenRanges = nil }) },
		"large packets lost": func(snap *snapshot) {
			p := &snap.clusters[home].nodes[0].report.Paths[0]
			p.Up = false
			p.LargeLost = true
		},
		"no device": func(snap *snapshot) { snap.clusters[home].nodes[0].report.Tunnel.Links = nil },
		"repairs and rejected packets": func(snap *snapshot) {
			r := snap.clusters[home].nodes[1].report
			r.Tunnel.Repairs = 3
			r.Tunnel.Refused = []report.Refused{{Peer: "cloud", Reason: report.ByFilter, Packets: 17},
				{Peer: "third", Reason: report.ByFilter, Packets: 1}, {Peer: "", Reason: report.ByHandshake, Packets: 2}}
		},
		"probes lost":         func(snap *snapshot) { snap.clusters[home].nodes[0].report.Paths[0].Up = false },
		"lossy":               func(snap *snapshot) { snap.clusters[cloud].nodes[0].report.Paths[0].LossPercent = 20 },
		"condition disagrees": func(snap *snapshot) { snap.clusters[cloud].peering.Status.Conditions = nil },
		"pod network": func(snap *snapshot) {
			snap.clusters[cloud].obstacle.Message = "Cilium bypasses the host's routing tables"
		},
		"node cut off": func(snap *snapshot) {
			s := snap.clusters[home].nodes[1].report.Samples
			s[0].Up = false
			s[1].Up = false
		},
		"node of peer cut off":  func(snap *snapshot) { snap.clusters[home].nodes[1].report.Samples[1].Up = false },
		"pods reach each other": func(snap *snapshot) { snap.pods = &bench.Connectivity{OutboundRTTMicros: 12900} },
		"pods not created":      func(snap *snapshot) { snap.pods = &bench.Connectivity{SetupError: "no image"} },
		"pods: outbound fails":  func(snap *snapshot) { snap.pods = &bench.Connectivity{OutboundError: "connect: i/o timeout"} },
		"pods: inbound fails":   func(snap *snapshot) { snap.pods = &bench.Connectivity{InboundError: "connect: i/o timeout"} },
	}
}

func forwardPolicyCases() map[string]func(*snapshot) {
	drop := func(snap *snapshot, nodes ...int) {
		for _, i := range nodes {
			snap.clusters[1].nodes[i].report.ForwardDrops = []report.ForwardDrop{{
				Chain:    "iptables FORWARD",
				Commands: []string{"iptables -A FORWARD -i cni-spill+ -j ACCEPT", "iptables -A FORWARD -o cni-spill+ -j ACCEPT"},
			}}
		}
	}

	unreached := func(snap *snapshot) {
		c := &snap.clusters[0].peering.Status.Conditions[0]
		c.Status = metav1.ConditionFalse
		c.Reason = v1alpha1.ReasonPodsUnreached
		c.Message = "the tunnel works, but no packet reaches the peer's pods"
	}

	return map[string]func(*snapshot){
		"policy DROP on all nodes": func(snap *snapshot) { drop(snap, 0, 1) },
		"policy DROP on the only node": func(snap *snapshot) {
			drop(snap, 0)
			snap.clusters[1].nodes = snap.clusters[1].nodes[:1]
		},
		"policy DROP on a worker": func(snap *snapshot) { drop(snap, 1) },
		"policy DROP on a worker, pods unreached": func(snap *snapshot) {
			drop(snap, 1)
			unreached(snap)
		},
		"policy DROP on a worker, test pods fail": func(snap *snapshot) {
			drop(snap, 1)
			snap.pods = &bench.Connectivity{OutboundError: "connect: i/o timeout"}
		},
		"pods unreached": unreached,
	}
}

// editNetworks applies change to the local and remote network of both clusters.
func (snap *snapshot) editNetworks(change func(*v1alpha1.ClusterNetwork)) {
	for _, s := range snap.clusters {
		change(s.peering.Status.Tunnel.Local)
		change(s.peering.Spec.Tunnel.Remote)
	}
}

func renderDiagnosis(t *testing.T, snap snapshot) string {
	var d Diagnosis
	d.Hops, d.Failed = runChecks(snap)
	var text strings.Builder
	if err := d.print(&text); err != nil {
		t.Fatal(err)
	}
	if err := d.err(); err != nil {
		fmt.Fprintf(&text, "Error: %s\n", err)
	}
	return text.String()
}

// TestRunChecks compares the output with testdata/doctor.txtar. All cases but the healthy pair record only the lines
// that differ from it.
func TestRunChecks(t *testing.T) {
	cases := checkCases()
	maps.Copy(cases, forwardPolicyCases())
	got := map[string]string{}
	baseline := map[string]bool{}
	for line := range strings.Lines(renderDiagnosis(t, healthySnapshot())) {
		baseline[line] = true
	}

	for _, name := range slices.Sorted(maps.Keys(cases)) {
		snap := healthySnapshot()
		cases[name](&snap)
		text := renderDiagnosis(t, snap)
		if name != "a healthy pair" {
			var differing strings.Builder
			for line := range strings.Lines(text) {
				if !baseline[line] {
					differing.WriteString(line)
				}
			}
			text = differing.String()
		}
		got[name] = text
	}
	golden.Compare(t, "doctor", got)
}
