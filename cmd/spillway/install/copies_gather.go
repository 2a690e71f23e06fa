package install

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/pager"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// findObsoleteCopies reads the input of obsoleteCopies and calls it. Without a legacy Peering it reads only the Peerings.
func findObsoleteCopies(ctx context.Context, c *cluster.Cluster) ([]obsoleteCopy, error) {
	peers, err := readLegacyPeers(ctx, c)
	if err != nil || len(peers) == 0 {
		return nil, err
	}

	namespaces, err := readNamespaces(ctx, c, peers)
	if err != nil {
		return nil, err
	}
	if err := readObjects(ctx, c, namespaces); err != nil {
		return nil, err
	}
	return obsoleteCopies(peers, namespaces), nil
}

// forEach lists a resource in pages. A resource that the cluster does not serve has no objects.
func forEach[T, L runtime.Object](ctx context.Context, resource string, list func(context.Context, metav1.ListOptions) (L, error),
	options metav1.ListOptions, visit func(T),
) error {
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return list(ctx, o) })
	err := pages.EachListItemWithAlloc(ctx, options, func(o runtime.Object) error {
		visit(o.(T))
		return nil
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("list %s: %w", resource, err)
	}
	return nil
}

func readLegacyPeers(ctx context.Context, c *cluster.Cluster) ([]legacyPeer, error) {
	var legacy []*v1alpha1.Peering
	err := forEach(ctx, "peerings", c.Peerings.List, metav1.ListOptions{}, func(p *v1alpha1.Peering) {
		if p.Spec.Borrow != nil && p.DeletionTimestamp == nil && p.Status.OpenServices == "" {
			legacy = append(legacy, p)
		}
	})
	if err != nil {
		return nil, err
	}

	var peers []legacyPeer
	core := c.Kube.CoreV1()
	for _, p := range legacy {
		peer := legacyPeer{peering: p, pods: map[string][]*corev1.Pod{}, volumes: map[string]bool{}, transferred: map[string]bool{}}
		ofPeer := metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + p.Name}
		if err := forEach(ctx, "nodes", core.Nodes().List, ofPeer, func(n *corev1.Node) { peer.node = n }); err != nil {
			return nil, err
		}
		if peer.node == nil {
			continue // nothing is copied before the virtual node exists
		}
		if err := forEach(ctx, "pods", core.Pods("").List, cluster.OffloadedTo(peer.node.Name), func(pod *corev1.Pod) {
			peer.pods[pod.Namespace] = append(peer.pods[pod.Namespace], pod)
		}); err != nil {
			return nil, err
		}

		if err := forEach(ctx, "persistentvolumes", core.PersistentVolumes().List, ofPeer, func(pv *corev1.PersistentVolume) {
			if pv.Spec.ClaimRef != nil {
				peer.volumes[pv.Spec.ClaimRef.Namespace] = true
			}
			if _, namespace := volumes.TransferredTo(pv); namespace != "" {
				peer.transferred[namespace] = true
			}
		}); err != nil {
			return nil, err
		}
		peers = append(peers, peer)
	}

	return peers, nil
}

// readNamespaces returns the namespaces that may have a tenant namespace, with their OffloadPolicies and Migrations.
func readNamespaces(ctx context.Context, c *cluster.Cluster, peers []legacyPeer) (map[string]*homeNamespace, error) {
	policies := map[string][]*v1alpha1.OffloadPolicy{}
	migrations := map[string][]*v1alpha1.Migration{}
	if err := forEach(ctx, "offloadpolicies", c.Policies("").List, metav1.ListOptions{}, func(p *v1alpha1.OffloadPolicy) {
		policies[p.Namespace] = append(policies[p.Namespace], p)
	}); err != nil {
		return nil, err
	}
	if err := forEach(ctx, "migrations", c.Migrations("").List, metav1.ListOptions{}, func(m *v1alpha1.Migration) {
		migrations[m.Namespace] = append(migrations[m.Namespace], m)
	}); err != nil {
		return nil, err
	}

	namespaces := map[string]*homeNamespace{}
	err := forEach(ctx, "namespaces", c.Kube.CoreV1().Namespaces().List, metav1.ListOptions{}, func(ns *corev1.Namespace) {
		relevant := ns.Labels[v1alpha1.LabelOffload] != "" || len(policies[ns.Name])+len(migrations[ns.Name]) > 0
		for _, peer := range peers {
			relevant = relevant || len(peer.pods[ns.Name]) > 0 || peer.volumes[ns.Name]
		}
		if relevant {
			namespaces[ns.Name] = &homeNamespace{Namespace: ns, policies: policies[ns.Name],
				migrations: migrations[ns.Name], objects: map[objectRef]objectFlags{}}
		}
	})
	return namespaces, err
}

// readObjects adds each namespace's objects to it. It requests only metadata where that is enough, so it reads no
// Secret data.
func readObjects(ctx context.Context, c *cluster.Cluster, namespaces map[string]*homeNamespace) error {
	client, err := metadata.NewForConfig(c.Config)
	if err != nil {
		return fmt.Errorf("create metadata client: %w", err)
	}

	for _, source := range []struct {
		kind     residency.Kind
		resource schema.GroupVersionResource
		fields   string
	}{
		{residency.Secret, corev1.SchemeGroupVersion.WithResource("secrets"), "type!=helm.sh/release.v1"}, // these are never copied
		{residency.ConfigMap, corev1.SchemeGroupVersion.WithResource("configmaps"), ""},
		{residency.Service, corev1.SchemeGroupVersion.WithResource("services"), ""},
		{residency.NetworkPolicy, networkingv1.SchemeGroupVersion.WithResource("networkpolicies"), ""},
	} {
		if err := forEach(ctx, source.resource.Resource, client.Resource(source.resource).List,
			metav1.ListOptions{FieldSelector: source.fields}, func(o *metav1.PartialObjectMetadata) {
				if ns := namespaces[o.Namespace]; ns != nil {
					ns.objects[objectRef{source.kind, o.Name}] = flagsOf(source.kind, o)
				}
			}); err != nil {
			return err
		}
	}

	if err := forEach(ctx, "endpointslices", c.Kube.DiscoveryV1().EndpointSlices("").List, metav1.ListOptions{},
		func(o *discoveryv1.EndpointSlice) {
			if ns := namespaces[o.Namespace]; ns != nil {
				ns.slices = append(ns.slices, o)
			}
		}); err != nil {
		return err
	}

	return forEach(ctx, "ingresses", c.Kube.NetworkingV1().Ingresses("").List, metav1.ListOptions{}, func(o *networkingv1.Ingress) {
		if ns := namespaces[o.Namespace]; ns != nil {
			ns.ingresses = append(ns.ingresses, o)
		}
	})
}

func flagsOf(kind residency.Kind, o metav1.Object) objectFlags {
	if kind != residency.Secret && kind != residency.ConfigMap {
		return objectFlags{}
	}
	// The type of a Secret is not metadata, but every ServiceAccount token has this annotation.
	token := kind == residency.Secret && o.GetAnnotations()[corev1.ServiceAccountNameKey] != ""
	return objectFlags{disabled: residency.Disabled(o), onlyIfWanted: token}
}
