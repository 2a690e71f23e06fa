package v1alpha1

const (
	LabelBench = "spillway.dev/bench"

	VolumeProvisioner = "spillway.dev/volumes" // of StorageClasses whose claims Spillway serves

	// ConditionExportEffective is on a ServiceExport, with status False, only while a setting of the export or of its Service has
	// no effect. Its reason lists those of the Warnings, separated by commas.
	ConditionExportEffective = "spillway.dev/Effective"

	// AnnotationExportedType is on the EndpointSlices of a headless import that hold this cluster's own endpoints, if its own export is not headless.
	// The value is that export's type. The agents then open only the Service's ports.
	AnnotationExportedType = "spillway.dev/exported-type"

	// LabelHostnamesOf is on the EndpointSlices of a headless import that have the pods' real hostnames. Its value is the
	// source cluster. Unlike labels of the Multi-Cluster Services API and of spillway.dev it is copied to peers, where
	// agents need these slices to reverse HostName.
	LabelHostnamesOf = "exchange.spillway.dev/hostnames-of"

	// ConditionExportComplete is on a ServiceImport, with status False, only while it omits endpoints because an export exceeds MaxSize.
	ConditionExportComplete = "spillway.dev/Complete"

	FinalizerConsumer = "spillway.dev/consumer" // the virtual node and its pods are to be taken away first

	FinalizerProvider = "spillway.dev/provider" // the tenant's namespaces and rights are to be taken away first

	// LabelZone and labelRegion on a virtual node say where the provider is, where it tells one place. They are not those by which home spreads
	// its pods and judges its own nodes: the peer is no zone of home.
	LabelZone = "spillway.dev/zone"

	LabelRegion = "spillway.dev/region"

	// AnnotationPeerVersion is on a virtual node: which Kubernetes the peer has.
	AnnotationPeerVersion = "spillway.dev/peer-version"

	// LabelNoNode is required of nodes where none is to match.
	LabelNoNode = "spillway.dev/no-node"

	// PodConditionOffloaded is the condition that a pod has, always False, while its peer does not run it, with the peer's words.
	PodConditionOffloaded = "spillway.dev/Offloaded"

	// AnnotationTwinState is the twinState of a PersistentVolume.
	AnnotationTwinState = "spillway.dev/twin-state"

	// AnnotationTwinName is the name of the twin PVC. The PersistentVolume also has the origin annotations of that PVC.
	AnnotationTwinName = "spillway.dev/twin-name"

	// AnnotationTwinUID is the UID that the twin PVC had when it was recorded. One that the provider has restored has another.
	AnnotationTwinUID = "spillway.dev/twin-uid"

	// AnnotationRescheduleCount is on twins that are made for a pod whose twin the provider has taken away.
	AnnotationRescheduleCount = "spillway.dev/again"

	// FinalizerVolume keeps a volume that somebody deletes until what is behind it is gone, or is to be retained.
	FinalizerVolume = "spillway.dev/volume"

	// AnnotationRenewAt is on such a Secret: when its tokens are to be replaced, RFC 3339.
	AnnotationRenewAt = "spillway.dev/renew-at"

	// AnnotationOriginName is on a twin whose own name is taken at the peer: the name of the local object.
	AnnotationOriginName = "spillway.dev/origin-name"

	// AnnotationDeclined is on the twin of a pod where the provider's admission has made something else of what home wanted: that wish, which
	// is not sent again. See Declined.
	AnnotationDeclined = "spillway.dev/declined"

	// KeyEvents is an annotation on a pod. With the value EventsAll, home hears everything that the peer says of it, not only Warnings.
	KeyEvents = "spillway.dev/events"

	EventsAll = "All"

	// KeyRemoteClass is a parameter of such a StorageClass and an annotation on a claim: the class of the volume at the
	// peer. Default: that of the peer.
	KeyRemoteClass = "spillway.dev/remote-class"

	// KeyLocalClass is a parameter of such a StorageClass: the class of volumes whose first pod stays at home. Default: the
	// default class of home.
	KeyLocalClass = "spillway.dev/local-class"

	// KeyPrefix begins every label and annotation of Spillway. None is ever copied: a local pod may itself be a twin of
	// another consumer's.
	KeyPrefix = "spillway.dev/"
)
