package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// VolumeTransfer moves the PVCs of one pod between home and a peer. It copies their data while the pod runs, stops the
// pod, copies the rest, and replaces the PersistentVolume of each PVC. The PVCs themselves are never deleted, and the
// source disks are retained until spec.release is set.
//
// Migrations create VolumeTransfers. They are cluster-scoped, like PersistentVolumes, so that the record of which copy
// is current outlives the Migration and the namespace.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:scope=Cluster,categories=spillway,shortName=swvt
// +kubebuilder:printcolumn:name="Namespace",type=string,JSONPath=`.spec.namespace`
// +kubebuilder:printcolumn:name="PVC",type=string,JSONPath=`.spec.pvcs[0].name`
// +kubebuilder:printcolumn:name="From",type=string,JSONPath=`.spec.from`
// +kubebuilder:printcolumn:name="To",type=string,JSONPath=`.spec.to`
// +kubebuilder:printcolumn:name="Phase",type=string,JSONPath=`.status.phase`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`,priority=1
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63",message="the name must have at most 63 characters, because it is used as a label value"
// +kubebuilder:validation:XValidation:rule="self.spec.pvcs == oldSelf.spec.pvcs || !oldSelf.?status.?phase.hasValue()",message="spec.pvcs is immutable once the transfer has started: create another VolumeTransfer"
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type VolumeTransfer struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec is the desired state of the transfer.
	// +required
	Spec VolumeTransferSpec `json:"spec"`

	// status is the observed state of the transfer, and the only record of its progress. Read-only.
	// +optional
	Status VolumeTransferStatus `json:"status,omitzero"`
}

// VolumeTransferSpec is the desired state of a VolumeTransfer.
//
// +kubebuilder:validation:XValidation:rule="has(self.from) != has(self.to)",message="set exactly one of from and to: volumes move between home and a peer"
// +kubebuilder:validation:XValidation:rule="has(self.reverts) == (self.method != 'Copy')",message="set reverts if, and only if, method is OverwriteRetained or DiscardWrites"
// +kubebuilder:validation:XValidation:rule="self.workload.kind != 'CronJob'",message="workload must be a Deployment or a StatefulSet"
// +kubebuilder:validation:XValidation:rule="self.__namespace__ == oldSelf.__namespace__ && self.workload == oldSelf.workload && self.pvcs.map(p, p.name) == oldSelf.pvcs.map(p, p.name) && (has(self.from) ? has(oldSelf.from) && self.from == oldSelf.from : !has(oldSelf.from)) && (has(self.to) ? has(oldSelf.to) && self.to == oldSelf.to : !has(oldSelf.to)) && self.method == oldSelf.method && (has(self.reverts) ? has(oldSelf.reverts) && self.reverts == oldSelf.reverts : !has(oldSelf.reverts))",message="namespace, workload, pvcs, from, to, method and reverts are immutable: create another VolumeTransfer"
// +kubebuilder:validation:XValidation:rule="self.?requireUnused.orValue(false) == oldSelf.?requireUnused.orValue(false)",message="requireUnused is immutable: create another VolumeTransfer"
// +kubebuilder:validation:XValidation:rule="!oldSelf.?abort.orValue(false) || self.?abort.orValue(false)",message="abort cannot be unset: create another VolumeTransfer"
type VolumeTransferSpec struct {
	// namespace is the namespace of the PVCs. Immutable.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`

	// workload is the workload that mounts the PVCs. Its pod template gives the movers their scheduling constraints and
	// their user. Immutable.
	// +required
	Workload WorkloadName `json:"workload"`

	// pvcs lists the PVCs, which are switched together. Immutable, except that the controller updates the UIDs after a restore.
	// +required
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=name
	PVCs []TransferPVC `json:"pvcs"`

	// from is the peer that has the volumes, or empty for home. Exactly one of from and to is set. Immutable.
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	From string `json:"from,omitempty"`

	// to is the destination peer, or empty for home. Immutable.
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	To string `json:"to,omitempty"`

	// method is Copy, OverwriteRetained or DiscardWrites. Defaults to Copy. Immutable.
	// +optional
	// +kubebuilder:default=Copy
	Method TransferMethod `json:"method,omitempty"`

	// reverts is the name of the VolumeTransfer whose retained disks are the target. It is required unless method is
	// Copy. Immutable.
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Reverts string `json:"reverts,omitempty"`

	// requireUnused aborts the method DiscardWrites, unless no pod has ever been able to use the source. Nothing is then
	// lost. Defaults to false. Immutable.
	// +optional
	RequireUnused bool `json:"requireUnused,omitempty"`

	// rollback marks a transfer that undoes an earlier one. Like a transfer to home, it is a way back: checks do not
	// block it, and maxDowntime does not apply to a pod that is not Ready. Defaults to false.
	// +optional
	Rollback bool `json:"rollback,omitempty"`

	TransferLimits  `json:",inline"`
	TransferOptions `json:",inline"`

	// paused suspends the copy, and keeps the transfer from stopping the pod. Once the pod is stopped, it has no effect.
	// Defaults to false.
	// +optional
	Paused bool `json:"paused,omitempty"`

	// abort undoes the transfer, unless it is committed. It cannot be unset. Defaults to false.
	// +optional
	Abort bool `json:"abort,omitempty"`

	// release restores the original reclaim policy of a completed transfer's source disks, which usually deletes
	// them. The controller first checks that the PVCs have the recorded volumes and that their pod is Ready, and runs
	// the audit if status.audit requires it. Defaults to false.
	// +optional
	Release bool `json:"release,omitempty"`
}

