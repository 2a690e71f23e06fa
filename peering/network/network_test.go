package network

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestClusterNetworkInfo_Ranges(t *testing.T) {
	for name, row := range map[string]struct {
		info ClusterNetworkInfo
		want []string
	}{
		"nothing": {},
		"the usual cluster": {
			ClusterNetworkInfo{
				Nodes: []*corev1.Node{peeringtest.NetNode("a", []string{"192.168.1.10"}, "10.244.0.0/24"),
					peeringtest.NetNode("b", []string{"192.168.1.11"}, "10.244.7.0/24")},
				Services: peeringtest.Ranges("10.96.0.0/12"), API: Addrs([]string{"10.96.0.1"}),
			},
			[]string{"10.244.0.0/16 Pods", "192.168.1.0/24 Nodes", "10.96.0.1/32 API"},
		},
		"two families": {
			ClusterNetworkInfo{Nodes: []*corev1.Node{
				peeringtest.NetNode("a", []string{"192.168.1.10", "fd00:a::10"}, "10.244.0.0/24", "fd00:b::/64"), peeringtest.NetNode("b",
					[]string{"192.168.2.10", "fd00:a:0:7::10"}, "10.244.1.0/24", "fd00:b:0:1::/64"),
			}, API: Addrs([]string{"fd00:c::1"})},
			[]string{"10.244.0.0/16 Pods", "fd00:b::/56 Pods", "192.168.1.0/24 Nodes", "192.168.2.0/24 Nodes",
				"fd00:a::/64 Nodes", "fd00:a:0:7::/64 Nodes",
				"fd00:c::1/128 API"},
		},
		"nodes in the same /16 as their pods": {
			ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a", []string{"10.0.200.1"}, "10.0.0.0/24"),
				peeringtest.NetNode("b", []string{"10.0.200.2"}, "10.0.2.0/24")}},
			[]string{"10.0.0.0/22 Pods", "10.0.200.0/24 Nodes"},
		},
		"nodes between their pods": {
			ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a", []string{"10.0.1.1"}, "10.0.0.0/24"),
				peeringtest.NetNode("b", []string{"10.0.1.2"}, "10.0.2.0/24")}},
			[]string{"10.0.0.0/24 Pods", "10.0.2.0/24 Pods", "10.0.1.0/24 Nodes"},
		},
		"pods with addresses of the nodes' network": {
			ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a", []string{"10.0.1.1"})},
				Pods: peeringtest.Ranges("10.0.0.0/20", "10.9.0.0/16")},
			[]string{"10.9.0.0/16 Pods", "10.0.0.0/20 Nodes"},
		},
		"configured": {
			ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a", []string{"192.168.1.10"}, "10.244.0.0/24")},
				Pods: peeringtest.Ranges("10.128.0.0/10")},
			[]string{"10.128.0.0/10 Pods", "192.168.1.0/24 Nodes"},
		},
		"unroutable addresses": {
			ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a",
				[]string{"127.0.0.1", "169.254.1.1", "fe80::1", "not an address"})}},
			nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			for _, r := range row.info.Ranges().announced(false) {
				got = append(got, r.CIDR+" "+string(r.Kind))
			}
			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("CIDRs (-want +got):\n%s", diff)
			}
		})
	}
}

// External endpoints are announced individually, unless an announced CIDR covers them, and never beyond the peer's
// limit.
func TestClusterNetworkInfo_ExternalEndpoints(t *testing.T) {
	s := ClusterNetworkInfo{
		Nodes:    []*corev1.Node{peeringtest.NetNode("a", []string{"192.168.1.10"}, "10.244.0.0/24")},
		Services: peeringtest.Ranges("10.96.0.0/12"),
		Outside:  Addrs([]string{"10.77.7.7", "10.100.0.1", "10.244.9.9", "192.168.1.77"}),
	}

	if got := s.Ranges().Outside; len(got) != 1 || got[0].String() != "10.77.7.7/32" {
		t.Errorf("external endpoints: %v", got)
	}

	for i := range 200 {
		s.Outside = append(s.Outside, Addrs([]string{fmt.Sprintf("10.78.0.%d", i)})...)
	}

	n := &v1alpha1.ClusterNetwork{Ranges: s.Ranges().announced(true)}
	if err := Check(n); err != nil || len(n.Ranges) < 50 {
		t.Errorf("%d CIDRs: %v", len(n.Ranges), err)
	}
}

