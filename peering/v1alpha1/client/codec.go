package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// lenientCodec drops the fields of an object that cannot be parsed, and records them for v1alpha1.Unreadable. With the
// default codec, one such object would fail the whole list and end the watch.
type lenientCodec struct {
	runtime.NegotiatedSerializer
	scheme *runtime.Scheme
}

// DecoderToVersion returns the decoder for responses and for the objects of watch events.
func (c lenientCodec) DecoderToVersion(d runtime.Decoder, version runtime.GroupVersioner) runtime.Decoder {
	return lenientDecoder{c.NegotiatedSerializer.DecoderToVersion(d, version), c.scheme}
}

type lenientDecoder struct {
	runtime.Decoder
	scheme *runtime.Scheme
}

// Decode inspects individual fields only if normal decoding fails, which is rare.
func (d lenientDecoder) Decode(data []byte, defaults *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	object, kind, err := d.Decoder.Decode(data, defaults, into)
	if err == nil || kind == nil || kind.GroupVersion() != v1alpha1.GroupVersion {
		return object, kind, err
	}

	prototype, schemeErr := d.scheme.New(*kind)
	if schemeErr != nil {
		return object, kind, err
	}

	pruned, pruneErr := pruneUnreadable(data, reflect.TypeOf(prototype).Elem())
	if pruneErr != nil {
		return object, kind, err
	}
	if into != nil {
		reflect.ValueOf(into).Elem().SetZero() // discard the partial result of the first attempt
	}
	return d.Decoder.Decode(pruned, defaults, into)
}

// pruneUnreadable removes the fields that cannot be parsed from the JSON of an object or list of type t, and records
// them on each object.
func pruneUnreadable(data []byte, t reflect.Type) ([]byte, error) {
	var root map[string]any
	jsonDecoder := json.NewDecoder(bytes.NewReader(data))
	jsonDecoder.UseNumber()
	if err := jsonDecoder.Decode(&root); err != nil {
		return nil, err
	}

	objects := []any{root}
	itemType := t
	if items, isList := t.FieldByName("Items"); isList {
		objects, _ = root["items"].([]any)
		itemType = items.Type.Elem()
	}

	for _, object := range objects {
		if err := pruneObject(object, itemType); err != nil {
			return nil, err
		}
	}
	return json.Marshal(root)
}

// pruneObject removes the fields that cannot be parsed from one object, and records them in its annotations.
func pruneObject(object any, t reflect.Type) error {
	fields, ok := object.(map[string]any)
	if !ok {
		return fmt.Errorf("%T is not an object", object)
	}

	dropped := droppedFields{}
	dropped.pruneStruct(fields, t, "")
	if len(dropped) == 0 {
		return nil
	}

	metadata, ok := fields["metadata"].(map[string]any)
	if !ok {
		return fmt.Errorf("object has no metadata")
	}

	var marker metav1.ObjectMeta
	if err := v1alpha1.SetUnreadable(&marker, dropped); err != nil {
		return err
	}

	annotations, ok := metadata["annotations"].(map[string]any)
	if !ok {
		annotations = map[string]any{}
		metadata["annotations"] = annotations
	}

	for key, value := range marker.Annotations {
		annotations[key] = value
	}
	return nil
}
