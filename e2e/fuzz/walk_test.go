//go:build linux

package fuzz

import (
	"reflect"
	"strings"
)

// visitFunc is called for a struct field with its key in the format of fields.md (Type.jsonName) and its value. It
// returns whether to descend into the field.
type visitFunc func(key string, value reflect.Value) bool

// walkValue visits every non-zero struct field in v, including those of slice and map elements.
func walkValue(v reflect.Value, f visitFunc) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			walkValue(v.Elem(), f)
		}
	case reflect.Slice:
		for i := range v.Len() {
			walkValue(v.Index(i), f)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			walkValue(v.MapIndex(key), f)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Type().Field(i)
			key, ok := fieldKey(v.Type(), field)
			if field.IsExported() && !v.Field(i).IsZero() && (!ok || f(key, v.Field(i))) {
				walkValue(v.Field(i), f)
			}
		}
	}
}

// walkType visits the fields of every struct type reachable from t, once per type and with zero values.
func walkType(t reflect.Type, seen map[reflect.Type]bool, f visitFunc) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		walkType(t.Elem(), seen, f)
	case reflect.Struct:
		if seen[t] {
			return
		}

		seen[t] = true
		for i := range t.NumField() {
			field := t.Field(i)
			key, ok := fieldKey(t, field)
			if field.IsExported() && (!ok || f(key, reflect.Zero(field.Type))) {
				walkType(field.Type, seen, f)
			}
		}
	}
}

// fieldKey returns the name under which fields.md lists a field. ok is false for inlined and ignored fields.
func fieldKey(t reflect.Type, field reflect.StructField) (key string, ok bool) {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return t.Name() + "." + name, name != "" && name != "-"
}
