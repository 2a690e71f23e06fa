package view

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestBuild(t *testing.T) {
	for name, row := range map[string]struct {
		edit func(*input)
		want func(*Snapshot)
	}{
		"complete input":                 {func(*input) {}, func(*Snapshot) {}},
		"mode Off has no peers":          {func(in *input) { in.peerings[0].Spec.Tunnel.Mode = v1alpha1.TunnelModeOff }, onlyNodes},
		"mode External has no peers":     {func(in *input) { in.peerings[0].Spec.Tunnel.Mode = v1alpha1.TunnelModeExternal }, onlyNodes},
		"no spec.tunnel has no peers":    {func(in *input) { in.peerings[0].Spec.Tunnel = nil }, onlyNodes},
		"no status.tunnel has no peers":  {func(in *input) { in.peerings[0].Status.Tunnel = nil }, onlyNodes},
		"no spec.clusterID has no peers": {func(in *input) { in.peerings[0].Spec.ClusterID = "" }, onlyNodes},
		"a terminating Peering keeps its tunnel": {func(in *input) { in.peerings[0].DeletionTimestamp = ptr.To(metav1.Now()) },
			func(*Snapshot) {}},
		"a CIDR that is not accepted is dropped": {func(in *input) { in.peerings[0].Status.Tunnel.Local.SeenRanges = nil },
			func(s *Snapshot) { s.Peers[0].Remote = nil }},
		"a namespace that is open towards this peer": {func(in *input) {
			in.peerings[0].Status.OpenServices = v1alpha1.OpenServicesAllowed
			in.peerings[0].Status.OpenNamespaces = []string{in.slices[0].Namespace}
		}, func(*Snapshot) {}},
		"a namespace that is open towards other peers only": {
			func(in *input) { in.peerings[0].Status.OpenServices = v1alpha1.OpenServicesAllowed },
			func(s *Snapshot) { s.Peers[0].Reachable = s.Peers[0].Reachable[:1] },
		},
		"an accepted CIDR without an alias is dropped": {
			func(in *input) { in.peerings[0].Spec.Tunnel.Aliases = nil }, func(s *Snapshot) { s.Peers[0].Remote = nil },
		},
		"an identity alias is kept": {
			func(in *input) { in.peerings[0].Spec.Tunnel.Aliases[0].As = "10.1.0.0/16" },
			func(s *Snapshot) { s.Peers[0].Remote[0].As = s.Peers[0].Remote[0].Range },
		},
		"a peer that reuses a local key has no slot": {
			func(in *input) { in.peerings[0].Spec.Tunnel.Remote.Gateways[0].PublicKey = "east-0" },
			func(s *Snapshot) { s.Peers[0].Slots = nil },
		},
		"a peer that reuses an older peer's key has no slot": {
			func(in *input) {
				newer := in.peerings[0].DeepCopy()
				newer.Name = "copy"
				newer.CreationTimestamp = metav1.Now()
				in.peerings = append(in.peerings, newer)
			},
			func(s *Snapshot) {
				newer := s.Peers[0]
				newer.Name = "copy"
				newer.Slots = nil
				s.Peers = []Peer{newer, s.Peers[0]}
			},
		},
		"endpoints in the pod and Service CIDRs are dropped": {
			func(in *input) {
				in.peerings[0].Spec.Tunnel.Remote.Gateways[0].Endpoints = []string{"10.1.7.7:1", "10.96.0.10:53",
					"127.0.0.1:1", "203.0.113.1:51820", "gw.example.org:1"}
			},
			func(s *Snapshot) { s.Peers[0].Slots[0].UDP = []string{"203.0.113.1:51820", "gw.example.org:1"} },
		},
		"a CIDR that the peer has not accepted is dropped": {
			func(in *input) { in.peerings[0].Spec.Tunnel.Remote.SeenRanges = nil }, func(s *Snapshot) { s.Peers[0].Local = nil },
		},
		"a twin of another consumer is not allowed": {
			func(in *input) { in.pods[0].Labels[v1alpha1.LabelOrigin] = "id-other" },
			func(s *Snapshot) { s.Peers[0].Reachable = s.Peers[0].Reachable[1:] },
		},
		"a twin on the host network is not allowed": {
			func(in *input) { in.pods[0].Spec.HostNetwork = true },
			func(s *Snapshot) { s.Peers[0].Reachable = s.Peers[0].Reachable[1:] },
		},
		"an endpoint on another node is not allowed": {
			func(in *input) { in.slices[0].Endpoints[0].NodeName = ptr.To("worker-2") },
			func(s *Snapshot) { s.Peers[0].Reachable = s.Peers[0].Reachable[:1] },
		},
		"an endpoint is allowed on the port of its Service": {
			func(in *input) { restrictToPort(in, ptr.To(int32(80)), nil) },
			func(s *Snapshot) {
				s.Peers[0].Reachable = s.Peers[0].Reachable[:1]
				s.Peers[0].Ports = []AllowedPort{{Addr: netip.MustParseAddr("10.1.1.9"), Protocol: 6, Port: 80}}
			},
		},
		"an endpoint of a headless Service is allowed on any port": {
			func(in *input) {
				restrictToPort(in, ptr.To(int32(80)), map[string]string{corev1.IsHeadlessService: ""})
			}, func(*Snapshot) {},
		},
		"a port without a number allows any port": {func(in *input) { restrictToPort(in, nil, nil) }, func(*Snapshot) {}},
		"a pod that lacks the port of its Service is not allowed": {
			func(in *input) {
				restrictToPort(in, nil, map[string]string{discoveryv1.LabelManagedBy: managedByKubernetes})
				in.slices[0].Ports = nil
			},
			func(s *Snapshot) { s.Peers[0].Reachable = s.Peers[0].Reachable[:1] },
		},
		"a cluster that does not borrow allows no endpoints": {
			func(in *input) { in.peerings[0].Spec.Borrow = nil },
			func(s *Snapshot) {
				s.Peers[0].Reachable = s.Peers[0].Reachable[:1]
				s.Peers[0].Guarded = true
			},
		},
		"a virtual node is skipped": {
			func(in *input) { in.nodes[1].Labels = map[string]string{v1alpha1.LabelPeer: "west"} },
			func(s *Snapshot) { s.Nodes = s.Nodes[:1] },
		},
		"a node without an address is skipped": {
			func(in *input) { in.nodes[1].Status.Addresses = nil }, func(s *Snapshot) { s.Nodes = s.Nodes[:1] },
		},
		"no keys yet": {func(in *input) { in.secrets = nil }, func(s *Snapshot) {
			s.Keys = nil
			s.Gossip = nil
		}},
		"keys in the shared Secret take precedence": {
			func(in *input) { in.secrets[v1alpha1.TunnelSecret]["slot-0"] = []byte("older") }, func(s *Snapshot) { s.Keys[0] = "older" },
		},
		"a non-gateway has no keys even if it can read them": {
			func(in *input) {
				in.secrets[v1alpha1.TunnelSecret]["slot-0"] = []byte("older")
				in.nodes[0].Labels = nil
			},
			func(s *Snapshot) {
				s.Keys = nil
				s.Nodes[0].Gateway = false
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := exampleInput()
			want := exampleSnapshot()
			row.edit(&in)
			row.want(&want)

			compare := []cmp.Option{cmpopts.EquateEmpty(), cmp.Comparer(func(a, b netip.Addr) bool { return a == b }),
				cmp.Comparer(func(a, b netip.Prefix) bool { return a == b }),
				cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })}
			if diff := cmp.Diff(want, build(in), compare...); diff != "" {
				t.Errorf("snapshot (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(want, build(trimmed(in)), compare...); diff != "" {
				t.Errorf("snapshot of trimmed objects (-want +got):\n%s", diff)
			}
		})
	}
}

