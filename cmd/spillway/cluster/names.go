package cluster

import "github.com/spillway-dev/spillway/peering/v1alpha1"

// Names and labels of the objects that Spillway installs.
const (
	NodeNamespace  = v1alpha1.AgentNamespace // namespace of the privileged, host-network agents
	ControllerName = "spillway-controller"
	AgentName      = "spillway-node"
	LabelManagedBy = "app.kubernetes.io/managed-by"
	ManagedBy      = "spillway"
)

// AgentPort is the agent's HTTP port. The CLI reaches it through the API server, at nodes/NODE:9640/proxy.
const AgentPort = 9640

// MoveFieldManager is the field manager of the commands that move pods.
const MoveFieldManager = "spillway-cli-moves"
