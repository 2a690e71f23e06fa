package view

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// input is what the caches hold. Only read.
type input struct {
	self      string // name of the node
	peerings  []*v1alpha1.Peering
	nodes     []*corev1.Node
	secrets   network.Secrets              // with the keys of the tunnel
	pods      []*corev1.Pod                // of this node, with an origin
	dns       []*corev1.Service            // kube-system/kube-dns, if there is one
	slices    []*discoveryv1.EndpointSlice // of namespaces that may leave
	apiSlices []*discoveryv1.EndpointSlice // of default/kubernetes
	byAddress []*corev1.Service            // of tenants, with another address than at home

	places      map[string]string   // of podnet.Publisher; only on gateways
	neighbours  []*corev1.Pod       // of this node, without an origin
	controllers []*corev1.Namespace // of ingress controllers
	exchanged   []*discoveryv1.EndpointSlice

	tenantSlices []*discoveryv1.EndpointSlice // of namespaces of tenants whose pods are reached by shortcuts
}

// build makes the Snapshot. Pure. Values that do not parse are left out: the controller says so in the conditions.
func build(in input) Snapshot {
	s := Snapshot{Nodes: nodesOf(in.nodes), Told: told(in.peerings)}
	if s.Told {
		for i := range s.Nodes {
			s.Nodes[i].PodCIDRs = podnet.Parse(in.places[s.Nodes[i].Name])
		}
	}
	tunnels := slices.DeleteFunc(slices.Clone(in.peerings), func(p *v1alpha1.Peering) bool { return !joined(p) })
	if len(tunnels) == 0 {
		return s
	}
	slices.SortFunc(tunnels, func(a, b *v1alpha1.Peering) int { return cmp.Compare(a.Name, b.Name) })
	s.Gossip = in.secrets.Gossip()
	if gateway(in.self, in.nodes) {
		s.Keys = in.secrets.Private()
	}
	first := tunnels[0].Status
	s.ClusterID = first.ClusterID
	for _, p := range tunnels {
		s.Slots = max(s.Slots, len(p.Status.Tunnel.Local.Gateways))
	}
	s.ownRanges(first.Tunnel.Local.Ranges)
	s.APIEndpoints = apiEndpoints(in.apiSlices)
	s.DNS = dnsOf(tunnels, in.dns)
	for _, p := range tunnels {
		peer := peerOf(p, in, s)
		peer.Slots = peer.Slots[:ownSlots(p, tunnels)]
		s.Peers = append(s.Peers, peer)
	}
	s.keepAddresses()
	s.divert()
	return s
}

// gateway says whether the node of that name is one.
func gateway(name string, nodes []*corev1.Node) bool {
	return slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return n.Name == name && network.IsGateway(n) })
}

// joined says that the tunnel of a Peering is ours to keep. One that is being deleted has it until it is gone: what its
// peer still runs may have to be taken away through it.
func joined(p *v1alpha1.Peering) bool {
	return v1alpha1.TunnelModeOf(p.Spec.Tunnel) == v1alpha1.TunnelModeTunnel &&
		p.Status.ClusterID != "" && p.Status.Tunnel != nil && p.Status.Tunnel.Local != nil
}