func onlyNodes(s *Snapshot) { *s = Snapshot{Nodes: s.Nodes} }

// restrictToPort limits the peer to Service ports, and gives the example slice one port and the labels.
func restrictToPort(in *input, port *int32, labels map[string]string) {
	in.peerings[0].Status.Tunnel.OpenPorts = v1alpha1.OpenPortsService
	in.slices[0].Labels = labels
	in.slices[0].Ports = []discoveryv1.EndpointPort{{Port: port}}
}

func exampleInput() input {
	node := func(name, ip, cidr string, labels map[string]string) *corev1.Node {
		return &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}, Spec: corev1.NodeSpec{PodCIDRs: []string{cidr}},
			Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
				{Type: corev1.NodeHostName, Address: name}, {Type: corev1.NodeInternalIP, Address: ip},
			}},
		}
	}

	return input{
		self: "worker-1",
		peerings: []*v1alpha1.Peering{{
			ObjectMeta: metav1.ObjectMeta{Name: "west"},
			Spec: v1alpha1.PeeringSpec{
				ClusterID: "id-west", Borrow: &v1alpha1.Borrow{}, Share: &v1alpha1.Share{},
				Tunnel: &v1alpha1.Tunnel{
					Mode:    v1alpha1.TunnelModeTunnel,
					Aliases: []v1alpha1.Alias{{Range: "10.1.0.0/16", As: "100.64.0.0/16"}},
					Remote: &v1alpha1.ClusterNetwork{
						Gateways:    []v1alpha1.GatewaySlot{{PublicKey: "west-0", Endpoints: []string{"203.0.113.1:51820"}}},
						Ranges:      []v1alpha1.NetworkRange{{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods}},
						Aliases:     []v1alpha1.Alias{{Range: "10.1.0.0/16", As: "100.99.0.0/16"}},
						SeenRanges:  []string{"10.1.0.0/16", "10.96.0.1/32"},
						SampleNodes: []string{"192.0.2.200"},
					},
				},
			},
			Status: v1alpha1.PeeringStatus{ClusterID: "id-east", Nodes: []v1alpha1.VirtualNode{{Name: "spillway-west"}},
				Tunnel: &v1alpha1.TunnelStatus{
					Local: &v1alpha1.ClusterNetwork{
						Gateways: []v1alpha1.GatewaySlot{{PublicKey: "east-0", Endpoints: []string{"198.51.100.1:51820"}}},
						Ranges: []v1alpha1.NetworkRange{
							{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "10.96.0.1/32", Kind: v1alpha1.RangeAPI},
						},
						SeenRanges: []string{"10.1.0.0/16"},
					},
					Paths: []v1alpha1.TunnelPath{{Slot: 0, Up: true, MTU: 1420}, {Slot: 1, Up: false, MTU: 1200}},
				}},
		}},
		nodes: []*corev1.Node{
			node("worker-1", "192.0.2.1", "10.1.1.0/24", map[string]string{v1alpha1.LabelGateway: ""}),
			node("worker-2", "192.0.2.2", "10.1.2.0/24", nil),
		},
		secrets: network.Secrets{v1alpha1.TunnelSecret: {"gossip": []byte("gossip")},
			v1alpha1.GatewaySecret: {"slot-0": []byte("private")}},
		pods: []*corev1.Pod{{
			ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelOrigin: "id-west"}},
			Status:     corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.1.1.5"}}},
		}},
		slices: []*discoveryv1.EndpointSlice{{Endpoints: []discoveryv1.Endpoint{
			{Addresses: []string{"10.1.1.9"}, NodeName: ptr.To("worker-1")},
			{Addresses: []string{"100.64.3.3"}, NodeName: ptr.To("spillway-west")},
		}}},
		apiSlices: []*discoveryv1.EndpointSlice{{
			Ports:     []discoveryv1.EndpointPort{{Port: ptr.To(int32(6443))}},
			Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"198.51.100.9"}}},
		}},
	}
}

