package footprint

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

// pageSize is the limit of each list request.
const pageSize = 500

// SnapshotCluster snapshots every object of every listable resource, keyed by "resource[.group] [namespace/]name". It
// skips Events and metrics, and requires admin permissions.
func SnapshotCluster(ctx context.Context, config *rest.Config) (Footprint, error) {
	config = rest.CopyConfig(config)
	config.WarningHandler = rest.NoWarnings{} // suppress deprecation warnings

	// one list per resource
	config.QPS = 200
	config.Burst = 200
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}

	discoveryClient, err := discovery.NewDiscoveryClientForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}

	all, err := discoveryClient.ServerPreferredResources()
	if err != nil {
		return nil, fmt.Errorf("discover API resources of %s: %w", config.Host, err)
	}

	out := Footprint{}
	for _, list := range discovery.FilteredBy(discovery.SupportsAllVerbs{Verbs: []string{"list"}}, all) {
		group, err := schema.ParseGroupVersion(list.GroupVersion)
		if err != nil {
			return nil, fmt.Errorf("parse API resources of %s: %w", config.Host, err)
		}

		for _, r := range list.APIResources {
			if isVolatileResource(group.Group, r.Name) {
				continue
			}
			if err := out.addAll(ctx, client.Resource(group.WithResource(r.Name)), qualifiedResource(r.Name, group.Group)); err != nil {
				return nil, err
			}
		}
	}

	return out, nil
}

// isVolatileResource reports whether objects of a resource appear, change or disappear on their own.
func isVolatileResource(group, resource string) bool {
	switch {
	case resource == "events", resource == "componentstatuses":
		return true
	case group == "metrics.k8s.io", group == "custom.metrics.k8s.io", group == "external.metrics.k8s.io":
		return true
	}
	return group == "internal.apiserver.k8s.io" // coordination between API servers
}

func qualifiedResource(resource, group string) string {
	if group == "" {
		return resource
	}
	return resource + "." + group
}

func (f Footprint) addAll(ctx context.Context, client dynamic.ResourceInterface, kind string) error {
	options := metav1.ListOptions{Limit: pageSize}
	for {
		list, err := client.List(ctx, options)
		if err != nil {
			return fmt.Errorf("list %s: %w", kind, err)
		}

		for i := range list.Items {
			f.addObject(kind, &list.Items[i])
		}

		options.Continue = list.GetContinue()
		if options.Continue == "" {
			return nil
		}
	}
}

func (f Footprint) addObject(kind string, o *unstructured.Unstructured) {
	if _, ok := o.GetLabels()["apiserver.kubernetes.io/identity"]; ok {
		return // an API server's identity Lease, recreated when it starts
	}
	name := kind + " " + o.GetName()
	if ns := o.GetNamespace(); ns != corev1.NamespaceAll {
		name = kind + " " + ns + "/" + o.GetName()
	}
	f[name] = flatten(kind, o.Object)
}