// The announced CIDRs pass validation regardless of the number of nodes.
func TestClusterNetworkInfo_ManyNodes(t *testing.T) {
	s := ClusterNetworkInfo{API: Addrs([]string{"10.96.0.1"})}
	for i := range 300 {
		s.Nodes = append(s.Nodes, peeringtest.NetNode(fmt.Sprint("n", i),
			[]string{fmt.Sprintf("172.%d.%d.1", 16+i%8*2, i)}, fmt.Sprintf("10.244.%d.0/24", i%256)))
	}
	n := &v1alpha1.ClusterNetwork{Ranges: s.Ranges().announced(false)}
	if err := Check(n); err != nil || len(n.Ranges) < 3 {
		t.Errorf("%d CIDRs: %v", len(n.Ranges), err)
	}
}

func TestClusterNetworkInfo_Endpoints(t *testing.T) {
	two := []*corev1.Node{
		peeringtest.Gateway(peeringtest.NetNode("a", []string{"192.168.1.10"}),
			"203.0.113.10"), peeringtest.Gateway(peeringtest.NetNode("b", []string{"192.168.1.11", "fd00:a::11"})),
		peeringtest.NetNode("c", []string{"192.168.1.12"}),
	}

	service := func(kind corev1.ServiceType, ingress ...corev1.LoadBalancerIngress) map[int]*corev1.Service {
		return map[int]*corev1.Service{0: {
			Spec: corev1.ServiceSpec{Type: kind, Ports: []corev1.ServicePort{
				{Protocol: corev1.ProtocolUDP, Port: 4500, NodePort: 30500}, {Protocol: corev1.ProtocolTCP, Port: 443, NodePort: 30443},
			}},
			Status: corev1.ServiceStatus{LoadBalancer: corev1.LoadBalancerStatus{Ingress: ingress}},
		}}
	}

	for name, row := range map[string]struct {
		info       ClusterNetworkInfo
		slot       int
		configured []string
		udp, tls   string
	}{
		"the gateways' addresses": {
			ClusterNetworkInfo{Nodes: two}, 0, nil,
			"203.0.113.10:51820 192.168.1.10:51820 192.168.1.11:51820 [fd00:a::11]:51820",
			"203.0.113.10:51820 192.168.1.10:51820 192.168.1.11:51820 [fd00:a::11]:51820",
		},
		"the holder's addresses come first": {
			ClusterNetworkInfo{Nodes: two[1:], Holder: map[int]string{1: "b"}}, 1, nil,
			"192.168.1.11:51821 [fd00:a::11]:51821", "192.168.1.11:51821 [fd00:a::11]:51821",
		},
		"configured endpoint": {ClusterNetworkInfo{Nodes: two}, 0, []string{"gw.example.org:4500"},
			"gw.example.org:4500", "gw.example.org:4500"},
		"configured as none":     {ClusterNetworkInfo{Nodes: two}, 0, []string{"none"}, "", ""},
		"only slot 0 configured": {ClusterNetworkInfo{Nodes: two}, 1, []string{"gw.example.org:4500"}, "", ""},
		"another port": {ClusterNetworkInfo{Nodes: two[:1], Port: 5384}, 1, nil, "203.0.113.10:5385 192.168.1.10:5385",
			"203.0.113.10:5385 192.168.1.10:5385"},
		"a load balancer": {ClusterNetworkInfo{Nodes: two, Service: service(corev1.ServiceTypeLoadBalancer,
			corev1.LoadBalancerIngress{IP: "198.51.100.1"}, corev1.LoadBalancerIngress{Hostname: "lb.example.org"})}, 0, nil,
			"198.51.100.1:4500 lb.example.org:4500", "198.51.100.1:443 lb.example.org:443"},
		"a load balancer of another slot": {ClusterNetworkInfo{Nodes: two[2:],
			Service: service(corev1.ServiceTypeLoadBalancer, corev1.LoadBalancerIngress{IP: "198.51.100.1"})}, 1, nil, "", ""},
		"a pending load balancer": {ClusterNetworkInfo{Nodes: two[:1], Service: service(corev1.ServiceTypeLoadBalancer)}, 0, nil,
			"203.0.113.10:51820 192.168.1.10:51820", "203.0.113.10:51820 192.168.1.10:51820"},
		"node ports": {ClusterNetworkInfo{Nodes: two[:1], Service: service(corev1.ServiceTypeNodePort)}, 0, nil,
			"203.0.113.10:30500 192.168.1.10:30500", "203.0.113.10:30443 192.168.1.10:30443"},
	} {
		t.Run(name, func(t *testing.T) {
			udp, tls := row.info.endpoints(row.slot, row.configured)
			if diff := cmp.Diff([]string{row.udp, row.tls}, []string{strings.Join(udp, " "), strings.Join(tls, " ")}); diff != "" {
				t.Errorf("UDP and TLS (-want +got):\n%s", diff)
			}
		})
	}
}