// TransferPVC is a PVC of a VolumeTransfer.
type TransferPVC struct {
	// name is the name of the PVC.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`

	// uid is the UID of the PVC. The transfer does not touch another PVC of that name.
	// +required
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=64
	UID types.UID `json:"uid"`

	// storageClassName is the StorageClass of the new volume at the destination. Defaults to the peer's default class,
	// and at home to the PVC's own class.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	StorageClassName string `json:"storageClassName,omitempty"`

	// size is the minimum size of the new volume. Defaults to the size of the source.
	// +optional
	Size *resource.Quantity `json:"size,omitempty"`
}

// TransferMethod specifies how a transfer obtains its target volumes.
//
// +kubebuilder:validation:Enum=Copy;OverwriteRetained;DiscardWrites
type TransferMethod string

// Values of TransferMethod.
const (
	// TransferCopy copies into new volumes. It loses nothing.
	TransferCopy TransferMethod = "Copy"
	// TransferOverwriteRetained copies into the disks that an earlier transfer retained, whose content is lost.
	TransferOverwriteRetained TransferMethod = "OverwriteRetained"
	// TransferDiscardWrites switches to those disks without copying. All writes since that transfer are lost.
	TransferDiscardWrites TransferMethod = "DiscardWrites"
)

// TransferPhase is a phase in the lifecycle of a VolumeTransfer.
type TransferPhase string

// Values of TransferPhase, in order. The source is the current copy before Switching, and the target from then on.
const (
	TransferPreparing  TransferPhase = "Preparing"  // retaining the source, provisioning the target, starting the movers
	TransferCopying    TransferPhase = "Copying"    // copying in rounds while the pod runs
	TransferStopping   TransferPhase = "Stopping"   // evicting the pod
	TransferFencing    TransferPhase = "Fencing"    // unbinding the PVCs, and verifying that no pod uses them
	TransferFinalizing TransferPhase = "Finalizing" // the final copy
	TransferSwitching  TransferPhase = "Switching"  // committed; replacing the PersistentVolumes
	TransferCompleted  TransferPhase = "Completed"  // the source disks are retained
	TransferReleasing  TransferPhase = "Releasing"
	TransferReleased   TransferPhase = "Released"

	TransferAborting TransferPhase = "Aborting"
	TransferAborted  TransferPhase = "Aborted" // the PVCs have their source volumes, and the targets are gone
)

// IsCommitted reports whether the target is the current copy.
func (p TransferPhase) IsCommitted() bool {
	return p == TransferSwitching || p == TransferCompleted || p == TransferReleasing || p == TransferReleased
}

// IsInProgress reports whether the transfer may still change which volumes the PVCs have. A transfer without a phase
// is in progress.
func (p TransferPhase) IsInProgress() bool {
	return p != TransferCompleted && p != TransferReleasing && p != TransferReleased && p != TransferAborted
}

