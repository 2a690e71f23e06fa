package v1alpha1

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ConditionReadable of an OffloadPolicy, Migration or Peering is present, and False, only while a field of the object
// cannot be parsed. The message names each such field and the values it accepts.
const ConditionReadable = "Readable"

// ReasonFieldsUnreadable is the reason of ConditionReadable and of the corresponding Event.
const ReasonFieldsUnreadable = "FieldsUnreadable"

// annotationUnreadable exists only in memory, on objects that were decoded without some of their fields. The key is
// deliberately invalid, so that the API server rejects an update that would drop those fields.
const annotationUnreadable = "spillway.dev/has unreadable fields, fix them first"

// SetUnreadable records on o the fields that were dropped during decoding, as a map from field path to reason.
func SetUnreadable(o metav1.Object, fields map[string]string) error {
	text, err := json.Marshal(fields)
	if err != nil {
		return err
	}

	annotations := maps.Clone(o.GetAnnotations())
	if annotations == nil {
		annotations = map[string]string{}
	}

	annotations[annotationUnreadable] = string(text)
	o.SetAnnotations(annotations)
	return nil
}

// Unreadable describes the fields of o at or below path, such as spec.podSelector, that were dropped during decoding.
// It returns "" if there are none. An empty path means the whole object.
func Unreadable(o metav1.Object, path string) string {
	text, ok := o.GetAnnotations()[annotationUnreadable]
	if !ok {
		return ""
	}

	fields := map[string]string{}
	if json.Unmarshal([]byte(text), &fields) != nil {
		return "" // unreachable: only SetUnreadable writes the annotation
	}

	var out []string
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		if rest, below := strings.CutPrefix(field, path); below && (path == "" || rest == "" || rest[0] == '.' || rest[0] == '[') {
			out = append(out, field+": "+fields[field])
		}
	}
	return strings.Join(out, "; ")
}
