package statuspatch

import (
	"context"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

type echo struct{}

func (echo) Patch(_ context.Context, name string, _ types.PatchType, data []byte, _ metav1.PatchOptions, sub ...string) (string, error) {
	return name + "/" + sub[0] + " " + string(data), nil
}

type status struct {
	Count   int               `json:"count"`
	Message string            `json:"message,omitempty"`
	Nested  map[string]string `json:"nested,omitempty"`
}

func TestPatches(t *testing.T) {
	before := status{Message: "old", Nested: map[string]string{"a": "1", "b": "2"}}
	after := status{Nested: map[string]string{"a": "1"}}
	if got, err := Diff(before, after); err != nil || string(got) != `{"status":{"message":null,"nested":{"b":null}}}` {
		t.Errorf("Diff: %s, %v", got, err)
	}
	got, err := Replace(t.Context(), echo{}, &metav1.ObjectMeta{Name: "web", UID: "u", ResourceVersion: "7"}, before, after)
	if want := `web/status {"metadata":{"resourceVersion":"7","uid":"u"},"status":{"count":0,"message":null,"nested":{"a":"1","b":null}}}`; err != nil || got != want {
		t.Errorf("Replace: %s, %v", got, err)
	}
}