func TestClusterNetworkInfo_SlotsAndSamples(t *testing.T) {
	var s ClusterNetworkInfo
	if s.Slots() != 0 {
		t.Error("slots without a gateway")
	}

	for i := range 12 {
		n := peeringtest.NetNode(fmt.Sprint("n", i), []string{fmt.Sprintf("192.168.1.%d", i)})
		if i < 6 {
			n = peeringtest.Gateway(n)
		}
		s.Nodes = append(s.Nodes, n)
	}

	for wanted, want := range map[int]int{0: 6, 1: 1, 3: 3, 8: 6} {
		t.Run(fmt.Sprint(wanted), func(t *testing.T) {
			s.Gateways = wanted
			if s.Slots() != want {
				t.Errorf("%d of 6 gateways wanted: %d slots, want %d", wanted, s.Slots(), want)
			}
		})
	}

	want := []string{"192.168.1.0", "192.168.1.1", "192.168.1.2", "192.168.1.3", "192.168.1.6", "192.168.1.7", "192.168.1.8", "192.168.1.9"}
	if diff := cmp.Diff(want, s.sampleNodes()); diff != "" {
		t.Errorf("samples (-want +got):\n%s", diff)
	}

	s.Nodes = s.Nodes[:6]
	if got := s.sampleNodes(); len(got) != 6 {
		t.Errorf("samples of 6 gateways alone: %v", got)
	}
}

func TestClusterNetworkInfo_NoPodRange(t *testing.T) {
	s := ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a", []string{"192.168.1.10"}, "10.244.0.0/24")},
		PodNets: peeringtest.Ranges("10.244.3.0/24", "192.168.1.0/24")}
	if got := s.NoPodRange(s.Ranges()); got != "" {
		t.Errorf("unexpected warning %q", got)
	}

	s.PodNets = append(s.PodNets, peeringtest.Ranges("10.7.0.0/24")...)
	if got := s.NoPodRange(s.Ranges()); !strings.Contains(got, "10.7.0.0/24") || !strings.Contains(got, "--pod-ranges") {
		t.Errorf("warning for a pod outside the CIDRs: %q", got)
	}

	s = ClusterNetworkInfo{Nodes: []*corev1.Node{peeringtest.NetNode("a", []string{"192.168.1.10"})}}
	if got := s.NoPodRange(s.Ranges()); !strings.Contains(got, "--pod-ranges") {
		t.Errorf("warning without podCIDRs: %q", got)
	}
}

// Slot keys are created in the gateway-only Secret, unless the Secret that all nodes read already has some.
func TestCompleteKeys(t *testing.T) {
	shared := v1alpha1.TunnelSecret
	gatewayOnly := v1alpha1.GatewaySecret
	keys, _, err := CompleteKeys(nil)
	if err != nil {
		t.Fatal(err)
	}

	slots := keys[gatewayOnly]
	all := func(gossip bool) map[string][]byte {
		out := maps.Clone(slots)
		if gossip {
			out[keyGossip] = keys[shared][keyGossip]
		}
		return out
	}

	without := func(name string, data map[string][]byte) map[string][]byte {
		delete(data, name)
		return data
	}
	names := slices.Sorted(maps.Keys(slots))
	for name, row := range map[string]struct {
		have Secrets
		want map[string][]string // names of the generated keys, by Secret
	}{
		"new":      {nil, map[string][]string{shared: {keyGossip}, gatewayOnly: names}},
		"complete": {keys, nil},
		"one is missing": {Secrets{shared: keys[shared], gatewayOnly: without("slot-3", all(false))},
			map[string][]string{gatewayOnly: {"slot-3"}}},
		"legacy":                    {Secrets{shared: all(true)}, nil},
		"legacy, one is missing":    {Secrets{shared: without("slot-3", all(true))}, map[string][]string{shared: {"slot-3"}}},
		"legacy, rotated":           {Secrets{shared: {}}, map[string][]string{shared: {keyGossip}, gatewayOnly: names}},
		"upgrade after a downgrade": {Secrets{shared: all(true), gatewayOnly: {"slot-0": []byte("another")}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			missing, public, err := CompleteKeys(row.have)
			if err != nil {
				t.Fatal(err)
			}

			var generated map[string][]string
			for secret, keys := range missing {
				if generated == nil {
					generated = map[string][]string{}
				}
				generated[secret] = slices.Sorted(maps.Keys(keys))
			}

			if diff := cmp.Diff(row.want, generated); diff != "" {
				t.Errorf("generated keys (-want +got):\n%s", diff)
			}
			if private := row.have.Private(); generated == nil &&
				(len(public) != v1alpha1.MaxSlots || len(private) != len(public) || private[0] != string(slots["slot-0"])) {
				t.Errorf("%d public keys of %d private ones", len(public), len(private))
			}
		})
	}

	slots["slot-3"] = []byte("no key")
	if _, _, err := CompleteKeys(keys); err == nil || !strings.Contains(err.Error(), "slot-3") ||
		!strings.Contains(err.Error(), gatewayOnly) {
		t.Errorf("invalid key: %v", err)
	}
}