func exampleSnapshot() Snapshot {
	pods := netip.MustParsePrefix("10.1.0.0/16")
	api := netip.MustParsePrefix("10.96.0.1/32")
	return Snapshot{
		ClusterID: "id-east",
		Nodes: []Node{
			{Name: "worker-1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")},
				PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.1.1.0/24")}, Gateway: true},
			{Name: "worker-2", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.2")},
				PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.1.2.0/24")}},
		},
		Slots: 1, Keys: []string{"private"}, Gossip: []byte("gossip"), Pods: []netip.Prefix{pods},
		APIService:   netip.MustParseAddrPort("10.96.0.1:443"),
		APIEndpoints: []netip.AddrPort{netip.MustParseAddrPort("198.51.100.9:6443")},
		Peers: []Peer{{
			Name: "west", ClusterID: "id-west", MTU: 1420, Shares: true,
			Slots:       []PeerSlot{{PublicKey: "west-0", UDP: []string{"203.0.113.1:51820"}, OurEndpoints: true}},
			Remote:      []address.Alias{{Range: pods, As: netip.MustParsePrefix("100.64.0.0/16")}},
			Local:       []address.Alias{{Range: pods, As: netip.MustParsePrefix("100.99.0.0/16")}, {Range: api, As: api}},
			SampleNodes: []netip.Addr{netip.MustParseAddr("192.0.2.200")},
			Reachable:   []netip.Addr{netip.MustParseAddr("10.1.1.5"), netip.MustParseAddr("10.1.1.9")},
		}},
	}
}