// VolumeTransferStatus is the observed state of a VolumeTransfer.
type VolumeTransferStatus struct {
	// observedGeneration is the generation of the spec that this status is based on.
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	TransferState `json:",inline"`

	// volumes records the objects and disks of each PVC.
	// +optional
	// +listType=map
	// +listMapKey=pvc
	Volumes []TransferVolume `json:"volumes,omitempty"`

	// pods lists the pods that use the PVCs, until their containers are known to have stopped.
	// +optional
	// +listType=atomic
	Pods []TransferPod `json:"pods,omitempty"`

	// fenceTime is when the transfer began to unbind the PVCs. maxDowntime counts from then.
	// +optional
	FenceTime *metav1.MicroTime `json:"fenceTime,omitempty"`

	// nonce identifies the final round. It is chosen after verifying that no pod uses the PVCs.
	// +optional
	Nonce string `json:"nonce,omitempty"`

	// digest is the checksum of all files that both ends reported after the final round.
	// +optional
	Digest string `json:"digest,omitempty"`

	// restricted is true if the movers ran as the workload's user, so that digest leaves out what that user cannot copy.
	// +optional
	Restricted bool `json:"restricted,omitempty"`

	// podDown is true if a way back has found the pod not Ready. It then has no live rounds and no maxDowntime.
	// +optional
	PodDown bool `json:"podDown,omitempty"`

	// unreserved is true if a way back goes on without holding the pod's requests and images at the destination.
	// +optional
	Unreserved bool `json:"unreserved,omitempty"`

	// abortCause describes why the transfer was aborted.
	// +optional
	AbortCause string `json:"abortCause,omitempty"`
}

// TransferState is the part of a VolumeTransfer's status that its Migration repeats.
type TransferState struct {
	// phase is Preparing, Copying, Stopping, Fencing, Finalizing, Switching, Completed, Releasing, Released, Aborting or
	// Aborted. From Switching on, the copy at the destination is the current one.
	// +optional
	Phase TransferPhase `json:"phase,omitempty"`

	// reason is the cause of an abort, or of a wait, in CamelCase.
	// +optional
	Reason string `json:"reason,omitempty"`

	// message describes what the transfer is doing or waiting for, or why it was aborted.
	// +optional
	Message string `json:"message,omitempty"`

	// progress is the progress of the copy.
	// +optional
	Progress *TransferProgress `json:"progress,omitempty"`

	// progressTime is when the transfer last advanced: it entered a phase, or a copy that it waits for made progress.
	// +optional
	ProgressTime *metav1.Time `json:"progressTime,omitempty"`

	// stopTime is when the pod was evicted.
	// +optional
	StopTime *metav1.Time `json:"stopTime,omitempty"`

	// commitTime is when the copy at the destination became the current one. The retained disks have no later writes.
	// +optional
	CommitTime *metav1.Time `json:"commitTime,omitempty"`

	// audit is Required, Running, Passed or Failed if the final round skipped files, and empty otherwise. The release
	// reads the retained disks in full, and keeps them unless they match the digest.
	// +optional
	Audit TransferAudit `json:"audit,omitempty"`
}

// TransferProgress is the progress of the copy.
type TransferProgress struct {
	// round is the number of the current round, starting at 1. Each round sends what has changed.
	// +optional
	Round int32 `json:"round,omitempty"`

	// totalBytes is the amount of data at the source, not counting the holes of sparse files.
	// +optional
	TotalBytes int64 `json:"totalBytes,omitempty"`

	// copiedBytes is how much of totalBytes this round has copied or found unchanged.
	// +optional
	CopiedBytes int64 `json:"copiedBytes,omitempty"`

	// sentBytes is the amount of data that all rounds have sent.
	// +optional
	SentBytes int64 `json:"sentBytes,omitempty"`

	// bytesPerSecond is the recent rate of copiedBytes.
	// +optional
	BytesPerSecond int64 `json:"bytesPerSecond,omitempty"`

	// remainingSeconds is the estimated time until the end of this round.
	// +optional
	RemainingSeconds int64 `json:"remainingSeconds,omitempty"`

	// predictedDowntimeSeconds is the estimated duration of the final copy, without the time that the pod takes to stop
	// and start. It is 0 while unknown.
	// +optional
	PredictedDowntimeSeconds int64 `json:"predictedDowntimeSeconds,omitempty"`

	// skippedBytes is how much data the last complete round did not read, because finalCopy is Changed and the files
	// were proved unchanged.
	// +optional
	SkippedBytes int64 `json:"skippedBytes,omitempty"`

	// readsAll is true if finalCopy is Changed, but a volume is read in full because it is neither ext4 nor xfs.
	// +optional
	ReadsAll bool `json:"readsAll,omitempty"`
}

