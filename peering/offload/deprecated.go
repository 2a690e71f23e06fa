package offload

type (
	// Deprecated: Use Controller.
	Misfits = Controller
	// Deprecated: Use ControllerConfig.
	MisfitsConfig = ControllerConfig
)

// Deprecated: Use NewController.
func NewMisfits(cfg ControllerConfig) *Controller { return NewController(cfg) }

// Deprecated: Use DeleteVirtualNode.
func (p *Policies) DropPlace(node string) { p.DeleteVirtualNode(node) }

// Deprecated: Use SetVirtualNode.
func (p *Policies) SetPlace(peer, node string, reported map[string]string, labelsKnown bool) {
	p.SetVirtualNode(peer, node, reported, labelsKnown)
}

// Deprecated: Use NamespaceRequests.
func (p *Policies) Wishes(namespaces []string) map[string]string {
	return p.NamespaceRequests(namespaces)
}