// TestBuild_Shortcuts checks that a tenant's pods reach another peer directly, under the alias that led through their
// home cluster, and that an inbound shortcut allows the endpoints of the tenant's Services.
func TestBuild_Shortcuts(t *testing.T) {
	pods := netip.MustParsePrefix("10.1.0.0/16")
	alias := netip.MustParsePrefix("100.90.0.0/16")
	in := exampleInput()
	far := in.peerings[0]
	far.Name = "far"
	far.Spec.ClusterID = "id-far"
	home := far.DeepCopy()
	home.Name = "home"
	home.Spec.ClusterID = "id-home"
	home.Spec.Borrow = nil
	home.Spec.Tunnel.Aliases = []v1alpha1.Alias{{Range: "10.1.0.0/16", As: "100.70.0.0/16"}, {Range: "100.80.0.0/16", As: alias.String()}}
	home.Spec.Tunnel.Remote.Gateways[0].PublicKey = "home-0"
	home.Spec.Tunnel.Remote.Ranges = append(home.Spec.Tunnel.Remote.Ranges, v1alpha1.NetworkRange{
		CIDR: "100.80.0.0/16", Kind: v1alpha1.RangeNodes, StandsFor: network.CIDRDigest("id-far", pods),
	})
	home.Status.Tunnel.Local.SeenRanges = []string{"10.1.0.0/16", "100.80.0.0/16"}
	home.Status.Tenant = &v1alpha1.Tenant{Namespaces: []v1alpha1.TenantNamespace{{Name: "shop", RemoteName: "shop-1f2e"}}}
	in.peerings = append(in.peerings, home)
	in.pods[0].Namespace = "shop-1f2e"
	in.pods[0].Labels = map[string]string{v1alpha1.LabelOrigin: "id-home"}
	endpoint := func(a string) discoveryv1.Endpoint {
		return discoveryv1.Endpoint{Addresses: []string{a}, NodeName: &in.self}
	}
	in.tenantSlices = []*discoveryv1.EndpointSlice{{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop-1f2e"}, Ports: []discoveryv1.EndpointPort{{Port: ptr.To(int32(80))}},
		Endpoints: []discoveryv1.Endpoint{endpoint("10.1.1.5"), endpoint("10.1.1.6")}, // no pod has the second address
	}}
	find := func(name string) Peer {
		for _, p := range build(trimmed(in)).Peers {
			if p.Name == name {
				return p
			}
		}
		t.Fatalf("no peer %s", name)
		return Peer{}
	}
	if got := len(find("home").Remote); got != 2 {
		t.Errorf("through home, before far accepts the shortcut: %d CIDRs, want 2", got)
	}
	requested := v1alpha1.Shortcut{Range: "10.1.0.0/16", As: "100.91.0.0/16", Tenant: network.CIDRDigest("id-home", pods)}
	far.Spec.Tunnel.Remote.OpenShortcuts = []string{alias.String()}
	far.Spec.Tunnel.Remote.Shortcuts = []v1alpha1.Shortcut{requested}
	far.Status.Tunnel.Local.OpenShortcuts = []string{requested.As}
	if got := len(find("home").Remote); got != 1 {
		t.Errorf("through home: %d CIDRs, want 1", got)
	}
	got := find("far")
	if want := []Shortcut{{address.Alias{Range: pods, As: alias}, "home"}}; len(got.Shortcuts) != 1 || got.Shortcuts[0] != want[0] {
		t.Errorf("shortcuts: %v, want %v", got.Shortcuts, want)
	}
	if len(got.Opened) != 1 || len(got.Opened[0].Ports) != 1 ||
		got.Opened[0].Ports[0] != (AllowedPort{netip.MustParseAddr("10.1.1.5"), 6, 80}) || len(got.Opened[0].Reachable) > 0 {
		t.Errorf("inbound shortcuts: %+v, want port 80 of the tenant's pod", got.Opened)
	}

	home.Spec.Services = &v1alpha1.ServiceExchange{Namespaces: []string{"bazaar"}}
	in.exchangeSlices = []*discoveryv1.EndpointSlice{{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "bazaar", Labels: map[string]string{mcs.LabelSourceCluster: clusterset.Name("id-east")},
			Annotations: map[string]string{v1alpha1.AnnotationExportedTo: "home"},
		},
		Ports: []discoveryv1.EndpointPort{{Port: ptr.To(int32(81))}}, Endpoints: []discoveryv1.Endpoint{endpoint("10.1.1.9")},
	}}
	got = find("far")
	if len(got.Opened[0].Ports) != 2 || got.Opened[0].Ports[1] != (AllowedPort{netip.MustParseAddr("10.1.1.9"), 6, 81}) {
		t.Errorf("inbound shortcuts: %+v, want the port that is exported to the tenant too", got.Opened)
	}
}
