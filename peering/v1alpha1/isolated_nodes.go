package v1alpha1

// IsolatedNode is a node that cannot reach a gateway of its cluster, and therefore no peer.
type IsolatedNode struct {
	// name is the name of the node.
	// +required
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`

	// port is the protocol and port on which the gateways do not answer, for example "UDP 5380".
	// +required
	// +kubebuilder:validation:MaxLength=32
	Port string `json:"port"`
}
