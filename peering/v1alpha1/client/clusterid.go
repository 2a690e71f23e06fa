package client

import (
	"context"
	"encoding/json"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
)

const (
	propertyGroup = "about.k8s.io"
	// clusterIDProperty is the ClusterProperty that identifies a cluster within its cluster set (KEP-2149).
	clusterIDProperty = "cluster.clusterset.k8s.io"
)

// ClusterID returns the cluster's ID: its ClusterProperty if that is set, otherwise the UID of the kube-system
// namespace. It fails if reading the property is forbidden, because a fallback could differ from the ID that other
// clients see. Errors wrap those of the API server.
func ClusterID(ctx context.Context, client kubernetes.Interface) (string, error) {
	id, err := propertyID(ctx, client)
	if err != nil {
		return "", fmt.Errorf("read the ClusterProperty %s: %w", clusterIDProperty, err)
	}
	if id != "" {
		return id, nil
	}
	return kubeSystemUID(ctx, client)
}

// OwnID returns the ID that a cluster's controller uses. Unlike ClusterID, it falls back to the UID of kube-system if
// reading the ClusterProperty is forbidden: a controller installed without that permission is known to its peers by the
// UID.
func OwnID(ctx context.Context, client kubernetes.Interface) (string, error) {
	id, err := ClusterID(ctx, client)
	if apierrors.IsForbidden(err) {
		return kubeSystemUID(ctx, client)
	}
	return id, err
}

func kubeSystemUID(ctx context.Context, client kubernetes.Interface) (string, error) {
	system, err := client.CoreV1().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if err != nil {
		return "", fmt.Errorf("read the namespace %s: %w", metav1.NamespaceSystem, err)
	}
	return string(system.UID), nil
}

// propertyID returns the value of the ClusterProperty, or "" if the API is not served or the property is not set.
func propertyID(ctx context.Context, client kubernetes.Interface) (string, error) {
	read := func(path string, into any) error {
		data, err := client.Discovery().RESTClient().Get().AbsPath(path).SetHeader("Accept", runtime.ContentTypeJSON).Do(ctx).Raw()
		if apierrors.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		return json.Unmarshal(data, into)
	}

	var group metav1.APIGroup
	if err := read("/apis/"+propertyGroup, &group); err != nil || group.PreferredVersion.GroupVersion == "" {
		return "", err
	}

	var property struct{ Spec struct{ Value string } }
	err := read("/apis/"+group.PreferredVersion.GroupVersion+"/clusterproperties/"+clusterIDProperty, &property)
	return property.Spec.Value, err
}
