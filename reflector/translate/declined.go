package translate

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// declinedChanges holds, in patch form, the changes that the provider's admission did not accept.
type declinedChanges struct {
	Pod    patchMap `json:"pod,omitempty"`
	Resize patchMap `json:"resize,omitempty"`
}

// Declined returns a patch that records on the twin which values the provider's admission overrode. Sending those
// values again would either have no effect or overrule the provider. stored is the twin that the provider's API server
// returned for a write to the given subresources; for a create, pass "" (the pod itself) and SubresourceResize. The
// patch is nil if the record is up to date.
func Declined(local, stored *corev1.Pod, subresources ...string) ([]byte, error) {
	changes := parseDeclined(stored)
	recorded := stored.Annotations[v1alpha1.AnnotationDeclined]
	if slices.Contains(subresources, "") {
		changes.Pod = declinablePodDrift(local, stored, slices.Contains(subresources, SubresourceResize))
	}
	if slices.Contains(subresources, SubresourceResize) {
		changes.Resize = resizeDrift(&local.Spec, &stored.Spec)
	}

	var value any // nil removes the annotation
	if changes.Pod != nil || changes.Resize != nil {
		text, err := json.Marshal(changes)
		if err != nil {
			return nil, fmt.Errorf("encode declined changes of pod %s/%s: %w", local.Namespace, local.Name, err)
		}
		value = string(text)
	}

	if (value == nil && recorded == "") || value == recorded {
		return nil, nil
	}
	return json.Marshal(patchMap{"metadata": patchMap{"annotations": patchMap{v1alpha1.AnnotationDeclined: value}}})
}

// declinablePodDrift returns the part of podDrift that the provider may decline. It omits images, removals and
// Spillway's own keys, and for a twin that was just created, the labels that it has yet to get.
func declinablePodDrift(local, twin *corev1.Pod, created bool) patchMap {
	var meta, patch patchMap
	labels, annotations := metadataDrift(local, twin)
	maps.DeleteFunc(labels, func(key string, _ any) bool { return created && isInjectionLabel(key) })
	if len(labels) > 0 {
		meta = setKey(meta, "labels", labels)
	}
	if len(annotations) > 0 {
		meta = setKey(meta, "annotations", annotations)
	}
	if meta != nil {
		patch = setKey(patch, "metadata", meta)
	}

	if spec := specDrift(&local.Spec, &twin.Spec); spec != nil {
		patch = setKey(patch, "spec", spec)
	}
	return patch
}

// parseDeclined decodes AnnotationDeclined. A malformed value counts as empty.
func parseDeclined(twin *corev1.Pod) (d declinedChanges) {
	if text := twin.Annotations[v1alpha1.AnnotationDeclined]; text != "" && json.Unmarshal([]byte(text), &d) != nil {
		return declinedChanges{}
	}
	return d
}

// subtractPatch returns patch without the entries that other also has, or nil if none remain.
func subtractPatch(patch, other patchMap) patchMap {
	if patch == nil || len(other) == 0 {
		return patch
	}
	plain, err := toPatchMap(patch)
	if err != nil {
		return patch // the caller reports the error when it encodes the patch
	}
	return subtractFields(plain, other)
}

func subtractFields(fields, other patchMap) patchMap {
	var remaining patchMap
	for key, value := range fields {
		if rest := subtractValue(value, other[key]); rest != nil || (value == nil && !hasKey(other, key)) {
			remaining = setKey(remaining, key, rest)
		}
	}
	return remaining
}

func hasKey(in patchMap, key string) bool {
	_, ok := in[key]
	return ok
}

// subtractValue returns the part of value that differs from other, or nil.
func subtractValue(value, other any) any {
	if reflect.DeepEqual(value, other) {
		return nil
	}

	switch v := value.(type) {
	case map[string]any:
		if o, ok := other.(map[string]any); ok {
			if remaining := subtractFields(v, o); remaining != nil {
				return map[string]any(remaining)
			}
			return nil
		}
	case []any:
		if o, ok := other.([]any); ok && isNamedList(v) && isNamedList(o) {
			return subtractNamedList(v, o)
		}
	}

	return value
}

// isNamedList reports whether every item is an object with a name. Such lists are merged by name.
func isNamedList(list []any) bool {
	return !slices.ContainsFunc(list, func(item any) bool {
		fields, ok := item.(map[string]any)
		return !ok || fields["name"] == nil
	})
}

func subtractNamedList(list, other []any) any {
	var remaining []any
	for _, item := range list {
		fields := item.(map[string]any)
		i := slices.IndexFunc(other, func(o any) bool { return o.(map[string]any)["name"] == fields["name"] })
		if i < 0 {
			remaining = append(remaining, item)
		} else if rest := subtractFields(fields, other[i].(map[string]any)); rest != nil {
			rest["name"] = fields["name"]
			remaining = append(remaining, map[string]any(rest))
		}
	}

	if remaining == nil {
		return nil
	}
	return remaining
}
