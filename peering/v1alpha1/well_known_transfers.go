package v1alpha1

// Labels and annotations of volume transfers.
const (
	// LabelVolumeTransfer names the VolumeTransfer that created an object: a mover's Job, pod, Secret or NetworkPolicy,
	// or a PVC or PersistentVolume that a mover mounts. Namespace users can set it too, so it grants nothing by itself.
	LabelVolumeTransfer = "spillway.dev/volume-transfer"

	// LabelMigration on a VolumeTransfer is the UID of the Migration that created it.
	LabelMigration = "spillway.dev/migration"

	// AnnotationMigration on a VolumeTransfer is the name of that Migration.
	AnnotationMigration = "spillway.dev/migration-name"

	// AnnotationTransferHold on a PVC names the VolumeTransfer that is switching its volume. New pods that mount the PVC
	// wait at the scheduling gate. It is set before the pod is evicted, and removed once the PVC is bound again.
	AnnotationTransferHold = "spillway.dev/transfer-hold"

	// AnnotationOriginalClass on a PVC is the StorageClass that it asked for before the webhook replaced it with
	// VolumeClass, because its StatefulSet has migrated to a peer. It is empty if the PVC had no class. The PVC's volume
	// has it too.
	AnnotationOriginalClass = "spillway.dev/original-class"

	// AnnotationTransferResync on a PVC changes when its volume does. Without a write to the PVC, Kubernetes notices
	// that only at its next periodic resync.
	AnnotationTransferResync = "spillway.dev/transfer-resync"

	// AnnotationRetainedBy on a PersistentVolume names the VolumeTransfer that has set its reclaim policy to Retain, and
	// is responsible for restoring it.
	AnnotationRetainedBy = "spillway.dev/retained-by"

	// AnnotationReclaimPolicy on that PersistentVolume is the policy to restore.
	AnnotationReclaimPolicy = "spillway.dev/reclaim-policy"

	// AnnotationOverwrittenBy on a retained PersistentVolume names a VolumeTransfer that has begun to copy into it.
	AnnotationOverwrittenBy = "spillway.dev/overwritten-by"

	// AnnotationTransferredBy on a PersistentVolume names the VolumeTransfer that put it under its PVC. A twin PVC has it
	// while it holds the data of such a volume.
	AnnotationTransferredBy = "spillway.dev/transferred-by"

	// AnnotationUnused on a transferred PersistentVolume in a peer proves that no pod has been able to use its disk. The
	// reflector removes it before it creates a twin that mounts the volume.
	AnnotationUnused = "spillway.dev/unused"

	// AnnotationRehearsedPeers on a StorageClass lists, separated by commas, each PEER/CLASS from which
	// `spillway migrate rehearse` has copied a volume home. CLASS is empty for the peer's default class.
	AnnotationRehearsedPeers = "spillway.dev/rehearsed-peers"

	// AnnotationRehearsed on a StorageClass names the driver whose disks are known to survive the replacement of their
	// PersistentVolume. `spillway migrate rehearse` sets it.
	AnnotationRehearsed = "spillway.dev/rehearsed-driver"

	// AnnotationStorageLimit on a virtual node is the provider's limit for the requests of all of this cluster's PVCs. If
	// absent, there is none, or it is unknown.
	AnnotationStorageLimit = "spillway.dev/storage-limit"

	// AnnotationDiscardVolumes with the value "true" allows the removal of a Peering's tenant to delete twin PVCs that
	// have AnnotationTransferredBy. `spillway unpeer --discard-volumes` sets it. The controller removes it from a Peering
	// that shares and is not being deleted.
	AnnotationDiscardVolumes = "spillway.dev/discard-volumes"

	// FinalizerVolumeTransfer keeps a VolumeTransfer until it is released or aborted. On a pod of the source at home,
	// it keeps the pod until its kubelet has reported that the containers stopped.
	FinalizerVolumeTransfer = "spillway.dev/volume-transfer"
)
