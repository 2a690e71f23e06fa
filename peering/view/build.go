package view

import (
	"cmp"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// input is the content of the caches. It must not be modified.
type input struct {
	self           string // name of this node
	peerings       []*v1alpha1.Peering
	nodes          []*corev1.Node
	secrets        network.Secrets              // the tunnel's keys
	pods           []*corev1.Pod                // on this node, with the origin label
	dns            []*corev1.Service            // kube-system/kube-dns, if it exists
	slices         []*discoveryv1.EndpointSlice // in namespaces that are open towards a peer
	apiSlices      []*discoveryv1.EndpointSlice // of default/kubernetes
	tenantServices []*corev1.Service            // tenants' Services whose cluster IP differs from home's

	podCIDRs          map[string]string   // written by podnet.Publisher; only on gateways
	localPods         []*corev1.Pod       // on this node, without the origin label
	ingressNamespaces []*corev1.Namespace // namespaces of ingress controllers
	exchangeSlices    []*discoveryv1.EndpointSlice

	tenantSlices []*discoveryv1.EndpointSlice // in the namespaces of tenants whose pods are reached through shortcuts
}

// build computes the Snapshot. It skips values that do not parse; the controller reports those in the Peering's
// conditions.
func build(in input) Snapshot {
	s := Snapshot{Nodes: realNodes(in.nodes), Told: usesPodCIDRConfigMap(in.peerings)}
	if s.Told {
		for i := range s.Nodes {
			s.Nodes[i].PodCIDRs = podnet.Parse(in.podCIDRs[s.Nodes[i].Name])
		}
	}

	tunnels := slices.DeleteFunc(slices.Clone(in.peerings), func(p *v1alpha1.Peering) bool { return !hasTunnel(p) })
	if len(tunnels) == 0 {
		return s
	}

	slices.SortFunc(tunnels, func(a, b *v1alpha1.Peering) int { return cmp.Compare(a.Name, b.Name) })
	s.Gossip = in.secrets.Gossip()
	if isGateway(in.self, in.nodes) {
		s.Keys = in.secrets.Private()
	}

	first := tunnels[0].Status
	s.ClusterID = first.ClusterID
	for _, p := range tunnels {
		s.Slots = max(s.Slots, len(p.Status.Tunnel.Local.Gateways))
	}

	s.setLocalCIDRs(first.Tunnel.Local.Ranges)
	s.APIEndpoints = apiEndpoints(in.apiSlices)
	s.DNS = dnsUpstreams(tunnels, in.dns)
	for _, p := range tunnels {
		peer := buildPeer(p, in, s)
		peer.Slots = withUniqueKeys(peer.Slots, p, tunnels)
		s.Peers = append(s.Peers, peer)
		if len(peer.Networks.Aliases)+len(peer.TenantNetworks) > 0 && s.NodeIPs == nil {
			s.NodeIPs = nodeIPs(in.nodes)
		}
	}

	s.dropConflictingServices()
	s.dropTransitAliases()
	return s
}

// isGateway reports whether the named node is a gateway.
func isGateway(name string, nodes []*corev1.Node) bool {
	return slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return n.Name == name && network.IsGateway(n) })
}

// hasTunnel reports whether the agents maintain a tunnel for a Peering. A terminating Peering keeps its tunnel, which
// may be needed to clean up what still runs in the peer. One that no cluster has joined has none: its empty ID would
// match every object that lacks a label.
func hasTunnel(p *v1alpha1.Peering) bool {
	hasClusterIDs := p.Spec.ClusterID != "" && p.Status.ClusterID != ""
	hasLocalNetwork := p.Status.Tunnel != nil && p.Status.Tunnel.Local != nil
	return v1alpha1.TunnelModeOf(p.Spec.Tunnel) == v1alpha1.TunnelModeTunnel && hasClusterIDs && hasLocalNetwork
}

