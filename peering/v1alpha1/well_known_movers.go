package v1alpha1

// Annotations of the movers of a VolumeTransfer.
const (
	// AnnotationMoverHash on a mover's Job is a hash of the pod template that it was created with.
	AnnotationMoverHash = "spillway.dev/mover-hash"

	// AnnotationMoverReservation on the pod of a receiver is a hash of the requests and images that it holds.
	AnnotationMoverReservation = "spillway.dev/mover-reservation"

	// AnnotationMoverHost on the pod of a sender or holder identifies the node, or in a peer the twin, that it runs beside.
	AnnotationMoverHost = "spillway.dev/mover-host"
)