// TestPublicKey checks against `wg pubkey` (RFC 7748, 6.1: Alice's keys).
func TestPublicKey(t *testing.T) {
	private := "dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo="
	got, err := publicKey([]byte(private))
	if want := "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="; err != nil || got != want {
		t.Errorf("public key %s (%v), want %s", got, err, want)
	}
}

func TestParseNetwork(t *testing.T) {
	type announcement = v1alpha1.ClusterNetwork
	for name, row := range map[string]struct {
		edit func(*announcement)
		want string // substring of the error; empty if valid
	}{
		"valid":                    {func(*announcement) {}, ""},
		"empty":                    {func(n *announcement) { *n = announcement{} }, ""},
		"the default route":        {func(n *announcement) { n.Ranges[0].CIDR = "0.0.0.0/0" }, "default route"},
		"multicast":                {func(n *announcement) { n.Ranges[0].CIDR = "224.0.0.0/8" }, "multicast"},
		"loopback":                 {func(n *announcement) { n.Ranges[0].CIDR = "127.0.0.0/8" }, "loopback"},
		"host bits":                {func(n *announcement) { n.Ranges[0].CIDR = "10.244.0.1/16" }, "not in canonical form"},
		"not a CIDR":               {func(n *announcement) { n.Ranges[0].CIDR = "pods" }, "not a canonical CIDR"},
		"an unknown kind":          {func(n *announcement) { n.Ranges[0].Kind = "Services" }, "unknown kind"},
		"a wide API":               {func(n *announcement) { n.Ranges[2].CIDR = "10.96.0.0/12" }, "more than one address"},
		"overlapping CIDRs":        {func(n *announcement) { n.Ranges[1].CIDR = "10.244.3.0/24" }, "overlap"},
		"a bad key":                {func(n *announcement) { n.Gateways[0].PublicKey = "x" }, "is invalid"},
		"too many gateways":        {func(n *announcement) { n.Gateways = make([]v1alpha1.GatewaySlot, 9) }, "more than 8"},
		"an endpoint without port": {func(n *announcement) { n.Gateways[0].Endpoints[0] = "203.0.113.7" }, "HOST:PORT"},
		"an endpoint with port 0":  {func(n *announcement) { n.Gateways[0].TLSEndpoints = []string{"x:0"} }, "HOST:PORT"},
		"an endpoint on loopback": {func(n *announcement) { n.Gateways[0].Endpoints[0] = "127.0.0.1:51820" },
			"not a routable unicast address"},
		"a link-local endpoint": {func(n *announcement) { n.Gateways[0].TLSEndpoints = []string{"169.254.169.254:80"} },
			"not a routable unicast address"},
		"a multicast endpoint": {func(n *announcement) { n.Gateways[0].Endpoints[0] = "[ff02::1]:51820" },
			"not a routable unicast address"},
		"an unspecified endpoint": {func(n *announcement) { n.Gateways[0].Endpoints[0] = "[::ffff:0.0.0.0]:51820" },
			"not a routable unicast address"},
		"an alias of another size": {func(n *announcement) { n.Aliases[0].As = "100.64.0.0/17" }, "same size"},
		"an invalid alias":         {func(n *announcement) { n.Aliases[0].As = "x" }, "alias of"},
		"two CIDRs with one alias": {func(n *announcement) {
			n.Aliases = append(n.Aliases, v1alpha1.Alias{Range: "10.1.0.0/16", As: "100.64.0.0/16"})
		}, "overlap"},
		"a duplicate seenRange":   {func(n *announcement) { n.SeenRanges[1] = n.SeenRanges[0] }, "duplicated"},
		"an invalid node address": {func(n *announcement) { n.SampleNodes[0] = "node-1" }, "node address"},
		"too large":               {func(n *announcement) { n.SeenRanges = []string{strings.Repeat("x", maxNetworkBytes)} }, "bytes"},
		"too many CIDRs":          {func(n *announcement) { n.SeenRanges = make([]string, 65) }, "more than 64"},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := json.Marshal(peeringtest.RemoteNetwork(row.edit))
			if err != nil {
				t.Fatal(err)
			}
			_, err = Parse(string(text))
			if (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Errorf("error %v, want %q", err, row.want)
			}
		})
	}

	if n, err := Parse(""); n != nil || err != nil {
		t.Errorf("empty text: %v, %v", n, err)
	}
	if _, err := Parse("{"); err == nil {
		t.Error("broken JSON was accepted")
	}
}

