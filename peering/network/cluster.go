package network

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/nodestatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// prefix length of the subnet assumed around a node's address
	NodeBits4 = 24
	NodeBits6 = 64

	maxEndpoints = 8 // per slot
	maxSamples   = 8 // nodes, and pods, announced for probing
)

// ClusterNetworkInfo is what is known about this cluster's network. The objects are shared and read-only.
type ClusterNetworkInfo struct {
	Nodes    []*corev1.Node            // real nodes, sorted by name
	Gateways int                       // number of active gateways; 0 means all
	Pods     []netip.Prefix            // configured pod CIDRs; nil derives them from Places
	Places   map[string][]netip.Prefix // pod CIDRs by node name; nil uses spec.podCIDRs
	Services []netip.Prefix
	API      []netip.Addr            // ClusterIPs of the Service default/kubernetes
	PodNets  []netip.Prefix          // subnets around the IPs of some pods
	Service  map[int]*corev1.Service // gateway Services by slot
	Holder   map[int]string          // the node that holds each slot; absent if unknown
	Port     int                     // port of slot 0; 0 means v1alpha1.TunnelPort
	Reserved []netip.Prefix          // CIDRs that are never used as aliases
	Routed   []netip.Prefix          // CIDRs to which nodes already have routes
	Samples  map[string]netip.Addr   // one pod IP per node name, if the node has pods
	Outside  []netip.Addr            // sorted external endpoints that offloaded pods may use

	Scattered bool                    // pods have single addresses, rather than those of a node's block
	IPPools   []netip.Prefix          // the CIDRs from which the CNI plugin allocates blocks, if known
	Twins     []netip.Addr            // the IPs of tenants' pods
	Previous  []v1alpha1.NetworkRange // the CIDRs that peers already know
	Aliases   []netip.Prefix          // the aliases in use for peers, and theirs for this cluster
}

// LocalCIDRs are the CIDRs of this cluster.
type LocalCIDRs struct {
	Pods, Nodes, API, Services []netip.Prefix
	Outside                    []netip.Prefix // single external endpoints, announced only to providers
	Beyond                     []TransitCIDR  // transit CIDRs for one particular peer
	Merged                     []netip.Prefix // previous CIDRs in use that the limit on their number has replaced
}

// TransitCIDR is the local alias of a CIDR of another peer.
type TransitCIDR struct {
	netip.Prefix
	StandsFor string // see v1alpha1.NetworkRange
}

// All returns the CIDRs that aliases must avoid. It omits the transit CIDRs, which are aliases themselves.
func (r LocalCIDRs) All() []netip.Prefix {
	return slices.Concat(r.Pods, r.Nodes, r.API, r.Services, r.Outside)
}

// Announced returns the CIDRs as a provider sees them, which are the next ClusterNetworkInfo.Previous.
func (r LocalCIDRs) Announced() []v1alpha1.NetworkRange { return r.announced(true) }

// announced returns the CIDRs to announce to a peer. Service CIDRs are omitted because they are not routed. External
// endpoints and transit CIDRs are announced as node CIDRs.
func (r LocalCIDRs) announced(withExternal bool) []v1alpha1.NetworkRange {
	var out []v1alpha1.NetworkRange
	nodes := r.Nodes
	if withExternal {
		nodes = slices.Concat(nodes, r.Outside)
	}

	remaining := max(0, address.MaxCIDRs-len(nodes)-len(r.Pods)-len(r.API))
	for _, part := range []struct {
		kind   v1alpha1.RangeKind
		ranges []netip.Prefix
	}{{v1alpha1.RangePods, r.Pods}, {v1alpha1.RangeNodes, nodes}, {v1alpha1.RangeAPI, r.API}} {
		for _, p := range part.ranges {
			out = append(out, v1alpha1.NetworkRange{CIDR: p.String(), Kind: part.kind})
		}
	}

	for _, other := range r.Beyond[:min(remaining, len(r.Beyond))] {
		out = append(out, v1alpha1.NetworkRange{CIDR: other.String(), Kind: v1alpha1.RangeNodes, StandsFor: other.StandsFor})
	}
	return out
}

