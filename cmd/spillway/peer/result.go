package peer

import (
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Result is what peer, invite and join print with -o json or yaml.
type Result struct {
	Command  string        `json:"command"` // peer, invite or join
	OK       bool          `json:"ok"`
	Changed  bool          `json:"changed"` // something was written to a cluster
	DryRun   bool          `json:"dryRun,omitempty"`
	Consumer *cluster.Side `json:"consumer,omitempty"`
	Provider *cluster.Side `json:"provider,omitempty"`
	Tunnel   *TunnelResult `json:"tunnel,omitempty"` // how the pod networks were joined
	// Services is absent if the clusters exchange none. Exchanged is true if both Peerings report it.
	Services *services.Exchange `json:"services,omitempty"`
	// Pools are the shared pools, Autoscalers those that were detected at the provider.
	Pools       []PoolResult `json:"pools,omitempty"`
	Autoscalers []string     `json:"autoscalers,omitempty"`
	Proposal    *Proposal    `json:"proposal,omitempty"`
	// Terms describe where the consumer's pods can hold the provider's nodes.
	Terms []string `json:"terms,omitempty"`
	// Invitation is what invite has issued, withdrawn or got an answer to, or what join was given.
	Invitation *v1alpha1.InvitationStatus `json:"invitation,omitempty"`
	// Token is the text of the invitation that invite has issued. It is a secret.
	Token string `json:"token,omitempty"`
	// Answer is what join prints for the provider if the API server is reached through the tunnel.
	Answer string `json:"answer,omitempty"`
	// Findings are warnings about the peering's side effects.
	Findings []console.Finding  `json:"findings,omitempty"`
	Nodes    []string           `json:"nodes,omitempty"` // the virtual nodes
	Steps    []console.Step     `json:"steps"`
	Error    *console.JSONError `json:"error,omitempty"`
	Seconds  float64            `json:"seconds"`
}

// Ended records the steps and the error of the command.
func (o *Result) Ended(s *console.Steps, failure *console.JSONError) {
	o.OK = failure == nil
	o.Error = failure
	o.Changed = s.Changed
	o.Steps = s.Done
	o.Seconds = console.Seconds(s.Elapsed())
}
