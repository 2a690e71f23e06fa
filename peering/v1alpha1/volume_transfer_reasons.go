package v1alpha1

// Reasons for which a VolumeTransfer is aborted.
const (
	ReasonTransferAbortRequested = "AbortRequested"  // spec.abort is set, or the transfer was deleted
	ReasonTransferUnsupported    = "Unsupported"     // the PVC, its volume or the workload cannot be transferred
	ReasonTransferPVCDeleted     = "PVCDeleted"      // the volume of the PVC is left with the policy Retain
	ReasonTransferSourceChanged  = "SourceChanged"   // the source volume was deleted or replaced
	ReasonTransferPeerRefused    = "PeerRefused"     // the peer is gone, or a data residency rule forbids it
	ReasonTransferNotRevertible  = "NotRevertible"   // the disks of spec.reverts cannot be used
	ReasonTransferCopyFailed     = "CopyFailed"      // the movers cannot run, or report an error that a retry cannot fix
	ReasonTransferOverran        = "DowntimeOverran" // the pod was stopped for longer than maxDowntime
)

// Reasons for which a VolumeTransfer is aborted or waits, depending on its phase.
const (
	ReasonTransferPVCShared  = "PVCShared"       // another pod uses the PVC
	ReasonTransferConflict   = "AnotherTransfer" // another transfer of the PVC is in progress
	ReasonTransferTargetLost = "TargetLost"      // the target volume or its twin was deleted or replaced
)

// Reasons for which a VolumeTransfer waits.
const (
	ReasonTransferPaused          = "Paused"
	ReasonTransferDowntimeTooLong = "DowntimeTooLong" // the predicted downtime exceeds maxDowntime
	ReasonTransferMoversNotReady  = "MoversNotReady"
	ReasonTransferPodNotStopped   = "PodNotStopped" // a pod may still write to the source
	ReasonTransferPeerUnreachable = "PeerUnreachable"
	ReasonTransferForeignVolume   = "ForeignVolume" // another program has created or copied a PersistentVolume
	ReasonTransferPodNotReady     = "PodNotReady"   // the release waits for the pod
	ReasonTransferNotDetached     = "NotDetached"   // the storage driver has not detached a disk
	ReasonTransferAuditing        = "Auditing"      // the release waits for the audit
	ReasonTransferAuditFailed     = "AuditFailed"   // the retained disks differ from the digest
	ReasonTransferRequestFailed   = "RequestFailed" // a request to the API server fails, and is retried
)
