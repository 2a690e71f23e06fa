package peerings

import (
	"context"
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// metadataList is the Accept header that requests object metadata only, with no fallback to full objects.
const metadataList = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"

// Restrict applies the data residency rules of namespace to set, as the controller does. It ignores Secrets and
// ConfigMaps that the user may not list.
func Restrict(ctx context.Context, c *cluster.Cluster, set policy.Set, namespace *corev1.Namespace,
	all []v1alpha1.Peering) (policy.Set, error) {
	type object struct {
		kind residency.Kind
		name string
	}
	found := map[object]bool{}
	for _, kind := range []residency.Kind{residency.Secret, residency.ConfigMap} {
		items, err := listDisabled(ctx, c, namespace.Name, kind)
		if err != nil && !apierrors.IsForbidden(err) {
			return set, cluster.WrapError(c, fmt.Sprintf("list the %ss of namespace %s", kind, namespace.Name), err)
		}
		for i := range items {
			found[object{kind, items[i].Name}] = true
		}
	}
	var disabled func(residency.Kind, string) bool
	if len(found) > 0 {
		disabled = func(kind residency.Kind, name string) bool { return found[object{kind, name}] }
	}
	return set.Restrict(namespace, cluster.Pointers(all), disabled), nil
}

// listDisabled lists the metadata of the objects of a kind that are labelled to stay at home.
func listDisabled(ctx context.Context, c *cluster.Cluster, namespace string, kind residency.Kind) ([]metav1.PartialObjectMetadata, error) {
	data, err := c.Kube.Discovery().RESTClient().Get().AbsPath("/api/v1/namespaces", namespace, string(kind)+"s").
		Param("labelSelector", residency.DisabledSelector).SetHeader("Accept", metadataList).Do(ctx).Raw()
	if err != nil {
		return nil, err
	}
	var list metav1.PartialObjectMetadataList
	if err := json.Unmarshal(data, &list); err != nil {
		return nil, err
	}
	return list.Items, nil
}

// UncheckedRule returns the warning for a user who may not list Peerings that the namespace's data residency rule was
// not checked. It returns "" if namespace is nil or has no rule.
func UncheckedRule(namespace *corev1.Namespace) string {
	if namespace == nil {
		return ""
	}
	selector, found := namespace.Annotations[residency.Annotation]
	if !found {
		return ""
	}
	return fmt.Sprintf("Namespace %s may use only peers that match its annotation %s=%q; you may not list Peerings, so this was not checked",
		namespace.Name, residency.Annotation, selector)
}
