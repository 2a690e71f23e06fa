package client

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxValueBytes limits how much of an invalid value is quoted in a message.
const maxValueBytes = 64

// droppedFields maps the path of each dropped field to the reason.
type droppedFields map[string]string

// pruneStruct removes the invalid fields from the JSON of a struct. Unknown fields are kept.
func (d droppedFields) pruneStruct(value map[string]any, t reflect.Type, path string) {
	for i := range t.NumField() {
		field := t.Field(i)
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch fieldValue, found := value[name]; {
		case name == "" && field.Anonymous:
			d.pruneStruct(value, field.Type, path)
		case found:
			d.pruneEntry(value, name, fieldValue, field.Type, strings.TrimPrefix(path+"."+name, "."))
		}
	}
}

// pruneEntry replaces in[key] with the valid part of value, or deletes the key if there is none.
func (d droppedFields) pruneEntry(in map[string]any, key string, value any, t reflect.Type, path string) {
	if pruned, ok := d.prune(value, t, path); ok {
		in[key] = pruned
	} else {
		delete(in, key)
	}
}

// prune returns the part of value that is valid for type t, or false if there is none.
func (d droppedFields) prune(value any, t reflect.Type, path string) (any, bool) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	if reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return d.pruneScalar(value, t, path)
	}

	switch value := value.(type) {
	case map[string]any:
		switch t.Kind() {
		case reflect.Struct:
			d.pruneStruct(value, t, path)
			return value, true
		case reflect.Map:
			for key, element := range value {
				d.pruneEntry(value, key, element, t.Elem(), path+"."+key)
			}
			return value, true
		}
	case []any:
		if t.Kind() == reflect.Slice {
			pruned := []any{}
			for i, element := range value {
				if element, ok := d.prune(element, t.Elem(), fmt.Sprintf("%s[%d]", path, i)); ok {
					pruned = append(pruned, element)
				}
			}
			return pruned, true
		}
	}

	return d.pruneScalar(value, t, path)
}

// pruneScalar checks a value that is parsed as a whole. An invalid quantity becomes zero, because dropping it would
// remove a limit.
func (d droppedFields) pruneScalar(value any, t reflect.Type, path string) (any, bool) {
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, reflect.New(t).Interface())
	}
	if err == nil {
		return value, true
	}
	if len(text) > maxValueBytes {
		text = append(text[:maxValueBytes:maxValueBytes], "…"...)
	}

	d[path] = strings.ToValidUTF8(string(text), "") + " " + invalidValueMessage(t)
	if t == reflect.TypeFor[resource.Quantity]() {
		return "0", true
	}
	return nil, false
}

// invalidValueMessage returns the text that follows an invalid value of type t in a message.
func invalidValueMessage(t reflect.Type) string {
	switch t {
	case reflect.TypeFor[metav1.Duration]():
		return "is not a duration such as 30s, 10m or 1h30m"
	case reflect.TypeFor[resource.Quantity]():
		return "is not a quantity such as 500m, 4 or 8Gi"
	}

	switch t.Kind() {
	case reflect.String:
		return "is not a string: put it in quotes"
	case reflect.Bool:
		return "is neither true nor false"
	case reflect.Int32, reflect.Int64:
		return "is not an integer"
	}

	return "is not valid for this field: see kubectl explain"
}
