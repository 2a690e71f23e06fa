package translate

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// StripTwin reduces a twin to what Drift and PodStatus read, its node and its grace period. It assigns the pod's fields
// and does not modify what they point to, so it may be called again on a pod that shares memory with others.
func StripTwin(twin *corev1.Pod) {
	twin.ManagedFields = stripManagedFields(twin.ManagedFields)
	full := twin.Spec
	twin.Spec = corev1.PodSpec{
		NodeName: full.NodeName, InitContainers: stripContainers(full.InitContainers), Containers: stripContainers(full.Containers),
		Resources: full.Resources, Tolerations: full.Tolerations, HostAliases: full.HostAliases, ReadinessGates: full.ReadinessGates,
		ActiveDeadlineSeconds: full.ActiveDeadlineSeconds, TerminationGracePeriodSeconds: full.TerminationGracePeriodSeconds,
		Volumes: mapSlice(full.Volumes, func(v *corev1.Volume) corev1.Volume { return corev1.Volume{Name: v.Name} }),
		EphemeralContainers: mapSlice(full.EphemeralContainers, func(c *corev1.EphemeralContainer) corev1.EphemeralContainer {
			return corev1.EphemeralContainer{EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: c.Name}}
		}),
	}
}

func stripContainers(list []corev1.Container) []corev1.Container {
	return mapSlice(list, func(c *corev1.Container) corev1.Container {
		return corev1.Container{Name: c.Name, Image: c.Image, Resources: c.Resources}
	})
}

func mapSlice[T any](list []T, convert func(*T) T) []T {
	if len(list) == 0 {
		return nil
	}
	out := make([]T, len(list))
	for i := range list {
		out[i] = convert(&list[i])
	}
	return out
}

// stripManagedFields returns the part of Spillway's entries that parseManagedKeys reads.
func stripManagedFields(entries []metav1.ManagedFieldsEntry) (kept []metav1.ManagedFieldsEntry) {
	for i := range entries {
		if !isSpillwayEntry(&entries[i]) {
			continue
		}
		if metadata := metadataFields(entries[i].FieldsV1); metadata != nil {
			kept = append(kept, metav1.ManagedFieldsEntry{
				Manager: v1alpha1.FieldManager, FieldsV1: metav1.NewFieldsV1(`{"f:metadata":` + string(metadata) + `}`),
			})
		}
	}

	return kept
}

// metadataFields returns the value of "f:metadata", or nil. It does not decode the much longer "f:spec" that follows.
func metadataFields(fields *metav1.FieldsV1) json.RawMessage {
	decoder := json.NewDecoder(fields.GetRawReader())
	if start, err := decoder.Token(); err != nil || start != json.Delim('{') {
		return nil
	}

	for decoder.More() {
		var value json.RawMessage
		key, err := decoder.Token()
		if err != nil || decoder.Decode(&value) != nil {
			return nil
		}
		if key == "f:metadata" {
			return value
		}
	}

	return nil
}

// StripSecret reduces a Secret in a tenant namespace to what this package reads. Tokens are replaced at RenewAt and never
// compared, so a TokenSecret keeps no data. It modifies the Secret in place.
func StripSecret(s *corev1.Secret) {
	if _, renewed := s.Annotations[v1alpha1.AnnotationRenewAt]; renewed && IsTokenSecret(s.Name) {
		s.Data = nil
		s.ManagedFields = nil
	}
	TrimMeta(&s.ObjectMeta)
}