func TestAllocate_FieldOwnership(t *testing.T) {
	own := peeringtest.Ranges("10.244.0.0/16", "192.168.1.0/24")
	fresh := Allocate(peeringtest.PeeringWith(nil, nil, nil), Occupied{Own: own}, nil)
	if !fresh.Write || fresh.Err != nil || len(fresh.Apply) != 3 {
		t.Fatalf("new Peering: %+v", fresh)
	}

	all := fresh.Apply
	if again := Allocate(peeringtest.PeeringWith(all, nil, nil), Occupied{Own: own}, nil); again.Write {
		t.Errorf("nothing changed, but %v is written", again.Apply)
	}

	index := func(r string) int {
		for i, a := range all {
			if a.Range == r {
				return i
			}
		}
		t.Fatalf("%s has no alias", r)
		return 0
	}

	pods := index("10.244.0.0/16")
	edited := append([]v1alpha1.Alias{}, all...)
	edited[pods].As = "10.55.0.0/16"
	manual := Allocate(peeringtest.PeeringWith(edited, []string{"10.244.0.0/16"}, nil), Occupied{Own: own}, nil)
	if manual.Write || len(manual.Apply) != 2 ||
		(manual.All[0].As.String() != "10.55.0.0/16" && manual.All[1].As.String() != "10.55.0.0/16") {
		t.Errorf("manual alias: %+v", manual)
	}

	coOwned := Allocate(peeringtest.PeeringWith(edited, nil, []string{"10.244.0.0/16"}), Occupied{Own: own}, nil)
	if coOwned.Write || len(coOwned.Apply) != 3 || coOwned.Apply[2].As != "10.55.0.0/16" {
		t.Errorf("an edited alias must be applied with the edit, or it would be deleted: %+v", coOwned)
	}

	taken := Allocate(peeringtest.PeeringWith(edited, []string{"10.244.0.0/16"}, nil),
		Occupied{Own: append(own, peeringtest.Ranges("10.55.7.0/24")...)}, nil)
	if taken.Err == nil || len(taken.All) != 2 {
		t.Errorf("a manual alias that overlaps a local CIDR: %+v", taken)
	}

	patch, err := AliasPatch(peeringtest.PeeringWith(nil, nil, nil), nil)
	if want := `{"apiVersion":"spillway.dev/v1alpha1","kind":"Peering","metadata":{"name":"cloud","resourceVersion":"7","uid":"uid"},"spec":{"tunnel":{"aliases":[]}}}`; err != nil ||
		string(patch) != want {
		t.Errorf("patch %s (%v), want %s", patch, err, want)
	}
}

