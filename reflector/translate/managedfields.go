package translate

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TrimTwin drops the managedFields of other managers, which this package never reads. It modifies the pod in place and
// is meant for an informer's transform function.
func TrimTwin(twin *corev1.Pod) { TrimMeta(&twin.ObjectMeta) }

// TrimMeta is like TrimTwin for the metadata of any twin.
func TrimMeta(meta *metav1.ObjectMeta) {
	kept := slices.DeleteFunc(meta.ManagedFields, func(e metav1.ManagedFieldsEntry) bool { return !isSpillwayEntry(&e) })
	if len(kept) == 0 {
		kept = nil
	}
	meta.ManagedFields = kept
}

func isSpillwayEntry(e *metav1.ManagedFieldsEntry) bool {
	return e.Manager == v1alpha1.FieldManager && e.Subresource == "" && e.FieldsV1 != nil
}

// managedMetadata is the part of a managedFields entry that lists labels and annotations. Keys have the prefix "f:".
type managedMetadata struct {
	Metadata struct {
		Labels      map[string]json.RawMessage `json:"f:labels"`
		Annotations map[string]json.RawMessage `json:"f:annotations"`
	} `json:"f:metadata"`
}

// managedKeys holds all of Spillway's entries; there is one per operation and API version.
type managedKeys []managedMetadata

// parseManagedKeys returns the keys that Spillway wrote on an object. It skips malformed entries, so that they cause no
// removals.
func parseManagedKeys(entries []metav1.ManagedFieldsEntry) managedKeys {
	var list managedKeys
	for i := range entries {
		var o managedMetadata
		if isSpillwayEntry(&entries[i]) && json.Unmarshal(entries[i].FieldsV1.GetRawBytes(), &o) == nil {
			list = append(list, o)
		}
	}
	return list
}

func (list managedKeys) hasLabel(key string) bool {
	return slices.ContainsFunc(list, func(o managedMetadata) bool { return o.Metadata.Labels["f:"+key] != nil })
}

func (list managedKeys) hasAnnotation(key string) bool {
	return slices.ContainsFunc(list, func(o managedMetadata) bool { return o.Metadata.Annotations["f:"+key] != nil })
}
