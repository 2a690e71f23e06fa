package tunnelkeys

import (
	"cmp"
	"slices"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxNames is how many peers a message names.
const maxNames = 10

// Peer is the progress of a rotation with one peer.
type Peer struct {
	Name string `json:"name"`
	// State is empty until the controller has reported one.
	State    v1alpha1.PeerKeyState `json:"state,omitempty"`
	TunnelUp bool                  `json:"tunnelUp"`
	// Forced is true if the switch did not wait for the peer.
	Forced bool `json:"forced,omitempty"`

	switched    bool   // State refers to the keys after the switch
	terminating bool   // the Peering is being deleted, so the controller announces nothing to the peer
	downReason  string // the reason of the TunnelUp condition, unless it is True
}

// hasTunnel reports whether the controller has set up a tunnel for p.
func hasTunnel(p *v1alpha1.Peering) bool {
	ready := peerings.Condition(p, v1alpha1.ConditionReady)
	return peerings.ModeOf(p) == v1alpha1.TunnelModeTunnel && p.Status.Tunnel != nil &&
		(ready == nil || ready.Reason != v1alpha1.ReasonDuplicate)
}

// isReconciled reports whether the controller keeps status.tunnel of p up to date.
func isReconciled(p *v1alpha1.Peering) bool { return hasTunnel(p) && p.DeletionTimestamp == nil }

// summarize returns the progress of a request.
func summarize(all []*v1alpha1.Peering, request string) Result {
	result := Result{Peers: []Peer{}}
	for _, p := range all {
		if !hasTunnel(p) {
			continue
		}

		peer := Peer{Name: p.Name, TunnelUp: peerings.IsConditionTrue(p, v1alpha1.ConditionTunnelUp), terminating: !isReconciled(p)}
		if up := peerings.Condition(p, v1alpha1.ConditionTunnelUp); up != nil && !peer.TunnelUp {
			peer.downReason = up.Reason
		}
		if status := p.Status.Tunnel.KeyRotation; status != nil && status.Request == request {
			peer.State = status.Peer
			peer.switched = status.Switched
		}

		result.Switched = result.Switched || peer.switched
		result.Peers = append(result.Peers, peer)
	}

	slices.SortFunc(result.Peers, func(a, b Peer) int { return cmp.Compare(a.Name, b.Name) })
	return result
}

func (p Peer) delaysSwitch() bool {
	return p.State != v1alpha1.PeerKeysAcknowledged && p.State != v1alpha1.PeerKeysNoTunnel
}

// describe names the peer, and why the rotation waits for it.
func (p Peer) describe() string {
	reason := "it has not acknowledged the keys: its controller may be down, or the API server unreachable"
	switch {
	case p.terminating:
		reason = "its Peering is being deleted"
	case p.State == v1alpha1.PeerKeysUnsupported:
		reason = "its version of Spillway is too old to acknowledge keys: upgrade it"
	case p.downReason != "":
		reason = "its tunnel is down: " + p.downReason
	}
	return "peer " + p.Name + " (" + reason + ")"
}

// pendingBeforeSwitch describes what delays the switch. It is empty after the switch.
func (r Result) pendingBeforeSwitch() []string {
	if r.Switched {
		return nil
	}
	if !slices.ContainsFunc(r.Peers, func(p Peer) bool { return p.State != "" }) {
		return []string{"the controller to announce new keys (an older controller never does: upgrade it)"}
	}

	var out []string
	for _, p := range r.Peers {
		if p.delaysSwitch() {
			out = append(out, p.describe())
		}
	}

	if out == nil {
		return []string{"the controller to switch"}
	}
	return out
}

// pendingAfterSwitch describes the peers that have not dropped the old keys yet, and those of wasUp whose tunnel is
// down.
func (r Result) pendingAfterSwitch(wasUp []string) []string {
	var out []string
	for _, p := range r.Peers {
		if p.Forced || p.terminating || p.State == v1alpha1.PeerKeysNoTunnel {
			continue
		}
		wentDown := !p.TunnelUp && slices.Contains(wasUp, p.Name)
		if !p.switched || p.State != v1alpha1.PeerKeysAcknowledged || wentDown {
			out = append(out, p.describe())
		}
	}

	return out
}

func join(pending []string) string { return console.JoinNames(pending, maxNames) }
