package v1alpha1

// Condition types of pods.
const (
	// PodConditionOffloaded is present, and False, only while the peer does not run a pod that is bound to its virtual
	// node. The message gives the cause.
	PodConditionOffloaded = "spillway.dev/Offloaded"

	// ConditionReadyAtHome is the readiness gate of a twin whose original has readiness gates. The provider sets it
	// from AnnotationReadyAtHome.
	ConditionReadyAtHome = "spillway.dev/ReadyAtHome"
)

// ReasonNodeDeleted is the reason of the Ready condition that a provider sets on the twins of a deleted Node.
const ReasonNodeDeleted = "NodeDeleted"

// Reasons of PodConditionOffloaded for a pod that may be taken back.
const (
	// ReasonTwinUnschedulable means that the provider's scheduler finds no node for the twin.
	ReasonTwinUnschedulable = "Unschedulable"
	// ReasonTwinRefused means that the provider rejects the twin, for example because the tenant's quota is exceeded.
	ReasonTwinRefused = "RefusedByProvider"
	// ReasonTwinCannotStart means that the twin has a node, which fails to pull an image, mount a volume or create a container.
	ReasonTwinCannotStart = "CannotStart"
)

// Condition types of ServiceExports and ServiceImports.
const (
	// ConditionPublished of a ServiceExport reports the state of the DNSEndpoint for AnnotationDNSName.
	ConditionPublished = "spillway.dev/Published"

	// ConditionExportEffective of a ServiceExport is present, and False, only while a setting of the export or of its
	// Service has no effect. Its reason is a comma-separated list of the reasons of the corresponding Events.
	ConditionExportEffective = "spillway.dev/Effective"

	// ConditionExportComplete of a ServiceImport is present, and False, only while it omits endpoints because an export
	// exceeds the size limit.
	ConditionExportComplete = "spillway.dev/Complete"
)

// ConditionExportPeerPrefix, followed by the name of a Peering, is the type of a ServiceExport condition that reports
// whether that peer has the export. There is one for each peer that the export is addressed to. The Ready condition
// summarizes them.
const ConditionExportPeerPrefix = "peer.spillway.dev/"

// Reasons of the conditions with ConditionExportPeerPrefix.
const (
	// ReasonExportDelivered (True) means that the peer has received the export.
	ReasonExportDelivered = "Delivered"
	// ReasonExportPending (False) means that the export has not been sent yet.
	ReasonExportPending = "Pending"
	// ReasonExportNamespaceMissing (False) means that the peer has the export, but no namespace to import it into.
	ReasonExportNamespaceMissing = "NamespaceMissing"
	// ReasonExportImportRefused (False) means that the peer refuses to import the Service.
	ReasonExportImportRefused = "ImportRefused"
	// ReasonExportSendFailed (False) means that the export cannot be sent to the peer.
	ReasonExportSendFailed = "SendFailed"
)

// AnnotationTunnelDown is on a virtual node while the tunnel to its peer is down. No pod bursts to it then.
const AnnotationTunnelDown = "spillway.dev/tunnel-down"
