//go:build linux

package agent

import (
	"net/netip"
	"slices"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/endpoint"
	"github.com/spillway-dev/spillway/tunnel/names"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

// localState is the input of a Topology that does not come from the API.
type localState struct {
	self    string
	port    uint16
	holders []string // indexed by slot; empty for a vacant slot
	// endpoint returns a peer's selected endpoint, for a slot that this node holds. mtu returns the probed MTU. Both
	// return zero if unknown.
	endpoint func(peer string, slot int) netip.AddrPort
	mtu      func(peer view.Peer) int
	dnsAddrs []netip.Addr // addresses on which this node serves DNS to its pods
}

// buildTopology computes the desired state of the tunnel engine.
func buildTopology(s view.Snapshot, state localState) tunnel.Topology {
	t := tunnel.Topology{
		ClusterID: s.ClusterID, Self: state.self, Pods: s.Pods, NodeRanges: s.NodeRanges, Port: state.port,
		Answer: state.dnsAddrs, Told: s.Told, NodeIPs: s.NodeIPs,
		API: tunnel.API{Service: s.APIService, Endpoints: s.APIEndpoints},
	}

	for _, n := range s.Nodes {
		t.Nodes = append(t.Nodes, tunnel.Node{Name: n.Name, Addrs: n.Addrs, PodCIDRs: n.PodCIDRs, Gateway: n.Gateway})
	}

	for k := range s.Slots {
		slot := tunnel.Slot{}
		if k < len(state.holders) {
			slot.Holder = state.holders[k]
		}
		if slot.Holder == state.self && k < len(s.Keys) {
			slot.PrivateKey, _ = wgtypes.ParseKey(s.Keys[k]) // an invalid key leaves the slot down, which the probes report
		}
		t.Slots = append(t.Slots, slot)
	}

	for _, p := range s.Peers {
		t.Peers = append(t.Peers, buildPeer(p, t, state))
	}
	return t
}

func buildPeer(p view.Peer, t tunnel.Topology, state localState) tunnel.Peer {
	peer := tunnel.Peer{
		Name: p.Name, ClusterID: p.ClusterID, MTU: state.mtu(p), Reachable: p.Reachable,
		Remote: p.Remote, Local: p.Local, Guarded: p.Guarded, Strangers: p.Strangers, Exchanges: p.Exchanges, Offered: p.Offered,
		Offers: allowedPorts(p.Offers), Ports: allowedPorts(p.Ports), Doors: allowedPorts(p.Doors),
	}

	for _, s := range p.Shortcuts { // appended last, so that a lookup finds the regular alias first
		peer.Remote = append(slices.Clip(peer.Remote), s.Alias)
		peer.Shortcuts = append(peer.Shortcuts, tunnel.Shortcut{As: s.As, Tenant: s.Tenant})
	}

	setNetworks(&peer, p)
	for _, o := range p.Opened {
		peer.Opened = append(peer.Opened, tunnel.AllowedCIDR{Alias: o.Alias, Reachable: o.Reachable, Ports: allowedPorts(o.Ports)})
	}

	for _, s := range p.Services {
		peer.Services = append(peer.Services, tunnel.ServiceAddress(s))
		peer.Twins = p.Twins
	}

	for k, slot := range p.Slots {
		key, err := wgtypes.ParseKey(slot.PublicKey)
		if err != nil {
			break // slot numbers must not shift
		}

		ps := tunnel.PeerSlot{PublicKey: key}
		ps.NextPublicKey, _ = wgtypes.ParseKey(slot.NextPublicKey) // zero if there is none
		if k < len(t.Slots) && t.Slots[k].Holder == state.self {
			ps.Endpoint = state.endpoint(p.Name, k)
		}
		peer.Slots = append(peer.Slots, ps)
	}

	return peer
}

// setNetworks copies the networks outside the two clusters that each may reach through the other.
func setNetworks(peer *tunnel.Peer, p view.Peer) {
	peer.Networks = tunnel.Networks{Aliases: p.Networks.Aliases, Excluded: p.Networks.Excluded}
	for _, ports := range p.Networks.Allowed {
		peer.Networks.Allowed = append(peer.Networks.Allowed, tunnel.NetworkPorts(ports))
	}

	if len(p.Zones) > 0 {
		peer.DNSPort = names.PeerPort
	}

	for _, n := range p.TenantNetworks {
		peer.Remote = append(slices.Clip(peer.Remote), n.Alias)
		peer.TenantNetworks = append(peer.TenantNetworks, tunnel.TenantNetwork(n))
		peer.OpenTwins = p.OpenTwins
	}
}

func allowedPorts(list []view.AllowedPort) []tunnel.AllowedPort {
	var out []tunnel.AllowedPort
	for _, d := range list {
		out = append(out, tunnel.AllowedPort(d))
	}
	return out
}

// withPreviousKeys returns current with the keys of previous if this node is a gateway that has not read its keys yet.
// Otherwise a restart would interrupt the node's tunnels.
func withPreviousKeys(current, previous view.Snapshot, self string) view.Snapshot {
	if len(current.Keys) == 0 && len(current.Peers) > 0 && slices.Contains(eligibleGateways(current, ""), self) {
		current.Keys = previous.Keys
	}
	return current
}

// eligibleGateways returns the names of the nodes that can hold slots. The node self is excluded if it has no keys.
func eligibleGateways(s view.Snapshot, self string) []string {
	var out []string
	for _, n := range s.Nodes {
		if n.Gateway && (n.Name != self || len(s.Keys) > 0) {
			out = append(out, n.Name)
		}
	}
	return out
}

// path is one tunnel of this node: a peer, and a slot that both clusters have and this node holds.
type path struct {
	peer     view.Peer
	slot     int
	selected endpoint.Selection // set by reconcile
}

// heldPaths returns the tunnels of the slots that this node holds.
func heldPaths(s view.Snapshot, state localState) []path {
	var out []path
	for k, holder := range state.holders {
		if holder != state.self || k >= s.Slots {
			continue
		}
		for _, p := range s.Peers {
			if k < len(p.Slots) {
				out = append(out, path{peer: p, slot: k})
			}
		}
	}

	return out
}

// isInitiator reports whether this cluster sends the probes of a path. The initiator is the side that knows the other's
// endpoint or, if both or neither do, the one with the smaller cluster ID. Both sides reach the same result.
func isInitiator(self string, p view.Peer, slot int) bool {
	ps := p.Slots[slot]
	weKnow := len(ps.UDP)+len(ps.TLS) > 0
	theyKnow := ps.OurEndpoints
	if weKnow != theyKnow {
		return weKnow
	}
	return self < p.ClusterID
}

// probeTargets returns this node's probes: one per tunnel, and one to a node of each peer, which samples node-to-node
// connectivity.
func probeTargets(s view.Snapshot, state localState, maxMTU func(probe.Key) int) []probe.Target {
	var out []probe.Target
	for _, p := range heldPaths(s, state) {
		key := probe.Key{Peer: p.peer.Name, Slot: p.slot}
		out = append(out, probe.Target{
			Key:   key,
			Local: tunnel.SlotAddr(s.ClusterID, p.slot), Remote: tunnel.SlotAddr(p.peer.ClusterID, p.slot),
			Initiate: isInitiator(s.ClusterID, p.peer, p.slot), MaxMTU: maxMTU(key),
		})
	}

	for _, p := range s.Peers {
		if t, ok := sampleTarget(s, state.self, p); ok {
			out = append(out, t)
		}
	}
	return out
}

// probeSources returns the CIDRs from which this node accepts probes. The peers' nodes sample this cluster's nodes.
func probeSources(s view.Snapshot) []netip.Prefix {
	var out []netip.Prefix
	for _, p := range s.Peers {
		for _, m := range p.Remote {
			out = append(out, m.As)
		}
	}
	return out
}

// sampleTarget picks the peer's node that this node probes, so that the probes of a cluster's nodes spread over the
// peer's nodes.
func sampleTarget(s view.Snapshot, self string, p view.Peer) (probe.Target, bool) {
	index := 0
	var local netip.Addr
	for i, n := range s.Nodes {
		if n.Name == self {
			index = i
			local = n.Addrs[0]
		}
	}

	for i := range p.SampleNodes {
		remote, ok := aliasOf(p.Remote, p.SampleNodes[(index+i)%len(p.SampleNodes)])
		if ok && local.IsValid() && remote.Is4() == local.Is4() {
			return probe.Target{Key: probe.Key{Peer: p.Name, Slot: sampleSlot}, Local: local, Remote: remote,
				Initiate: true, MaxMTU: p.MTU}, true
		}
	}
	return probe.Target{}, false
}

// samplePods returns the sample pods of the peers to which this node has a tunnel that is up.
func samplePods(s view.Snapshot, state localState, up func(probe.Key) bool) (out []probe.Pod) {
	var nodeIPs []netip.Addr
	for _, n := range s.Nodes {
		if n.Name == state.self {
			nodeIPs = n.Addrs
		}
	}

	sampled := map[string]bool{}
	for _, path := range heldPaths(s, state) {
		if sampled[path.peer.Name] || !up(probe.Key{Peer: path.peer.Name, Slot: path.slot}) {
			continue
		}

		sampled[path.peer.Name] = true
		for _, pod := range path.peer.SamplePods {
			remote, podOK := aliasOf(path.peer.Remote, pod.Addr)
			node, nodeOK := aliasOf(path.peer.Remote, pod.Node)
			i := slices.IndexFunc(nodeIPs, func(a netip.Addr) bool { return a.Is4() == remote.Is4() })
			if podOK && nodeOK && i >= 0 {
				out = append(out, probe.Pod{Peer: path.peer.Name, Local: nodeIPs[i], Remote: remote, Node: node})
			}
		}
	}

	return out
}

// sampleSlot is the slot number in the key of a node-to-node probe.
const sampleSlot = -1

// aliasOf translates a peer's address to its alias in this cluster.
func aliasOf(remote []address.Alias, a netip.Addr) (netip.Addr, bool) {
	for _, m := range remote {
		if as, ok := address.Map(a, m.Range, m.As); ok {
			return as, true
		}
	}
	return netip.Addr{}, false
}

// endpointCandidates returns the endpoints at which the peer's gateway may be reachable.
func endpointCandidates(p path) endpoint.Candidates {
	slot := p.peer.Slots[p.slot]
	return endpoint.Candidates{UDP: slot.UDP, TLS: slot.TLS}
}
