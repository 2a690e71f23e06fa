package peerings

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/residency"
)

// metadataList is the Accept header that requests object metadata only, with no fallback to full objects.
const metadataList = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"

// Mistake is a label or annotation of a Namespace, Secret or ConfigMap that does not restrict as its author meant.
type Mistake struct {
	Kind      residency.Kind `json:"kind"`
	Namespace string         `json:"namespace"`
	Name      string         `json:"name"`
	Message   string         `json:"message"`
	Action    string         `json:"action"`
}

// Restrictions are the restrictions that users have written.
type Restrictions struct {
	Namespaces []metav1.PartialObjectMetadata
	Mistakes   []Mistake
	Unchecked  []residency.Kind // the user may not list these
}

// ListMetadata lists the metadata of Namespaces, Secrets or ConfigMaps, for one namespace or, with "", for all.
func ListMetadata(ctx context.Context, c *cluster.Cluster, kind residency.Kind, namespace string) (items []metav1.PartialObjectMetadata, _ error) {
	for token := ""; ; {
		request := c.Kube.CoreV1().RESTClient().Get().Resource(string(kind)+"s").SetHeader("Accept", metadataList).
			Param("limit", "2000").Param("continue", token)
		if namespace != "" && kind == residency.Namespace {
			request.Param("fieldSelector", "metadata.name="+namespace)
		} else if namespace != "" {
			request.Namespace(namespace)
		}

		data, err := request.Do(ctx).Raw()
		if err != nil {
			return nil, err
		}

		var list metav1.PartialObjectMetadataList
		if err := json.Unmarshal(data, &list); err != nil {
			return nil, err
		}

		for _, item := range list.Items {
			item.ManagedFields = nil
			delete(item.Annotations, corev1.LastAppliedConfigAnnotation)
			items = append(items, item)
		}

		token = list.Continue
		if token == "" {
			return items, nil
		}
	}
}

// ReadRestrictions checks the restrictions of one namespace or, with "", of all. It reads only metadata.
func ReadRestrictions(ctx context.Context, c *cluster.Cluster, namespace string) (r Restrictions, _ error) {
	for _, kind := range []residency.Kind{residency.Namespace, residency.Secret, residency.ConfigMap} {
		items, err := ListMetadata(ctx, c, kind, namespace)
		if apierrors.IsForbidden(err) && kind == residency.Namespace && namespace != "" { // a RoleBinding can allow only get
			var ns *corev1.Namespace
			if ns, err = c.Kube.CoreV1().Namespaces().Get(ctx, namespace, metav1.GetOptions{}); err == nil {
				items = []metav1.PartialObjectMetadata{{ObjectMeta: ns.ObjectMeta}}
			}
		}
		if apierrors.IsForbidden(err) {
			r.Unchecked = append(r.Unchecked, kind)
		} else if err != nil {
			return r, cluster.WrapError(c, "list "+string(kind)+"s", err)
		}

		if kind == residency.Namespace {
			r.Namespaces = items
		}

		for i := range items {
			for _, m := range residency.Lint(kind, &items[i]) {
				r.Mistakes = append(r.Mistakes, newMistake(c.Ref(), kind, &items[i], m))
			}
		}
	}

	return r, nil
}

func newMistake(ref cluster.KubeconfigRef, kind residency.Kind, o metav1.Object, m residency.Mistake) Mistake {
	namespace := o.GetName()
	subject := o.GetName()
	command := []string{m.Verb, string(kind), o.GetName(), m.Change}
	if kind != residency.Namespace {
		namespace = o.GetNamespace()
		subject = o.GetNamespace() + "/" + o.GetName()
		command = append([]string{"-n", namespace}, command...)
	}

	action := "`" + ref.Kubectl(command...) + "` makes it a valid restriction."
	if strings.HasSuffix(m.Change, "-") {
		action = "Set the intended key. Then `" + ref.Kubectl(command...) + "` removes this one."
	}
	return Mistake{kind, namespace, o.GetName(), fmt.Sprintf("%s %s: %s", kind, subject, m.Message), action}
}

// CheckResourceName returns "" if a node can have a resource of that name, and otherwise what to use instead.
func CheckResourceName(name corev1.ResourceName) string {
	text := string(name)
	switch lower := strings.ToLower(text); {
	case name == corev1.ResourceCPU, name == corev1.ResourceMemory, name == corev1.ResourcePods, name == corev1.ResourceStorage,
		name == corev1.ResourceEphemeralStorage, strings.HasPrefix(text, corev1.ResourceHugePagesPrefix), strings.Contains(text, "/"):
		return ""
	case strings.Contains(lower, "mem"), lower == "ram":
		return "memory"
	case strings.Contains(lower, "cpu"), strings.HasPrefix(lower, "core"):
		return "cpu"
	case strings.Contains(lower, "gpu"):
		return "a name such as nvidia.com/gpu"
	}

	return "cpu, memory, pods, storage, ephemeral-storage, hugepages-SIZE, or an extended resource such as nvidia.com/gpu"
}
