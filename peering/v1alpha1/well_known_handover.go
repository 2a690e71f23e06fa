package v1alpha1

// Labels and annotations that spillway handover sets.
const (
	// LabelHandover is on the copies in the provider, until the handover is finished. A rollback deletes them.
	LabelHandover = "spillway.dev/handover"

	// LabelHandoverLink is on the ServiceExports, Services and namespaces that connect both clusters, and on the ConfigMap
	// of a handover. Its value is the name of the Peering.
	LabelHandoverLink = "spillway.dev/handover-link"

	// LabelHandoverFence is on the ValidatingAdmissionPolicy and the bindings that keep a handed-over application from
	// starting without its data. Its value is the namespace.
	LabelHandoverFence = "spillway.dev/handover-fence"

	// AnnotationHandoverSource on a copy has the UID of its original, and a digest of the content that the original had
	// when it was copied.
	AnnotationHandoverSource = "spillway.dev/handover-source"

	// AnnotationHandover on a namespace of the consumer names the Peering to which it is being handed over. Migrations
	// refuse such a namespace.
	AnnotationHandover = "spillway.dev/handover-to"

	// AnnotationHandoverHold on a workload has the replicas that the handover has set. On a PVC, it only triggers a resync.
	AnnotationHandoverHold = "spillway.dev/handover-hold"

	// AnnotationHandoverJoin on a Service has the name of the Peering, and the previous value of AnnotationJoin.
	AnnotationHandoverJoin = "spillway.dev/handover-join"

	// AnnotationHandoverNamespaces on a Peering lists the namespaces that handovers have added to spec.services.
	AnnotationHandoverNamespaces = "spillway.dev/handover-namespaces"
)
