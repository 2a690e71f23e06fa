package translate

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// hasPlaceholder reports whether the provider has confirmed that it keeps capacity for the twin of a transferred pod.
func hasPlaceholder(local *corev1.Pod) bool {
	return strings.HasPrefix(local.Labels[v1alpha1.LabelReservation], v1alpha1.ReservationTo) &&
		local.Annotations[v1alpha1.AnnotationReservationTime] != ""
}

// addReservationGate keeps a twin from being scheduled while its own placeholder takes up its node.
func addReservationGate(twin, local *corev1.Pod) {
	if hasPlaceholder(local) {
		twin.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: v1alpha1.GateReservation}}
	}
}

// reservationDrift adds the removal of that gate to the patch of a spec, once the transfer no longer waits for the provider.
func reservationDrift(local, twin *corev1.Pod, spec patchMap) patchMap {
	if !slices.Contains(twin.Spec.SchedulingGates, corev1.PodSchedulingGate{Name: v1alpha1.GateReservation}) || hasPlaceholder(local) {
		return spec
	}
	return setKey(spec, "schedulingGates", []patchMap{{"$patch": "delete", "name": v1alpha1.GateReservation}})
}