func realNodes(nodes []*corev1.Node) []Node {
	var out []Node
	for _, n := range nodes {
		if _, virtual := n.Labels[v1alpha1.LabelPeer]; virtual {
			continue
		}

		node := Node{Name: n.Name}
		_, node.Gateway = n.Labels[v1alpha1.LabelGateway]
		for _, a := range n.Status.Addresses {
			addr, err := netip.ParseAddr(a.Address)
			sameFamily := func(b netip.Addr) bool { return b.Is4() == addr.Is4() }
			if a.Type == corev1.NodeInternalIP && err == nil && !slices.ContainsFunc(node.Addrs, sameFamily) {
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

func (s *Snapshot) setLocalCIDRs(ranges []v1alpha1.NetworkRange) {
	for _, r := range ranges {
		p, err := netip.ParsePrefix(r.CIDR)
		if err != nil {
			continue
		}

		// A pod CIDR keeps its kind, and thus its alias, when a node joins in it. Filters must not take that node for a pod.
		hasAddrInCIDR := func(n Node) bool { return slices.ContainsFunc(n.Addrs, p.Contains) }
		if r.Kind == v1alpha1.RangePods && slices.ContainsFunc(s.Nodes, hasAddrInCIDR) {
			r.Kind = v1alpha1.RangeNodes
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

// apiPort is the port of the Service default/kubernetes in every cluster.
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

func buildPeer(p *v1alpha1.Peering, in input, s Snapshot) Peer {
	peer := Peer{Name: p.Name, ClusterID: p.Spec.ClusterID, Shares: p.Spec.Share != nil, Guarded: isProviderOnly(p),
		Strangers: nonTenantPodIPs(p, in)}
	peer.Exchanges = p.Spec.Services != nil
	if peer.Exchanges && peer.Guarded {
		peer.Offered, peer.Offers = importedEndpoints(p, in)
	}

	peer.Lost = peer.Exchanges && network.IsTunnelDown(p.Status.Conditions)
	if peer.Shares {
		peer.Namespaces, peer.Twins = tenantPods(p, in.pods)
		peer.Services = serviceAddresses(peer.Namespaces, in.tenantServices)
	}

	local := p.Status.Tunnel.Local
	remote := p.Spec.Tunnel.Remote
	if remote == nil {
		return peer
	}

	for k, g := range network.RemoteGateways(p) {
		slot := PeerSlot{PublicKey: g.PublicKey, NextPublicKey: g.NextPublicKey,
			UDP: s.externalEndpoints(g.Endpoints), TLS: s.externalEndpoints(g.TLSEndpoints)}
		slot.OurEndpoints = k < len(local.Gateways) && len(local.Gateways[k].Endpoints) > 0
		peer.Slots = append(peer.Slots, slot)
	}

	peer.Remote = slices.DeleteFunc(network.PeerAliases(&p.Spec),
		func(a address.Alias) bool { return !slices.Contains(local.SeenRanges, a.Range.String()) })
	peer.SampleNodes = network.Addrs(remote.SampleNodes)
	for _, pod := range remote.SamplePods {
		if addrs := network.Addrs([]string{pod.Address, pod.Node}); len(addrs) == 2 {
			peer.SamplePods = append(peer.SamplePods, SamplePod{addrs[0], addrs[1]})
		}
	}

	peer.Local = slices.DeleteFunc(network.RoutableAliases(p, in.peerings), func(a address.Alias) bool {
		return !slices.ContainsFunc(local.Ranges, func(r v1alpha1.NetworkRange) bool { return r.CIDR == a.Range.String() })
	})
	peer.Reachable, peer.Ports = allowedPods(p, in, s)
	peer.Shortcuts = outboundShortcuts(p, in.peerings)
	peer.Opened = inboundShortcuts(p, in, s)
	peer.Doors = externalPorts(p, in, peer.Local, s.Nodes)
	peer.Networks = homeNetworks(p)
	peer.Zones = local.DNSZones
	peer.setTenantNetworks(p, in)

	for _, path := range p.Status.Tunnel.Paths {
		if path.Up && path.MTU > 0 && (peer.MTU == 0 || int(path.MTU) < peer.MTU) {
			peer.MTU = int(path.MTU)
		}
	}
	return peer
}