// ExclusiveCIDRs returns the CIDRs and addresses that are known to belong to this cluster alone. Unlike Ranges it does
// not widen them.
func (s ClusterNetworkInfo) ExclusiveCIDRs() []netip.Prefix {
	out := slices.Concat(s.Services, s.Pods)
	for _, a := range slices.Concat(s.API, s.nodeAddrs()) {
		out = append(out, Single(a))
	}
	if s.Pods == nil {
		for _, n := range s.Nodes {
			out = append(out, s.podCIDRsOf(n)...)
		}
	}
	return address.Merge(usable(out))
}

// externalEndpoints returns the external endpoints outside the cluster's CIDRs, up to the number that can be announced.
func (s ClusterNetworkInfo) externalEndpoints(own LocalCIDRs) []netip.Prefix {
	remaining := max(0, address.MaxCIDRs-len(own.Nodes)-len(own.Pods)-len(own.API))
	var out []netip.Prefix
	for _, a := range s.Outside {
		endpoint := []netip.Prefix{Single(a)}
		if len(out) < remaining && len(usable(endpoint)) > 0 &&
			!address.Overlapping(endpoint, slices.Concat(own.Nodes, own.Pods, own.API, own.Services)) {
			out = append(out, endpoint[0])
		}
	}
	return out
}

func (s ClusterNetworkInfo) nodeAddrs() []netip.Addr {
	var out []netip.Addr
	for _, n := range s.Nodes {
		out = append(out, nodeAddresses(n, corev1.NodeInternalIP)...)
	}
	return out
}

// EnclosingCIDRs returns the CIDR of the given prefix length around each address.
func EnclosingCIDRs(list []netip.Addr, bits4, bits6 int) []netip.Prefix {
	var out []netip.Prefix
	for _, a := range list {
		bits := bits4
		if a.Is6() {
			bits = bits6
		}
		out = append(out, address.Widen(Single(a), bits))
	}
	return usable(out)
}

// usable drops the CIDRs that address.Check rejects.
func usable(ranges []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(ranges), func(p netip.Prefix) bool { return address.Check([]netip.Prefix{p}) != nil })
}

func (s ClusterNetworkInfo) podCIDRsOf(n *corev1.Node) []netip.Prefix {
	if s.Places != nil {
		return s.Places[n.Name]
	}
	return Prefixes(n.Spec.PodCIDRs)
}

// podBlocks returns the pod CIDRs of all nodes.
func (s ClusterNetworkInfo) podBlocks() []netip.Prefix {
	var out []netip.Prefix
	for _, n := range s.Nodes {
		out = append(out, s.podCIDRsOf(n)...)
	}
	return address.Merge(usable(out))
}

// unknownPodSubnet returns a subnet with pods that is outside the known pod and node CIDRs, if there is one.
func (s ClusterNetworkInfo) unknownPodSubnet(own LocalCIDRs) (netip.Prefix, bool) {
	known := slices.Concat(own.Pods, own.Nodes)
	i := slices.IndexFunc(s.PodNets, func(p netip.Prefix) bool { return !address.Overlapping([]netip.Prefix{p}, known) })
	if i < 0 {
		return netip.Prefix{}, false
	}
	return s.PodNets[i], true
}

// GatewayNodes returns the nodes that are labeled as gateways.
func (s ClusterNetworkInfo) GatewayNodes() []*corev1.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *corev1.Node) bool { return !IsGateway(n) })
}

// Slots returns the number of active gateways.
func (s ClusterNetworkInfo) Slots() int {
	n := min(len(s.GatewayNodes()), v1alpha1.MaxActiveGateways)
	if s.Gateways > 0 {
		n = min(n, s.Gateways)
	}
	return n
}

