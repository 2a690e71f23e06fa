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
	nodeutil "k8s.io/component-helpers/node/util"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	NodeBits4, NodeBits6 = 24, 64 // a node's address stands for the range of this size around it
	podBits4, podBits6   = 16, 56 // pod ranges of nodes are parts of a range of this size, where that is possible
	mostEndpoints        = 8      // of a slot
	mostSamples          = 8      // nodes named for probes
)

// Surroundings is what is known of this cluster and its network. Plain values; objects are shared and only read.
type Surroundings struct {
	Nodes    []*corev1.Node            // real ones, by name
	Gateways int                       // that are to be active; 0: all
	Pods     []netip.Prefix            // as configured; nil: as Places say
	Places   map[string][]netip.Prefix // ranges of the pods of each node; nil: as the nodes say
	Services []netip.Prefix
	API      []netip.Addr            // of Service default/kubernetes
	PodNets  []netip.Prefix          // around the addresses of some pods
	Service  map[int]*corev1.Service // by slot
	Holder   map[int]string          // by slot: the node that holds it; absent: not known
	Port     int                     // of slot 0; 0: v1alpha1.TunnelPort
	Reserved []netip.Prefix          // where no peer is ever seen
	Routed   []netip.Prefix          // to which nodes have routes of their own
	Samples  map[string]netip.Addr   // of each node one pod, if it has any
	Outside  []netip.Addr            // machines outside of the cluster that pods in peers may use, sorted
}

// Own are the ranges of a cluster.
type Own struct {
	Pods, Nodes, API, Services []netip.Prefix
	Outside                    []netip.Prefix // machines, one by one: for peers in which pods of this cluster run
	Beyond                     []Range        // ranges of other peers, as they are seen here: for one peer that may reach pods there
}

// Range is one under which another peer is seen here.
type Range struct {
	netip.Prefix
	StandsFor string // see v1alpha1.NetworkRange
}

// All is what no peer can be seen as. Where other peers are seen is known already.
func (r Own) All() []netip.Prefix {
	return slices.Concat(r.Pods, r.Nodes, r.API, r.Services, r.Outside)
}

// announced is what the peer is told: Services are not reached by their ranges. To the peer, machines outside are like nodes.
func (r Own) announced(outside bool) []v1alpha1.NetworkRange {
	var out []v1alpha1.NetworkRange
	nodes := r.Nodes
	if outside {
		nodes = slices.Concat(nodes, r.Outside)
	}
	room := max(0, address.MaxRanges-len(nodes)-len(r.Pods)-len(r.API))
	for _, part := range []struct {
		kind   v1alpha1.RangeKind
		ranges []netip.Prefix
	}{{v1alpha1.RangePods, r.Pods}, {v1alpha1.RangeNodes, nodes}, {v1alpha1.RangeAPI, r.API}} {
		for _, p := range part.ranges {
			out = append(out, v1alpha1.NetworkRange{CIDR: p.String(), Kind: part.kind})
		}
	}
	for _, other := range r.Beyond[:min(room, len(r.Beyond))] {
		out = append(out, v1alpha1.NetworkRange{CIDR: other.String(), Kind: v1alpha1.RangeNodes, StandsFor: other.StandsFor})
	}
	return out
}

// Ranges finds this cluster's ranges. They do not overlap, the ranges of Services aside: where pods have addresses of the
// nodes' network, as with the CNIs of some clouds, that range counts as one of nodes.
func (s Surroundings) Ranges() Own {
	var out Own
	out.Services = s.Services
	for _, a := range s.API {
		out.API = append(out.API, Single(a))
	}
	nodeAddrs := s.nodeAddrs()
	pods := s.Pods
	if pods == nil {
		pods = s.nodesPods(slices.Concat(Surround(nodeAddrs, NodeBits4, NodeBits6), out.Services, out.API))
	}
	pods = address.Merge(usable(pods))
	for bits := NodeBits4; ; bits-- {
		out.Nodes = address.Merge(Surround(nodeAddrs, bits, bits-NodeBits4+NodeBits6))
		out.Nodes, out.Pods = absorb(out.Nodes, pods)
		if len(out.Nodes)+len(out.Pods)+len(out.API) <= address.MaxRanges || bits <= podBits4 {
			break
		}
	}
	out.Outside = s.machines(out)
	return out
}