// TransferVolume records one PVC of a transfer.
type TransferVolume struct {
	// pvc is the name of the PVC.
	// +required
	PVC string `json:"pvc"`

	// capacity is the size of the source volume.
	// +optional
	Capacity resource.Quantity `json:"capacity,omitzero"`

	// volume is the name of the PVC's PersistentVolume, before and after the transfer.
	// +optional
	Volume string `json:"volume,omitempty"`

	// volumeUID is the UID that it had before the transfer.
	// +optional
	VolumeUID types.UID `json:"volumeUID,omitempty"`

	// previousTransfer is the name of the VolumeTransfer that bound the PVC to the source disk, if any.
	// +optional
	PreviousTransfer string `json:"previousTransfer,omitempty"`

	// sourcePVC is the name of the PVC through which the sender mounts retainedVolume. It exists until the release.
	// +optional
	SourcePVC string `json:"sourcePVC,omitempty"`

	// sourceTwin is the name of the source's twin PVC, if the source is in a peer.
	// +optional
	SourceTwin string `json:"sourceTwin,omitempty"`

	// offline is true if the source's driver is known to be unable to mount a disk twice.
	// +optional
	Offline bool `json:"offline,omitempty"`

	// retainedVolume is the name of the PersistentVolume that retains the source disk. It is cleared if that no longer
	// exists, for example because a later transfer has bound the PVC to that disk again.
	// +optional
	RetainedVolume string `json:"retainedVolume,omitempty"`

	// targetPVC is the name of the PVC through which the receiver mounts targetVolume.
	// +optional
	TargetPVC string `json:"targetPVC,omitempty"`

	// targetClass is the StorageClass of targetPVC, if the transfer provisions it.
	// +optional
	TargetClass string `json:"targetClass,omitempty"`

	// targetVolume is the name of the PersistentVolume that receives the copy. It is removed, like targetPVC, once the
	// PVC is bound to its disk.
	// +optional
	TargetVolume string `json:"targetVolume,omitempty"`

	// targetVolumeUID is the UID of targetVolume.
	// +optional
	TargetVolumeUID types.UID `json:"targetVolumeUID,omitempty"`

	// targetTwin is the name of the target's twin PVC, if the target is in a peer.
	// +optional
	TargetTwin string `json:"targetTwin,omitempty"`

	// targetTwinUID is the UID of targetTwin. The commit and the release verify it.
	// +optional
	TargetTwinUID types.UID `json:"targetTwinUID,omitempty"`

	// reclaimPolicy is the policy that the PVC's volume had before the transfer. The release restores it.
	// +optional
	ReclaimPolicy corev1.PersistentVolumeReclaimPolicy `json:"reclaimPolicy,omitempty"`
}

// TransferPod is a pod that may still write to the source.
type TransferPod struct {
	// name is the name of the pod.
	// +required
	Name string `json:"name"`

	// uid is the UID of the pod.
	// +required
	UID types.UID `json:"uid"`

	// node is the node of the pod, if it has one.
	// +optional
	Node string `json:"node,omitempty"`

	// gracePeriodSeconds is the termination grace period of the pod.
	// +optional
	GracePeriodSeconds int64 `json:"gracePeriodSeconds,omitempty"`

	// goneTime is when the pod was found deleted although its node had not reported that its containers stopped.
	// +optional
	GoneTime *metav1.Time `json:"goneTime,omitempty"`
}

// VolumeTransferList is a list of VolumeTransfers.
//
// +kubebuilder:object:root=true
type VolumeTransferList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []VolumeTransfer `json:"items"`
}