// Node returns the real node with the given name, or nil.
func (s ClusterNetworkInfo) Node(name string) *corev1.Node {
	i := slices.IndexFunc(s.Nodes, func(n *corev1.Node) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	return s.Nodes[i]
}

// Local returns the network to announce to the peer of a Peering, without aliases.
func (s ClusterNetworkInfo) Local(spec *v1alpha1.PeeringSpec, own LocalCIDRs, publicKeys []string) *v1alpha1.ClusterNetwork {
	tunnel := spec.Tunnel
	out := &v1alpha1.ClusterNetwork{Ranges: own.announced(spec.Borrow != nil), SampleNodes: s.sampleNodes(), SamplePods: s.samplePods()}
	for slot := range min(s.Slots(), len(publicKeys)) {
		gateway := v1alpha1.GatewaySlot{PublicKey: publicKeys[slot]}
		gateway.Endpoints, gateway.TLSEndpoints = s.endpoints(slot, tunnel.Endpoints)
		out.Gateways = append(out.Gateways, gateway)
	}
	return out
}

// endpoints returns the UDP and TLS endpoints of a slot: the configured ones, else those of its Service, else those of
// the gateway nodes.
func (s ClusterNetworkInfo) endpoints(slot int, configured []string) (udp, tls []string) {
	if len(configured) > 0 {
		if configured[0] == "none" || slot >= len(configured) {
			return nil, nil
		}
		return configured[slot : slot+1], configured[slot : slot+1]
	}

	hosts := s.gatewayHosts(slot)
	if svc := s.Service[slot]; svc != nil {
		udp = serviceEndpoints(svc, corev1.ProtocolUDP, hosts)
		tls = serviceEndpoints(svc, corev1.ProtocolTCP, hosts)
		if len(udp)+len(tls) > 0 {
			return udp, tls
		}
	}

	list := endpointsAt(hosts, cmp.Or(s.Port, v1alpha1.TunnelPort)+slot)
	return list, list
}

// gatewayHosts returns the addresses of the gateway nodes: external before internal, and within each type the slot
// holder's first.
func (s ClusterNetworkInfo) gatewayHosts(slot int) []string {
	nodes := s.GatewayNodes()
	slices.SortStableFunc(nodes, func(a, b *corev1.Node) int {
		return trueFirst(a.Name == s.Holder[slot], b.Name == s.Holder[slot])
	})

	var out []string
	for _, kind := range []corev1.NodeAddressType{corev1.NodeExternalIP, corev1.NodeInternalIP} {
		for _, n := range nodes {
			for _, a := range nodeAddresses(n, kind) {
				if !slices.Contains(out, a.String()) {
					out = append(out, a.String())
				}
			}
		}
	}

	return out
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// serviceEndpoints returns the endpoints of a LoadBalancer or NodePort Service, or nil while it has no address.
func serviceEndpoints(svc *corev1.Service, protocol corev1.Protocol, hosts []string) []string {
	i := slices.IndexFunc(svc.Spec.Ports, func(p corev1.ServicePort) bool {
		return p.Protocol == protocol || (p.Protocol == "" && protocol == corev1.ProtocolTCP)
	})
	switch {
	case i < 0:
		return nil
	case svc.Spec.Type == corev1.ServiceTypeLoadBalancer:
		var addrs []string
		for _, in := range svc.Status.LoadBalancer.Ingress {
			if in.IP != "" {
				addrs = append(addrs, in.IP)
			} else if in.Hostname != "" {
				addrs = append(addrs, in.Hostname)
			}
		}
		return endpointsAt(addrs, int(svc.Spec.Ports[i].Port))
	case svc.Spec.Type == corev1.ServiceTypeNodePort && svc.Spec.Ports[i].NodePort > 0:
		return endpointsAt(hosts, int(svc.Spec.Ports[i].NodePort))
	}

	return nil
}

func endpointsAt(hosts []string, port int) []string {
	var out []string
	for _, h := range hosts[:min(len(hosts), maxEndpoints)] {
		out = append(out, net.JoinHostPort(h, strconv.Itoa(port)))
	}
	return out
}

// sampleNodes returns node addresses for peers to probe: some gateways, and other nodes up to the limit.
func (s ClusterNetworkInfo) sampleNodes() []string {
	var gateways, others []string
	for _, n := range s.Nodes {
		addrs := nodeAddresses(n, corev1.NodeInternalIP)
		switch {
		case len(addrs) == 0:
		case IsGateway(n):
			gateways = append(gateways, addrs[0].String())
		default:
			others = append(others, addrs[0].String())
		}
	}

	out := gateways[:min(len(gateways), max(maxSamples/2, maxSamples-len(others)))]
	return append(slices.Clip(out), others[:min(len(others), maxSamples-len(out))]...)
}

// Sampled returns the Ready nodes whose sample pod is announced. Non-gateway nodes come first, because the path to
// their pods is the longest.
func (s ClusterNetworkInfo) Sampled() (out []*corev1.Node) {
	for _, gateways := range []bool{false, true} {
		for _, n := range s.Nodes {
			if _, ok := s.Samples[n.Name]; !ok || len(out) >= maxSamples {
				continue
			}
			if Ready(n) && IsGateway(n) == gateways && len(nodeAddresses(n, corev1.NodeInternalIP)) > 0 {
				out = append(out, n)
			}
		}
	}

	return out
}

func (s ClusterNetworkInfo) samplePods() (out []v1alpha1.SamplePod) {
	for _, n := range s.Sampled() {
		out = append(out, v1alpha1.SamplePod{Address: s.Samples[n.Name].String(),
			Node: nodeAddresses(n, corev1.NodeInternalIP)[0].String()})
	}
	return out
}

// nodeAddresses returns a node's routable addresses of the given type.
func nodeAddresses(n *corev1.Node, kind corev1.NodeAddressType) []netip.Addr {
	var texts []string
	for _, a := range n.Status.Addresses {
		if a.Type == kind {
			texts = append(texts, a.Address)
		}
	}
	return slices.DeleteFunc(Addrs(texts), func(a netip.Addr) bool { return address.Check([]netip.Prefix{Single(a)}) != nil })
}

// PodAddrs returns the IPs of a pod.
func PodAddrs(pod *corev1.Pod) []netip.Addr {
	var texts []string
	for _, ip := range pod.Status.PodIPs {
		texts = append(texts, ip.IP)
	}
	return Addrs(texts)
}

// Addrs parses IP addresses and skips invalid ones.
func Addrs(texts []string) []netip.Addr {
	var out []netip.Addr
	for _, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil {
			out = append(out, a.Unmap().WithZone(""))
		}
	}
	return out
}

// Prefixes parses CIDRs and skips invalid ones.
func Prefixes(texts []string) []netip.Prefix {
	var out []netip.Prefix
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p.Masked())
		}
	}
	return out
}

