package clusterprofile

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestServedVersion(t *testing.T) {
	crd := func(established string, served map[string]bool) *unstructured.Unstructured {
		var versions []any
		for name, isServed := range served {
			versions = append(versions, map[string]any{"name": name, "served": isServed})
		}
		return &unstructured.Unstructured{Object: map[string]any{
			"spec":   map[string]any{"versions": versions},
			"status": map[string]any{"conditions": []any{map[string]any{"type": "Established", "status": established}}},
		}}
	}

	deleted := crd("True", map[string]bool{"v1alpha1": true})
	deleted.SetDeletionTimestamp(new(metav1.Now()))
	for name, row := range map[string]struct {
		crd  *unstructured.Unstructured
		want string
	}{
		"no CRD":                  {nil, ""},
		"not established":         {crd("False", map[string]bool{"v1alpha1": true}), ""},
		"being deleted":           {deleted, ""},
		"only v1alpha1":           {crd("True", map[string]bool{"v1alpha1": true}), "v1alpha1"},
		"both versions":           {crd("True", map[string]bool{"v1alpha1": true, "v1alpha2": true}), "v1alpha2"},
		"v1alpha2 is not served":  {crd("True", map[string]bool{"v1alpha1": true, "v1alpha2": false}), "v1alpha1"},
		"only an unknown version": {crd("True", map[string]bool{"v2": true}), ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := servedVersion(row.crd); got != row.want {
				t.Errorf("%s: got %q, want %q", name, got, row.want)
			}
		})
	}
}
