package doctor

import (
	"slices"
	"time"

	"github.com/spillway-dev/spillway/cmd/spillway/bench"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// inspection is everything that the checks look at. Plain values.
type inspection struct {
	now   time.Time
	sides []sideView          // the local one first; the other one only if it was looked at
	pods  *bench.Connectivity // nil: not asked for
}

func (s sideView) ref() cluster.KubeconfigRef { return s.flags.WithContext(s.context) }

// sideView is one cluster of the pair.
type sideView struct {
	context  string
	flags    cluster.KubeconfigRef // for suggested commands
	peering  *v1alpha1.Peering     // nil: it has none for the other
	idle     string                // why no controller works; empty: one does
	nodes    []nodeView            // real ones, by name
	network  string                // what seems to make the pod network; empty: not known
	obstacle podnetwork.Obstacle   // a setting of it that is in the way
	names    []nameView            // DNS names among the peer's endpoints that this cluster uses
}

// nodeView is one node.
type nodeView struct {
	name    string
	ready   bool
	gateway bool
	kernel  string       // version
	report  *report.Node // nil: see why
	why     string
	closed  bool // it answers, but not to whom it does not know
}

// nameView is a DNS name of an endpoint.
type nameView struct{ name, err string }

// mode is the tunnel mode of the pair as the first side has it.
func (in inspection) mode() v1alpha1.TunnelMode {
	if len(in.sides) == 0 {
		return v1alpha1.TunnelModeOff
	}
	return peerings.ModeOf(in.sides[0].peering)
}

// pair returns both sides, if both were looked at.
func (in inspection) pair() (a, b sideView, ok bool) {
	if len(in.sides) != 2 {
		return sideView{}, sideView{}, false
	}
	return in.sides[0], in.sides[1], true
}

// slots is how many paths there are: slots that both clusters have, as far as all sides know.
func (in inspection) slots() int {
	slots := v1alpha1.MaxSlots
	for _, s := range in.sides {
		for _, network := range []*v1alpha1.ClusterNetwork{peerings.LocalOf(s.peering), peerings.RemoteOf(s.peering)} {
			if network == nil {
				return 0
			}
			slots = min(slots, len(network.Gateways))
		}
	}
	return slots
}

// holders are the nodes that say they hold a slot.
func (s sideView) holders(slot int) []nodeView {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n nodeView) bool {
		return n.report == nil || !slices.Contains(n.report.Slots, slot)
	})
}

// path is what the holder of a slot says of its path to the other side; nil: nothing.
func (s sideView) path(slot int) *report.Path {
	for _, holder := range s.holders(slot) {
		for i := range holder.report.Paths {
			if path := &holder.report.Paths[i]; path.Peer == s.peering.Name && path.Slot == slot {
				return path
			}
		}
	}
	return nil
}

// refused is how many packets the nodes refused for a reason, of the peer or of somebody unknown.
func (s sideView) refused(reason string) uint64 {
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

// silent says whether no agent answered at all.
func (in inspection) silent() bool {
	for _, s := range in.sides {
		if slices.ContainsFunc(s.nodes, func(n nodeView) bool { return n.report != nil }) {
			return false
		}
	}
	return true
}

// gateways are the names of the nodes labelled so.
func (s sideView) gateways() []string {
	var names []string
	for _, n := range s.nodes {
		if n.gateway {
			names = append(names, n.name)
		}
	}
	return names
}