// A peer's pod CIDR is left untranslated if the administrator accepted it or it was so before an upgrade, but never if
// nodes have a route to it.
func TestAllocate_Accepted(t *testing.T) {
	const pods = "10.101.0.0/16"
	identity := v1alpha1.Alias{Range: pods, As: pods}
	alias := v1alpha1.Alias{Range: pods, As: "100.99.0.0/16"}
	own := peeringtest.Ranges("10.244.0.0/16", "192.168.1.0/24")
	for name, row := range map[string]struct {
		before   []v1alpha1.Alias
		accepted string
		hasPaths bool // a gateway has reported a path
		o        Occupied
		want     string // the alias of the pod CIDR; empty means any from the pool
	}{
		"not accepted":                           {want: ""},
		"accepted":                               {accepted: pods, want: pods},
		"something else was accepted":            {accepted: "10.0.0.0/8", want: ""},
		"accepted, and a node has a route there": {accepted: pods, o: Occupied{Routed: peeringtest.Ranges("10.101.77.0/24")}, want: ""},
		"accepted, and reserved":                 {accepted: pods, o: Occupied{Own: peeringtest.Ranges("10.0.0.0/8")}, want: ""},
		"in use since before an upgrade":         {before: []v1alpha1.Alias{identity}, hasPaths: true, want: pods},
		"in use, and a node has a route there": {before: []v1alpha1.Alias{identity}, hasPaths: true,
			o: Occupied{Routed: peeringtest.Ranges("10.0.0.0/8")}, want: ""},
		"accepted a moment after it got an alias": {before: []v1alpha1.Alias{alias}, accepted: pods, want: pods},
		"accepted while an alias is in use":       {before: []v1alpha1.Alias{alias}, accepted: pods, hasPaths: true, want: alias.As},
		"an alias in use, and a node has a route there": {before: []v1alpha1.Alias{alias}, hasPaths: true,
			o: Occupied{Routed: peeringtest.Ranges(alias.As)}, want: ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := peeringtest.PeeringWith(row.before, nil, nil)
			p.Spec.Tunnel.Remote.Ranges = []v1alpha1.NetworkRange{{CIDR: pods, Kind: v1alpha1.RangePods}}
			if row.accepted != "" {
				p.Spec.Tunnel.AcceptedRanges = []string{row.accepted}
			}
			if row.hasPaths {
				p.Status.Tunnel = &v1alpha1.TunnelStatus{Paths: []v1alpha1.TunnelPath{{}}}
			}

			row.o.Own = append(row.o.Own, own...)
			out := Allocate(p, row.o, nil)
			if out.Err != nil || len(out.All) != 1 {
				t.Fatalf("%+v", out)
			}

			got := out.All[0].As
			if (row.want != "" && got.String() != row.want) ||
				(row.want == "" && (got.String() == pods || !Prefixes([]string{"100.64.0.0/10"})[0].Overlaps(got))) {
				t.Errorf("alias is %s, want %q", got, row.want)
			}
			if address.Overlapping([]netip.Prefix{got}, row.o.Routed) {
				t.Errorf("alias is %s, where nodes have a route", got)
			}

			p.Spec.Tunnel.Aliases = out.Apply
			again := peeringtest.PeeringWith(out.Apply, nil, nil)
			again.Spec.Tunnel.Remote = p.Spec.Tunnel.Remote
			again.Spec.Tunnel.AcceptedRanges = p.Spec.Tunnel.AcceptedRanges
			again.Status = p.Status
			if settled := Allocate(again, row.o, nil); settled.Write {
				t.Errorf("not stable: %v, then %v", out.Apply, settled.Apply)
			}
		})
	}
}

// A key belongs to the cluster that had it first.
func TestKeyTaken(t *testing.T) {
	peering := func(name string, age int, keys ...string) *v1alpha1.Peering {
		p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.Unix(int64(1000-age), 0)}}
		p.Spec.Tunnel = &v1alpha1.Tunnel{Remote: gatewaysOf(keys...)}
		return p
	}

	localKeys := []string{"ours-0", "ours-1"}
	for name, row := range map[string]struct {
		self      *v1alpha1.Peering
		announced *v1alpha1.ClusterNetwork
		other     *v1alpha1.Peering
		want      string // substring of the error; empty if there is none
	}{
		"unique keys": {peering("new", 1), gatewaysOf("n0", "n1"), peering("old", 9, "o0"), ""},
		"a local key": {peering("new", 1), gatewaysOf("n0", "ours-1"), peering("old", 9, "o0"),
			"slot 1 belongs to this cluster"},
		"an older peer's key":       {peering("new", 1), gatewaysOf("o0"), peering("old", 9, "o0"), "Peering old"},
		"a newer peer's key":        {peering("old", 9, "o0"), gatewaysOf("n0"), peering("new", 1, "n0"), "Peering new"},
		"shared key, newer Peering": {peering("new", 1, "k"), gatewaysOf("k"), peering("old", 9, "k"), "Peering old"},
		"shared key, older Peering": {peering("old", 9, "k"), gatewaysOf("k"), peering("new", 1, "k"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			err := KeyTaken(row.self, row.announced, localKeys, []*v1alpha1.Peering{row.self, row.other})
			if (err == nil) != (row.want == "") || (err != nil && (!errors.Is(err, ErrKey) || !strings.Contains(err.Error(), row.want))) {
				t.Errorf("error %v, want %q", err, row.want)
			}
		})
	}
}

