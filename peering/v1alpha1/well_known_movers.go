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

// These pass the capacity of a receiver to the workload's next pod in a peer.
const (
	// LabelReservation on a pod and its twin is ReservationFrom or ReservationTo, followed by the UID of a VolumeTransfer.
	// On a provider's placeholder, it is only that UID.
	LabelReservation = "spillway.dev/reservation"
	// ReservationFrom marks a receiver that is about to end.
	ReservationFrom = "from-"
	// ReservationTo marks the pod that gets the receiver's capacity.
	ReservationTo = "to-"

	// AnnotationReservationTime on a receiver is when it got LabelReservation, in RFC 3339 format. On the next pod, it is
	// when the provider confirmed its placeholder, and gives the twin GateReservation.
	AnnotationReservationTime = "spillway.dev/reservation-time"

	// AnnotationReservedNode names the node whose capacity a placeholder holds. The provider sets it on the placeholder, and
	// on the receiver's twin once the placeholder is in effect.
	AnnotationReservedNode = "spillway.dev/reserved-node"

	// AnnotationReservedFor on a placeholder names the tenant namespace of its receiver.
	AnnotationReservedFor = "spillway.dev/reserved-for"

	// GateReservation is the scheduling gate of a placeholder, and of a twin until it has replaced its placeholder.
	GateReservation = "spillway.dev/reservation"
)
