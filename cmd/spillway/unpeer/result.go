package unpeer

import (
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/handover"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
)

// unpeerResult is what unpeer prints with -o json or yaml.
type unpeerResult struct {
	Command   string              `json:"command"` // unpeer
	DryRun    bool                `json:"dryRun,omitempty"`
	Consumer  *cluster.Side       `json:"consumer,omitempty"`
	Provider  *cluster.Side       `json:"provider,omitempty"`
	Nodes     []string            `json:"nodes,omitempty"`   // the virtual nodes
	Pods      *podImpact          `json:"pods,omitempty"`    // impact on the pods of those nodes
	Imports   []importImpact      `json:"imports,omitempty"` // this cluster first
	Volumes   []transfers.Blocker `json:"transferredVolumes,omitempty"`
	Remains   []string            `json:"remains,omitempty"` // what could not be removed, and how to remove it later
	Handovers *handover.Summary   `json:"handovers,omitempty"`
	console.Outcome
}