// gatewaysOf returns a network with one gateway per key.
func gatewaysOf(keys ...string) *v1alpha1.ClusterNetwork {
	n := &v1alpha1.ClusterNetwork{}
	for _, key := range keys {
		n.Gateways = append(n.Gateways, v1alpha1.GatewaySlot{PublicKey: key})
	}
	return n
}

// If two clusters chose the same alias for each other, exactly one of them moves.
func TestAllocate_Collision(t *testing.T) {
	own := peeringtest.Ranges("10.244.0.0/16", "192.168.1.0/24")
	all := Allocate(peeringtest.PeeringWith(nil, nil, nil), Occupied{Own: own}, nil).Apply
	var pods v1alpha1.Alias
	for _, a := range all {
		if a.Range == "10.244.0.0/16" {
			pods = a
		}
	}

	same := peeringtest.Ranges(pods.As)
	for name, row := range map[string]struct {
		before []v1alpha1.Alias
		o      Occupied
		moves  bool
	}{
		"the cluster that yields":              {all, Occupied{SeenAs: same, GiveWay: true}, true},
		"the cluster that does not yield":      {all, Occupied{SeenAs: same}, false},
		"no alias in use yet":                  {nil, Occupied{SeenAs: same}, true},
		"a third cluster took it later":        {all, Occupied{Besides: same}, false},
		"a third cluster had taken it":         {nil, Occupied{Besides: same}, true},
		"the peer uses it for a third cluster": {all, Occupied{Taken: same}, true},
		"the peer took another":                {all, Occupied{SeenAs: peeringtest.Ranges("100.127.0.0/24"), GiveWay: true}, false},
		"partial overlap": {all,
			Occupied{SeenAs: peeringtest.Ranges(pods.As[:len(pods.As)-3] + "/20"), GiveWay: true}, true},
	} {
		t.Run(name, func(t *testing.T) {
			row.o.Own = own
			out := Allocate(peeringtest.PeeringWith(row.before, nil, nil), row.o, nil)
			if out.Err != nil || len(out.All) != 3 {
				t.Fatalf("%+v", out)
			}

			moved := !slices.ContainsFunc(out.All, func(a address.Alias) bool { return a.As.String() == pods.As })
			if moved != row.moves {
				t.Errorf("got %v, previously %v: moved %t, want %t", out.All, pods, moved, row.moves)
			}
			if again := Allocate(peeringtest.PeeringWith(out.Apply, nil, nil), row.o, nil); again.Write {
				t.Errorf("not stable: %v, then %v", out.Apply, again.Apply)
			}
		})
	}

	manual := Allocate(peeringtest.PeeringWith(all, []string{pods.Range}, nil), Occupied{Own: own, SeenAs: same, GiveWay: true}, nil)
	if manual.Err == nil {
		t.Error("no error for a manual alias that the peer has taken")
	}
}

// A peer's alias for this cluster must not overlap the local alias of another peer.
func TestOccupied_Clash(t *testing.T) {
	for name, row := range map[string]struct {
		o    Occupied
		want bool
	}{
		"disjoint": {Occupied{SeenAs: peeringtest.Ranges("100.64.0.0/16"),
			Used: peeringtest.Ranges("100.65.0.0/16")}, false},
		"overlaps another peer's alias": {Occupied{SeenAs: peeringtest.Ranges("100.64.0.0/16"),
			Used: peeringtest.Ranges("100.64.0.0/16")}, true},
		"other peers use the same alias": {Occupied{SeenAs: peeringtest.Ranges("100.64.0.0/16"),
			Besides: peeringtest.Ranges("100.64.0.0/16")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if err := row.o.Clash(); (err != nil) != row.want {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
