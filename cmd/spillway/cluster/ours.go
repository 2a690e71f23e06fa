package cluster

import "github.com/spillway-dev/spillway/peering/v1alpha1"

// Names of what Spillway makes in a cluster.
const (
	NodeNamespace  = v1alpha1.AgentNamespace // where the agents are: on the host network, with privileges
	ControllerName = "spillway-controller"
	AgentName      = "spillway-node"
	LabelManagedBy = "app.kubernetes.io/managed-by"
	ManagedBy      = "spillway"
)

// AgentPort is where the agent of a node answers. The API server leads there: nodes/NODE:9640/proxy.
const AgentPort = 9640

// MoveFieldManager is the field manager of the commands that move pods.
const MoveFieldManager = "spillway-cli-moves"