// Certain are the ranges and addresses in which there is nobody but this cluster, however close its neighbours are: unlike Ranges, nothing is
// guessed around them.
func (s Surroundings) Certain() []netip.Prefix {
	out := slices.Concat(s.Services, s.Pods)
	for _, a := range slices.Concat(s.API, s.nodeAddrs()) {
		out = append(out, Single(a))
	}
	if s.Pods == nil {
		for _, n := range s.Nodes {
			out = append(out, s.podsOf(n)...)
		}
	}
	return address.Merge(usable(out))
}

// machines are those outside of all ranges of the cluster, as many as a peer can be told of.
func (s Surroundings) machines(own Own) []netip.Prefix {
	room := max(0, address.MaxRanges-len(own.Nodes)-len(own.Pods)-len(own.API))
	var out []netip.Prefix
	for _, a := range s.Outside {
		machine := []netip.Prefix{Single(a)}
		if len(out) < room && len(usable(machine)) > 0 && !address.Overlapping(machine, slices.Concat(own.Nodes, own.Pods, own.API, own.Services)) {
			out = append(out, machine[0])
		}
	}
	return out
}

// absorb makes ranges of nodes of those pod ranges that overlap one.
func absorb(nodes, pods []netip.Prefix) (allNodes, onlyPods []netip.Prefix) {
	for _, p := range pods {
		if address.Overlapping([]netip.Prefix{p}, nodes) {
			nodes = append(slices.Clone(nodes), p)
		} else {
			onlyPods = append(onlyPods, p)
		}
	}
	return address.Merge(nodes), onlyPods
}

func (s Surroundings) nodeAddrs() []netip.Addr {
	var out []netip.Addr
	for _, n := range s.Nodes {
		out = append(out, nodeAddresses(n, corev1.NodeInternalIP)...)
	}
	return out
}

// Surround gives the ranges of a size around addresses.
func Surround(list []netip.Addr, bits4, bits6 int) []netip.Prefix {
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

// usable leaves out what no cluster can have.
func usable(ranges []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(ranges), func(p netip.Prefix) bool { return address.Check([]netip.Prefix{p}) != nil })
}

// podsOf are the ranges of a node's pods.
func (s Surroundings) podsOf(n *corev1.Node) []netip.Prefix {
	if s.Places != nil {
		return s.Places[n.Name]
	}
	return Prefixes(n.Spec.PodCIDRs)
}

// nodesPods makes the cluster's pod ranges from those of its nodes. The API does not tell the whole range; but ranges
// that change with every new node would not let flows last. So it is taken to be of the usual size, or as much of that
// as overlaps nothing else of ours.
func (s Surroundings) nodesPods(others []netip.Prefix) []netip.Prefix {
	groups := map[netip.Prefix][]netip.Prefix{} // by wide range
	for _, n := range s.Nodes {
		for _, p := range usable(s.podsOf(n)) {
			bits := podBits4
			if p.Addr().Is6() {
				bits = podBits6
			}
			wide := address.Widen(p, bits)
			groups[wide] = append(groups[wide], p)
		}
	}
	var out []netip.Prefix
	for wide, parts := range groups {
		switch cover := address.Cover(parts); {
		case !address.Overlapping([]netip.Prefix{wide}, others):
			out = append(out, wide)
		case !address.Overlapping([]netip.Prefix{cover}, others):
			out = append(out, cover)
		default:
			out = append(out, parts...)
		}
	}
	return address.Merge(out)
}

// stray is a range in which pods have addresses although it is not known to be one of pods, if there is one.
func (s Surroundings) stray(own Own) (netip.Prefix, bool) {
	known := slices.Concat(own.Pods, own.Nodes)
	i := slices.IndexFunc(s.PodNets, func(p netip.Prefix) bool { return !address.Overlapping([]netip.Prefix{p}, known) })
	if i < 0 {
		return netip.Prefix{}, false
	}
	return s.PodNets[i], true
}

// GatewayNodes are those that may be gateways.
func (s Surroundings) GatewayNodes() []*corev1.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *corev1.Node) bool { return !IsGateway(n) })
}

// Slots is how many gateways are active at a time.
func (s Surroundings) Slots() int {
	n := min(len(s.GatewayNodes()), v1alpha1.MaxSlots)
	if s.Gateways > 0 {
		n = min(n, s.Gateways)
	}
	return n
}

