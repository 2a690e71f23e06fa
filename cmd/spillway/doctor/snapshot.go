package doctor

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// snapshot holds the inputs of all checks.
type snapshot struct {
	now      time.Time
	clusters []clusterState      // the local cluster, then the remote one if it was inspected
	pods     *bench.Connectivity // nil without --pods
	canaries canaryState
}

func (s clusterState) ref() cluster.KubeconfigRef { return s.flags.WithContext(s.context) }

// clusterState is the observed state of one cluster.
type clusterState struct {
	context        string
	flags          cluster.KubeconfigRef // for suggested commands
	peering        *v1alpha1.Peering     // nil if the cluster has no Peering for the other
	controllerDown string                // why no controller is running; empty if one is
	nodes          []nodeState           // real nodes, sorted by name
	virtualNodes   []corev1.Node         // of all peers
	inventory      nodegroups.Inventory  // empty unless the cluster shares
	limits         *nodegroups.Limits    // nil unless the cluster borrows and runs the cluster autoscaler
	cni            string                // detected CNI; empty if unknown
	obstacle       podnetwork.Obstacle   // a CNI setting that blocks the tunnel
	lookups        []dnsLookup           // DNS names among the peer's endpoints
}

// nodeState is the observed state of a node and its agent.
type nodeState struct {
	name         string
	ready        bool
	gateway      bool
	simulated    bool // by kwok, so it runs no agent
	addresses    []corev1.NodeAddress
	kernel       string       // version
	report       *report.Node // nil if it could not be read; see reportError
	reportError  string
	unauthorized bool // the agent rejected the request as unauthenticated
}

// dnsLookup is the result of resolving an endpoint's name. err is empty on success.
type dnsLookup struct{ name, err string }

// mode returns the tunnel mode of the local cluster's Peering.
func (snap snapshot) mode() v1alpha1.TunnelMode {
	if len(snap.clusters) == 0 {
		return v1alpha1.TunnelModeOff
	}
	return peerings.ModeOf(snap.clusters[0].peering)
}

// pair returns both clusters, if both were inspected.
func (snap snapshot) pair() (a, b clusterState, ok bool) {
	if len(snap.clusters) != 2 {
		return clusterState{}, clusterState{}, false
	}
	return snap.clusters[0], snap.clusters[1], true
}

// slotCount returns the number of gateway slots that both clusters have, or 0 if a network is unknown.
func (snap snapshot) slotCount() int {
	slots := v1alpha1.MaxSlots
	for _, s := range snap.clusters {
		for _, network := range []*v1alpha1.ClusterNetwork{peerings.LocalNetwork(s.peering), peerings.RemoteNetwork(s.peering)} {
			if network == nil {
				return 0
			}
			slots = min(slots, len(network.Gateways))
		}
	}
	return slots
}

// holders returns the nodes whose agents report that they hold slot.
func (s clusterState) holders(slot int) []nodeState {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n nodeState) bool {
		return n.report == nil || !slices.Contains(n.report.Slots, slot)
	})
}

// path returns the path to the peer that the holder of slot reports, or nil.
func (s clusterState) path(slot int) *report.Path {
	for _, holder := range s.holders(slot) {
		for i := range holder.report.Paths {
			if path := &holder.report.Paths[i]; path.Peer == s.peering.Name && path.Slot == slot {
				return path
			}
		}
	}
	return nil
}

// rejectedPackets sums the packets from the peer or from an unknown sender that the nodes rejected for reason.
func (s clusterState) rejectedPackets(reason string) uint64 {
	var packets uint64
	for _, n := range s.nodes {
		if n.report == nil {
			continue
		}
		for _, r := range n.report.Tunnel.Refused {
			if r.Reason == reason && (r.Peer == s.peering.Name || r.Peer == "") {
				packets += r.Packets
			}
		}
	}

	return packets
}

// hasNoReports reports whether no agent responded.
func (snap snapshot) hasNoReports() bool {
	for _, s := range snap.clusters {
		if slices.ContainsFunc(s.nodes, func(n nodeState) bool { return n.report != nil }) {
			return false
		}
	}
	return true
}

// gateways returns the names of the nodes with the gateway label.
func (s clusterState) gateways() []string {
	var names []string
	for _, n := range s.nodes {
		if n.gateway {
			names = append(names, n.name)
		}
	}
	return names
}