func nodesOf(nodes []*corev1.Node) []Node {
	var out []Node
	for _, n := range nodes {
		if _, virtual := n.Labels[v1alpha1.LabelPeer]; virtual {
			continue
		}
		node := Node{Name: n.Name}
		_, node.Gateway = n.Labels[v1alpha1.LabelGateway]
		for _, a := range n.Status.Addresses {
			addr, err := netip.ParseAddr(a.Address)
			same := func(b netip.Addr) bool { return b.Is4() == addr.Is4() }
			if a.Type == corev1.NodeInternalIP && err == nil && !slices.ContainsFunc(node.Addrs, same) {
				node.Addrs = append(node.Addrs, addr)
			}
		}
		for _, cidr := range n.Spec.PodCIDRs {
			if p, err := netip.ParsePrefix(cidr); err == nil {
				node.PodCIDRs = append(node.PodCIDRs, p.Masked())
			}
		}
		if len(node.Addrs) > 0 {
			out = append(out, node)
		}
	}
	slices.SortFunc(out, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

func (s *Snapshot) ownRanges(ranges []v1alpha1.NetworkRange) {
	for _, r := range ranges {
		p, err := netip.ParsePrefix(r.CIDR)
		if err != nil {
			continue
		}
		switch r.Kind {
		case v1alpha1.RangePods:
			s.Pods = append(s.Pods, p)
		case v1alpha1.RangeNodes:
			s.NodeRanges = append(s.NodeRanges, p)
		case v1alpha1.RangeAPI:
			s.APIService = netip.AddrPortFrom(p.Addr(), apiPort)
		}
	}
}

// apiPort is that of Service default/kubernetes, everywhere.
const apiPort = 443

func apiEndpoints(apiSlices []*discoveryv1.EndpointSlice) []netip.AddrPort {
	var out []netip.AddrPort
	for _, slice := range apiSlices {
		port := int32(0)
		for _, p := range slice.Ports {
			if p.Port != nil {
				port = *p.Port
			}
		}
		for _, e := range slice.Endpoints {
			for _, a := range e.Addresses {
				if addr, err := netip.ParseAddr(a); err == nil && port > 0 {
					out = append(out, netip.AddrPortFrom(addr, uint16(port)))
				}
			}
		}
	}
	slices.SortFunc(out, netip.AddrPort.Compare)
	return slices.Compact(out)
}

func peerOf(p *v1alpha1.Peering, in input, s Snapshot) Peer {
	peer := Peer{Name: p.Name, ClusterID: p.Spec.ClusterID, Shares: p.Spec.Share != nil, Guarded: guarded(p), Strangers: strangers(p, in)}
	if peer.Exchanges = p.Spec.Services != nil; peer.Exchanges && peer.Guarded {
		peer.Offered, peer.Offers = offers(p, in)
	}
	peer.Lost = peer.Exchanges && network.Down(p.Status.Conditions)
	if peer.Shares {
		peer.Namespaces, peer.Twins = tenantOf(p, in.pods)
		peer.Services = serviceAddresses(peer.Namespaces, in.byAddress)
	}
	local, remote := p.Status.Tunnel.Local, p.Spec.Tunnel.Remote
	if remote == nil {
		return peer
	}
	for k, g := range remote.Gateways {
		slot := PeerSlot{PublicKey: g.PublicKey, UDP: s.outside(g.Endpoints), TLS: s.outside(g.TLSEndpoints)}
		slot.OurEndpoints = k < len(local.Gateways) && len(local.Gateways[k].Endpoints) > 0
		peer.Slots = append(peer.Slots, slot)
	}
	peer.Remote = slices.DeleteFunc(network.PeerSeen(&p.Spec), func(a address.Alias) bool { return !slices.Contains(local.SeenRanges, a.Range.String()) })
	peer.SampleNodes = network.Addrs(remote.SampleNodes)
	for _, pod := range remote.SamplePods {
		if at := network.Addrs([]string{pod.Address, pod.Node}); len(at) == 2 {
			peer.SamplePods = append(peer.SamplePods, SamplePod{at[0], at[1]})
		}
	}
	peer.Local = slices.DeleteFunc(network.RoutableAliases(p, in.peerings), func(a address.Alias) bool {
		return !slices.ContainsFunc(local.Ranges, func(r v1alpha1.NetworkRange) bool { return r.CIDR == a.Range.String() })
	})
	peer.Reachable, peer.Ports = reachable(p, in, s)
	peer.Shortcuts, peer.Opened = shortcuts(p, in.peerings), opened(p, in, s)
	peer.Doors = doors(p, in, peer.Local, s.Nodes)
	for _, path := range p.Status.Tunnel.Paths {
		if path.Up && path.MTU > 0 && (peer.MTU == 0 || int(path.MTU) < peer.MTU) {
			peer.MTU = int(path.MTU)
		}
	}
	return peer
}
