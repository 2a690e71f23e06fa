package v1alpha1

// ConditionNetworkAvailable of a Peering (with tunnel mode Tunnel) is present, and False, only while pods have had no
// path to the other cluster for 20s. It does not affect Ready. Reasons: TunnelDown, NodesIsolated.
const ConditionNetworkAvailable = "NetworkAvailable"

// Reasons of ConditionNetworkAvailable.
const (
	// ReasonTunnelDown (with borrow) means that no pod in the peer is Ready, because the tunnel carries no traffic.
	ReasonTunnelDown = "TunnelDown"
	// ReasonNodesIsolated means that nodes of this cluster, or of its provider, cannot reach their gateways.
	ReasonNodesIsolated = "NodesIsolated"
)

// IsolationLeasePrefix starts the name of the Lease, in SystemNamespace, that a node holds while it cannot reach a
// gateway.
const IsolationLeasePrefix = "spillway-isolated-"

// AnnotationBlockedPort of a Lease with IsolationLeasePrefix is the value of IsolatedNode.Port.
const AnnotationBlockedPort = "spillway.dev/blocked-port"
