package v1alpha1

import "k8s.io/apimachinery/pkg/api/resource"

// MigrationVolumes specifies how a Migration moves the PVCs of its workloads.
type MigrationVolumes struct {
	// storageClasses maps the StorageClass of a PVC to the class of its new volume at the destination. Without an entry,
	// a volume gets the peer's default class, and at home the PVC's own class.
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	StorageClasses map[string]string `json:"storageClasses,omitempty"`

	// targetSizes maps the name of a PVC, in which * matches any text, to the minimum size of its new volume. The
	// largest match applies. Without one, the new volume is as large as the source.
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	TargetSizes map[string]resource.Quantity `json:"targetSizes,omitempty"`

	TransferLimits  `json:",inline"`
	TransferOptions `json:",inline"`

	// rollbackMethod specifies how spec.rollback brings volumes back. Copy: into new volumes. OverwriteRetained: into
	// the retained disks, whose content is lost; only changed blocks are sent. DiscardWrites: to the retained disks as
	// they are, so all writes at the destination are lost. Until the release, the disks at the destination are retained
	// if their cluster is reachable. A rollback by onFailure always uses Copy, and so do PVCs without a retained disk.
	// Copy returns to the retained disks as they are if no pod has been able to use the new ones. Defaults to Copy.
	// +optional
	RollbackMethod TransferMethod `json:"rollbackMethod,omitempty"`

	// release restores the original reclaim policy of the retained disks, which usually deletes them, once the Migration
	// has completed or rolled back. Defaults to false.
	// +optional
	Release bool `json:"release,omitempty"`
}

// MigratedVolumes is the state of one VolumeTransfer of a Migration.
type MigratedVolumes struct {
	// name is the name of the VolumeTransfer.
	// +required
	Name string `json:"name"`

	// pvcs lists the names of its PVCs.
	// +optional
	// +listType=atomic
	PVCs []string `json:"pvcs,omitempty"`

	// to is the name of the destination peer, or empty for home.
	// +optional
	To string `json:"to,omitempty"`

	// reverts is the name of the VolumeTransfer whose retained disks this one returns to, if any.
	// +optional
	Reverts string `json:"reverts,omitempty"`

	// method is the method of the transfer, unless that is Copy.
	// +optional
	Method TransferMethod `json:"method,omitempty"`

	TransferState `json:",inline"`
}

// Reasons for which ConditionProgressing of a Migration with spec.volumes is False.
const (
	// ReasonTransferAborted means that a VolumeTransfer was aborted. A change of the spec creates a new one.
	ReasonTransferAborted = "TransferAborted"
	// ReasonTransferRefused means that a rollback cannot transfer some PVCs as the spec asks.
	ReasonTransferRefused = "TransferRefused"
	// ReasonPeerUnavailable means that a rollback waits for the peer that it has to copy from or to.
	ReasonPeerUnavailable = "PeerUnavailable"
)
