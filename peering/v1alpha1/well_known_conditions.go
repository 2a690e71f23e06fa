package v1alpha1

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