// Node is the real node of that name, or nil.
func (s Surroundings) Node(name string) *corev1.Node {
	i := slices.IndexFunc(s.Nodes, func(n *corev1.Node) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	return s.Nodes[i]
}

// Local is what the peer of a Peering must know of this cluster; without what it is seen as.
func (s Surroundings) Local(spec *v1alpha1.PeeringSpec, own Own, publicKeys []string) *v1alpha1.ClusterNetwork {
	tunnel := spec.Tunnel
	out := &v1alpha1.ClusterNetwork{Ranges: own.announced(spec.Borrow != nil), SampleNodes: s.samples(), SamplePods: s.samplePods()}
	for slot := range min(s.Slots(), len(publicKeys)) {
		gateway := v1alpha1.GatewaySlot{PublicKey: publicKeys[slot]}
		gateway.Endpoints, gateway.TLSEndpoints = s.endpoints(slot, tunnel.Endpoints)
		out.Gateways = append(out.Gateways, gateway)
	}
	return out
}

// endpoints of a slot for UDP and for TLS on TCP: as the user says, else those of its Service, else those of the gateway
// nodes, that of the holder first.
func (s Surroundings) endpoints(slot int, wanted []string) (udp, tls []string) {
	if len(wanted) > 0 {
		if wanted[0] == "none" || slot >= len(wanted) {
			return nil, nil
		}
		return wanted[slot : slot+1], wanted[slot : slot+1]
	}
	hosts := s.gatewayHosts(slot)
	if svc := s.Service[slot]; svc != nil {
		udp, tls = serviceEndpoints(svc, corev1.ProtocolUDP, hosts), serviceEndpoints(svc, corev1.ProtocolTCP, hosts)
		if len(udp)+len(tls) > 0 {
			return udp, tls
		}
	}
	list := endpointsAt(hosts, cmp.Or(s.Port, v1alpha1.TunnelPort)+slot)
	return list, list
}

// gatewayHosts are the addresses of the gateway nodes: the external ones before the internal, and among each the
// holder's first.
func (s Surroundings) gatewayHosts(slot int) []string {
	nodes := s.GatewayNodes()
	slices.SortStableFunc(nodes, func(a, b *corev1.Node) int {
		return before(a.Name == s.Holder[slot], b.Name == s.Holder[slot])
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

func before(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// serviceEndpoints are those of a Service of type LoadBalancer or NodePort; none while it has no address.
func serviceEndpoints(svc *corev1.Service, protocol corev1.Protocol, hosts []string) []string {
	i := slices.IndexFunc(svc.Spec.Ports, func(p corev1.ServicePort) bool {
		return p.Protocol == protocol || p.Protocol == "" && protocol == corev1.ProtocolTCP
	})
	switch {
	case i < 0:
		return nil
	case svc.Spec.Type == corev1.ServiceTypeLoadBalancer:
		var at []string
		for _, in := range svc.Status.LoadBalancer.Ingress {
			if in.IP != "" {
				at = append(at, in.IP)
			} else if in.Hostname != "" {
				at = append(at, in.Hostname)
			}
		}
		return endpointsAt(at, int(svc.Spec.Ports[i].Port))
	case svc.Spec.Type == corev1.ServiceTypeNodePort && svc.Spec.Ports[i].NodePort > 0:
		return endpointsAt(hosts, int(svc.Spec.Ports[i].NodePort))
	}
	return nil
}

func endpointsAt(hosts []string, port int) []string {
	var out []string
	for _, h := range hosts[:min(len(hosts), mostEndpoints)] {
		out = append(out, net.JoinHostPort(h, strconv.Itoa(port)))
	}
	return out
}

// samples names nodes for probes: some gateways, and of the others as many as there is room for.
func (s Surroundings) samples() []string {
	var gateways, others []string
	for _, n := range s.Nodes {
		at := nodeAddresses(n, corev1.NodeInternalIP)
		switch {
		case len(at) == 0:
		case IsGateway(n):
			gateways = append(gateways, at[0].String())
		default:
			others = append(others, at[0].String())
		}
	}
	out := gateways[:min(len(gateways), max(mostSamples/2, mostSamples-len(others)))]
	return append(slices.Clip(out), others[:min(len(others), mostSamples-len(out))]...)
}

// Sampled are the nodes of which a pod is named: some that answer, those that are no gateways first. Packets to their pods have the longest way.
func (s Surroundings) Sampled() (out []*corev1.Node) {
	for _, gateways := range []bool{false, true} {
		for _, n := range s.Nodes {
			if _, ok := s.Samples[n.Name]; ok && len(out) < mostSamples && Ready(n) && IsGateway(n) == gateways && len(nodeAddresses(n, corev1.NodeInternalIP)) > 0 {
				out = append(out, n)
			}
		}
	}
	return out
}

func (s Surroundings) samplePods() (out []v1alpha1.SamplePod) {
	for _, n := range s.Sampled() {
		out = append(out, v1alpha1.SamplePod{Address: s.Samples[n.Name].String(), Node: nodeAddresses(n, corev1.NodeInternalIP)[0].String()})
	}
	return out
}

// nodeAddresses are the addresses of a kind that other machines can reach.
func nodeAddresses(n *corev1.Node, kind corev1.NodeAddressType) []netip.Addr {
	var texts []string
	for _, a := range n.Status.Addresses {
		if a.Type == kind {
			texts = append(texts, a.Address)
		}
	}
	return slices.DeleteFunc(Addrs(texts), func(a netip.Addr) bool { return address.Check([]netip.Prefix{Single(a)}) != nil })
}

// PodAddrs are the addresses of a pod.
func PodAddrs(pod *corev1.Pod) []netip.Addr {
	var texts []string
	for _, ip := range pod.Status.PodIPs {
		texts = append(texts, ip.IP)
	}
	return Addrs(texts)
}

// Addrs parses addresses and passes over what is none.
func Addrs(texts []string) []netip.Addr {
	var out []netip.Addr
	for _, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil {
			out = append(out, a.Unmap().WithZone(""))
		}
	}
	return out
}

// Prefixes parses ranges and passes over what is none.
func Prefixes(texts []string) []netip.Prefix {
	var out []netip.Prefix
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p.Masked())
		}
	}
	return out
}

// Single is the range of one address.
func Single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// NoPodRange says what to do when no range of pods was found, or pods have addresses outside of them; else it is empty.
func (s Surroundings) NoPodRange(own Own) string {
	const how = "say which ranges pods have: spillwayd controller --pod-ranges"
	if p, ok := s.stray(own); ok {
		return fmt.Sprintf("pods with addresses in %s cannot be reached from the peer: they are in no known range; %s", p, how)
	}
	if len(own.Pods) == 0 && len(s.Nodes) > 0 {
		return "no node says which range its pods have (spec.podCIDRs); " + how
	}
	return ""
}

// Config says what cannot be found about this cluster's network. The zero value finds everything.
type Config struct {
	// Gateways is how many of the nodes labelled as gateways carry traffic at a time, at most v1alpha1.MaxSlots; the
	// others stand by. 0: all of them.
	Gateways int
	// PodRanges instead of those that the nodes' podCIDRs tell, ServiceRanges instead of those of the ServiceCIDRs.
	PodRanges, ServiceRanges []netip.Prefix
	// AliasPools for IPv4 instead of address.Pools().
	AliasPools []netip.Prefix
	// Reserved are ranges of others around this cluster: no peer is seen there, whoever wants it.
	Reserved []netip.Prefix
	// Port of gateway slot 0, as the agents have it; 0: v1alpha1.TunnelPort.
	Port int
	// DNS for pods of tenants.
	DNS DNSConfig
}

// SlotOf reads the number of a slot from the name of its Lease or Service.
func SlotOf(name string) (int, bool) {
	text, ok := strings.CutPrefix(name, v1alpha1.GatewayPrefix)
	slot, err := strconv.Atoi(text)
	return slot, ok && err == nil && slot >= 0 && slot < v1alpha1.MaxSlots && strconv.Itoa(slot) == text
}

// IsGateway says whether a node may be a gateway.
func IsGateway(node *corev1.Node) bool {
	_, ok := node.Labels[v1alpha1.LabelGateway]
	return ok
}

// Ready says whether a node answers.
func Ready(node *corev1.Node) bool {
	_, ready := nodeutil.GetNodeCondition(&node.Status, corev1.NodeReady)
	return ready != nil && ready.Status == corev1.ConditionTrue
}

// GuessServices makes ranges of the usual size around the API server's service address.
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
