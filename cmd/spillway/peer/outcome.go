package peer

import (
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
)

// Outcome is what peer prints with -o json or yaml.
type Outcome struct {
	Command  string        `json:"command"` // peer
	OK       bool          `json:"ok"`
	Changed  bool          `json:"changed"` // something was written to a cluster
	Consumer *cluster.Side `json:"consumer,omitempty"`
	Provider *cluster.Side `json:"provider,omitempty"`
	Tunnel   *Joined       `json:"tunnel,omitempty"` // how the pod networks were joined
	// Services is absent if the clusters exchange none. Exchanged is true if both Peerings report it.
	Services *services.Exchange `json:"services,omitempty"`
	// Findings are what of the clusters' own peering touches, and what to do about it.
	Findings []console.Finding  `json:"findings,omitempty"`
	Nodes    []string           `json:"nodes,omitempty"` // the virtual nodes
	Steps    []console.Step     `json:"steps"`
	Error    *console.JSONError `json:"error,omitempty"`
	Seconds  float64            `json:"seconds"`
}

// Ended adds how the command went.
func (o *Outcome) Ended(s *console.Steps, bad *console.JSONError) {
	o.OK, o.Error, o.Changed, o.Steps, o.Seconds = bad == nil, bad, s.Changed, s.Done, console.Seconds(s.Elapsed())
}
