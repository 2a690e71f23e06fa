package v1alpha1

// Keys with which a provider retains the disk of a twin PVC that something other than its consumer deletes.
const (
	// AnnotationRetainDisk on a twin PVC asks the provider to retain the disk, and to restore the twin, if the twin is
	// deleted. The consumer sets it together with AnnotationTransferredBy, and removes it before it deletes the twin.
	AnnotationRetainDisk = "spillway.dev/retain-disk"

	// FinalizerRetainDisk keeps such a twin until the provider's controller has retained its disk.
	FinalizerRetainDisk = "spillway.dev/retain-disk"

	// LabelRetainedFor on a provider's PersistentVolume is the cluster ID of the tenant whose twin PVC is to be restored.
	LabelRetainedFor = "spillway.dev/retained-for"

	// AnnotationPolicyAfterRestore on that PersistentVolume is the reclaim policy that it gets once the twin is restored.
	AnnotationPolicyAfterRestore = "spillway.dev/policy-after-restore"

	// TwinRecordPrefix begins the other annotations of that PersistentVolume, from which the twin is restored.
	TwinRecordPrefix = "twin.spillway.dev/"

	// AnnotationRestoredFrom on a restored twin PVC is the UID of the first twin that had its disk.
	AnnotationRestoredFrom = "spillway.dev/restored-from"

	// AnnotationTwinDeleted on a transferred PersistentVolume at home says that its twin PVC is terminating or gone. Its
	// value is DiskRetained or DiskAtRisk.
	AnnotationTwinDeleted = "spillway.dev/twin-deleted"
)

// Values of AnnotationTwinDeleted.
const (
	DiskRetained = "DiskRetained" // the terminating twin had FinalizerRetainDisk
	DiskAtRisk   = "DiskAtRisk"   // it did not, or home has not seen it terminate
)
