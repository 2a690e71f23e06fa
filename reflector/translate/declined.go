package translate

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// declined are wishes of home that a provider has not taken, as patches say them.
type declined struct {
	Pod    object `json:"pod,omitempty"`
	Resize object `json:"resize,omitempty"`
}

// Declined returns the patch that notes on a twin what its provider's admission has made otherwise than home wants it: to send that again would
// change nothing, or overrule the provider. answer is the twin as the provider's API server gave it back for a write, subresources are those that
// the write was for: for a new twin, the pod itself ("") and SubresourceResize. Nil when there is nothing new to note.
func Declined(local, answer *corev1.Pod, subresources ...string) ([]byte, error) {
	now, was := declinedBy(answer), answer.Annotations[v1alpha1.AnnotationDeclined]
	if slices.Contains(subresources, "") {
		now.Pod = podWishes(local, answer)
	}
	if slices.Contains(subresources, SubresourceResize) {
		now.Resize = resizeDrift(&local.Spec, &answer.Spec)
	}
	var value any // none
	if now.Pod != nil || now.Resize != nil {
		text, err := json.Marshal(now)
		if err != nil {
			return nil, fmt.Errorf("encode what was declined of pod %s/%s: %w", local.Namespace, local.Name, err)
		}
		value = string(text)
	}
	if value == nil && was == "" || value == was {
		return nil, nil
	}
	return json.Marshal(object{"metadata": object{"annotations": object{v1alpha1.AnnotationDeclined: value}}})
}

// podWishes is what of podDrift is home's own to say.
func podWishes(local, twin *corev1.Pod) object {
	var meta, wishes object
	if labels := mapDrift(local.Labels, twin.Labels, labelTravels); labels != nil {
		meta = set(meta, "labels", labels)
	}
	if annotations := mapDrift(local.Annotations, twin.Annotations, annotationFollows); annotations != nil {
		meta = set(meta, "annotations", annotations)
	}
	if meta != nil {
		wishes = set(wishes, "metadata", meta)
	}
	if spec := specDrift(&local.Spec, &twin.Spec); spec != nil {
		wishes = set(wishes, "spec", spec)
	}
	return wishes
}

// declinedBy reads what was noted on a twin. What cannot be read says nothing.
func declinedBy(twin *corev1.Pod) (d declined) {
	if text := twin.Annotations[v1alpha1.AnnotationDeclined]; text != "" && json.Unmarshal([]byte(text), &d) != nil {
		return declined{}
	}
	return d
}

// without takes out of a patch what is in another; nil when nothing is left.
func without(patch, other object) object {
	if patch == nil || len(other) == 0 {
		return patch
	}
	plain, err := fieldsOf(patch)
	if err != nil {
		return patch // whoever encodes it will say so
	}
	return minus(plain, other)
}

func minus(fields, other object) object {
	var left object
	for key, value := range fields {
		if rest := minusValue(value, other[key]); rest != nil || value == nil && !has(other, key) {
			left = set(left, key, rest)
		}
	}
	return left
}

func has(in object, key string) bool {
	_, ok := in[key]
	return ok
}

// minusValue returns what is left of a value, nil if nothing is.
func minusValue(value, other any) any {
	if reflect.DeepEqual(value, other) {
		return nil
	}
	switch v := value.(type) {
	case map[string]any:
		if o, ok := other.(map[string]any); ok {
			if left := minus(v, o); left != nil {
				return map[string]any(left)
			}
			return nil
		}
	case []any:
		if o, ok := other.([]any); ok && haveNames(v) && haveNames(o) {
			return minusNamed(v, o)
		}
	}
	return value
}

// haveNames says whether all of a list are objects with names: such lists are merged by them.
func haveNames(list []any) bool {
	return !slices.ContainsFunc(list, func(item any) bool {
		fields, ok := item.(map[string]any)
		return !ok || fields["name"] == nil
	})
}

func minusNamed(list, other []any) any {
	var left []any
	for _, item := range list {
		fields := item.(map[string]any)
		i := slices.IndexFunc(other, func(o any) bool { return o.(map[string]any)["name"] == fields["name"] })
		if i < 0 {
			left = append(left, item)
		} else if rest := minus(fields, other[i].(map[string]any)); rest != nil {
			rest["name"] = fields["name"]
			left = append(left, map[string]any(rest))
		}
	}
	if left == nil {
		return nil
	}
	return left
}