// Single returns the CIDR that contains only a.
func Single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// NoPodRange returns a warning if no pod CIDR was found or pods have addresses outside the known CIDRs, and otherwise
// "".
func (s ClusterNetworkInfo) NoPodRange(own LocalCIDRs) string {
	const advice = "set the pod CIDRs with spillwayd controller --pod-ranges"
	if p, ok := s.unknownPodSubnet(own); ok {
		return fmt.Sprintf("pods with addresses in %s cannot be reached from the peer: they are in no known CIDR; %s", p, advice)
	}
	if len(own.Pods)+len(s.Pods) == 0 && len(s.Nodes) > 0 && len(s.podBlocks()) == 0 {
		return "no node has spec.podCIDRs; " + advice
	}
	return ""
}

// Config overrides the discovery of this cluster's network. With the zero value everything is discovered.
type Config struct {
	// Gateways is the number of gateway nodes that carry traffic, at most v1alpha1.MaxActiveGateways. The others are standbys. 0
	// means all.
	Gateways int
	// PodRanges overrides the nodes' podCIDRs, and ServiceRanges overrides the ServiceCIDR objects.
	PodRanges, ServiceRanges []netip.Prefix
	// AliasPools overrides the default IPv4 alias pools.
	AliasPools []netip.Prefix
	// Reserved are CIDRs of neighboring networks. They are never used as aliases, even if set manually.
	Reserved []netip.Prefix
	// Port is the port of gateway slot 0, as configured in the agents. 0 means v1alpha1.TunnelPort.
	Port int
	// DNS configures the resolver for tenants' pods.
	DNS DNSConfig
}

// SlotOf parses the slot number from the name of a gateway Lease or Service.
func SlotOf(name string) (int, bool) {
	text, ok := strings.CutPrefix(name, v1alpha1.GatewayPrefix)
	slot, err := strconv.Atoi(text)
	inRange := slot >= 0 && slot < v1alpha1.MaxSlots
	return slot, ok && err == nil && inRange && strconv.Itoa(slot) == text
}

// IsGateway reports whether a node is labeled as a gateway.
func IsGateway(node *corev1.Node) bool {
	_, ok := node.Labels[v1alpha1.LabelGateway]
	return ok
}

// Ready reports whether a node's Ready condition is True.
func Ready(node *corev1.Node) bool {
	return nodestatus.IsReady(node)
}

// GuessServices returns CIDRs of the usual size around the ClusterIPs of the API server.
func GuessServices(api []netip.Addr) []netip.Prefix {
	var out []netip.Prefix
	for _, a := range api {
		bits := 16
		if a.Is6() {
			bits = 108
		}
		out = append(out, address.Widen(Single(a), bits))
	}
	return out
}
