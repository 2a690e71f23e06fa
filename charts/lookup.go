package charts

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
)

// newCluster answers the chart's lookups like a cluster whose only object is the namespace kube-system. The chart looks
// that up to tell a new installation from a rendering without cluster access.
type newCluster struct {
	dynamic.NamespaceableResourceInterface // nil: lookups only call Get and List
	kind                                   string
}

func (newCluster) GetClientFor(_, kind string) (client dynamic.NamespaceableResourceInterface, namespaced bool, err error) {
	return newCluster{kind: kind}, false, nil
}

func (c newCluster) Get(_ context.Context, name string, _ metav1.GetOptions, _ ...string) (*unstructured.Unstructured, error) {
	if c.kind != "Namespace" || name != metav1.NamespaceSystem {
		return nil, apierrors.NewNotFound(schema.GroupResource{Resource: c.kind}, name)
	}
	return &unstructured.Unstructured{Object: map[string]any{"metadata": map[string]any{"name": name}}}, nil
}

func (newCluster) List(context.Context, metav1.ListOptions) (*unstructured.UnstructuredList, error) {
	return &unstructured.UnstructuredList{}, nil
}
