package unpeer

import (
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// outcome is what unpeer prints with -o json or yaml.
type outcome struct {
	Command  string             `json:"command"` // unpeer
	OK       bool               `json:"ok"`
	Changed  bool               `json:"changed"` // something was written to a cluster
	DryRun   bool               `json:"dryRun,omitempty"`
	Consumer *cluster.Side      `json:"consumer,omitempty"`
	Provider *cluster.Side      `json:"provider,omitempty"`
	Nodes    []string           `json:"nodes,omitempty"`   // the virtual nodes
	Pods     *fates             `json:"pods,omitempty"`    // what becomes of the pods on them
	Imports  []importImpact     `json:"imports,omitempty"` // this cluster first
	Remains  []string           `json:"remains,omitempty"` // what could not be removed, and how to do it later
	Steps    []console.Step     `json:"steps"`
	Error    *console.JSONError `json:"error,omitempty"`
	Seconds  float64            `json:"seconds"`
}

// Ended adds how the command went.
func (o *outcome) Ended(s *console.Steps, bad *console.JSONError) {
	o.OK, o.Error, o.Changed, o.Steps, o.Seconds = bad == nil, bad, s.Changed, s.Done, console.Seconds(s.Elapsed())
}
