package state

import (
	"context"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// metadataList is the Accept header that requests object metadata only, with no fallback to full objects.
const metadataList = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"

const whatTransfers = "VolumeTransfers"

// Namespace implements Reader. A namespace that does not exist is nil and known.
func (l *Live) Namespace(name string) (*corev1.Namespace, bool) {
	if all, _ := l.answers[request{what: "namespaces"}].byNamespace[metav1.NamespaceAll].([]*corev1.Namespace); all != nil {
		if i := slices.IndexFunc(all, func(ns *corev1.Namespace) bool { return ns.Name == name }); i >= 0 {
			return all[i], true
		}
	}

	found, known := List[corev1.Namespace](l, "namespace "+name, "", func(ctx context.Context, _ metav1.ListOptions) (*corev1.NamespaceList, error) {
		// A namespace's users may get it, but not list namespaces.
		ns, err := l.clients.Kube.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return &corev1.NamespaceList{}, nil
		}
		if err != nil {
			return nil, err
		}
		return &corev1.NamespaceList{Items: []corev1.Namespace{*ns}}, nil
	}, metav1.ListOptions{})
	if len(found) == 0 {
		return nil, known
	}

	return found[0], true
}

// Namespaces returns all namespaces.
func (l *Live) Namespaces() ([]*corev1.Namespace, bool) {
	return List[corev1.Namespace](l, "namespaces", "", l.clients.Kube.CoreV1().Namespaces().List, metav1.ListOptions{})
}

// Peerings implements Reader.
func (l *Live) Peerings() ([]*v1alpha1.Peering, bool) {
	return List[v1alpha1.Peering](l, "Peerings", "", l.clients.Peerings.List, metav1.ListOptions{})
}

// Policies implements Reader.
func (l *Live) Policies(namespace string) ([]*v1alpha1.OffloadPolicy, bool) {
	return List[v1alpha1.OffloadPolicy](l, "OffloadPolicies", namespace, l.clients.Policies(namespace).List, metav1.ListOptions{})
}

// Migrations implements Reader.
func (l *Live) Migrations(namespace string) ([]*v1alpha1.Migration, bool) {
	return List[v1alpha1.Migration](l, "Migrations", namespace, l.clients.Migrations(namespace).List, metav1.ListOptions{})
}

// VolumeTransfers returns the VolumeTransfers of all namespaces.
func (l *Live) VolumeTransfers() ([]*v1alpha1.VolumeTransfer, bool) {
	return List[v1alpha1.VolumeTransfer](l, whatTransfers, "", l.clients.VolumeTransfers.List, metav1.ListOptions{})
}

// HasVolumeTransfers reports whether the cluster serves VolumeTransfers, and the user may list them.
func (l *Live) HasVolumeTransfers() bool {
	_, known := l.VolumeTransfers()
	return known && !l.answers[request{what: whatTransfers}].notServed
}

// Nodes returns the local and the virtual nodes.
func (l *Live) Nodes() ([]*corev1.Node, bool) {
	return List[corev1.Node](l, "the nodes", "", l.clients.Kube.CoreV1().Nodes().List, metav1.ListOptions{})
}

// VirtualNodes returns the virtual nodes of all peers.
func (l *Live) VirtualNodes() ([]*corev1.Node, bool) {
	return List[corev1.Node](l, "the virtual nodes", "", l.clients.Kube.CoreV1().Nodes().List, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer})
}

// Pods returns the pods of a namespace.
func (l *Live) Pods(namespace string) ([]*corev1.Pod, bool) {
	return List[corev1.Pod](l, "the pods", namespace, l.clients.Kube.CoreV1().Pods(namespace).List, metav1.ListOptions{})
}

// PodsOn returns the pods of all namespaces on a node, other than guard pods.
func (l *Live) PodsOn(node string) ([]*corev1.Pod, bool) {
	return List[corev1.Pod](l, "the pods on node "+node, "", l.clients.Kube.CoreV1().Pods(metav1.NamespaceAll).List,
		metav1.ListOptions{FieldSelector: "spec.nodeName=" + node, LabelSelector: "!" + v1alpha1.LabelGuard})
}

// Services returns the Services of a namespace.
func (l *Live) Services(namespace string) ([]*corev1.Service, bool) {
	return List[corev1.Service](l, "the Services", namespace, l.clients.Kube.CoreV1().Services(namespace).List, metav1.ListOptions{})
}

// ServiceAccounts returns the ServiceAccounts of a namespace.
func (l *Live) ServiceAccounts(namespace string) ([]*corev1.ServiceAccount, bool) {
	return List[corev1.ServiceAccount](l, "the ServiceAccounts", namespace, l.clients.Kube.CoreV1().ServiceAccounts(namespace).List, metav1.ListOptions{})
}

// PVCs returns the PersistentVolumeClaims of a namespace.
func (l *Live) PVCs(namespace string) ([]*corev1.PersistentVolumeClaim, bool) {
	return List[corev1.PersistentVolumeClaim](l, "the PVCs", namespace, l.clients.Kube.CoreV1().PersistentVolumeClaims(namespace).List, metav1.ListOptions{})
}

// PVs returns all PersistentVolumes.
func (l *Live) PVs() ([]*corev1.PersistentVolume, bool) {
	return List[corev1.PersistentVolume](l, "PersistentVolumes", "", l.clients.Kube.CoreV1().PersistentVolumes().List, metav1.ListOptions{})
}

// StorageClasses returns all StorageClasses.
func (l *Live) StorageClasses() ([]*storagev1.StorageClass, bool) {
	return List[storagev1.StorageClass](l, "StorageClasses", "", l.clients.Kube.StorageV1().StorageClasses().List, metav1.ListOptions{})
}

// Volumes implements Reader.
func (l *Live) Volumes(namespace string) (volumes.Lister, bool) {
	s, known := l.VolumeSnapshot(namespace)
	return s, known
}

// VolumeSnapshot is Volumes with the concrete type.
func (l *Live) VolumeSnapshot(namespace string) (*volumes.Snapshot, bool) {
	pvcs, pvcsKnown := l.PVCs(namespace)
	classes, classesKnown := l.StorageClasses()
	s := &volumes.Snapshot{PVCs: pvcs, Classes: classes}
	pvsKnown := true
	if len(pvcs) > 0 {
		s.PVs, pvsKnown = l.PVs()
		s.VolumeTransfers, _ = l.VolumeTransfers()
	}
	return s, pvcsKnown && classesKnown && pvsKnown
}

// Transfers implements Reader.
func (l *Live) Transfers(namespace string) (transfers []*v1alpha1.VolumeTransfer, peers []string) {
	all, _ := l.VolumeTransfers()
	pvs, _ := List[corev1.PersistentVolume](l, "the PersistentVolumes of peers", "", l.clients.Kube.CoreV1().PersistentVolumes().List,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer})
	for _, pv := range pvs {
		if peer, owner := volumes.TransferredTo(pv); peer != "" && owner == namespace {
			peers = append(peers, peer)
		}
	}
	return (&volumes.Snapshot{VolumeTransfers: all}).Transfers(namespace), peers
}

// Disabled implements Reader. It reads only metadata.
func (l *Live) Disabled(namespace string) (func(kind residency.Kind, name string) bool, bool) {
	found := map[residency.Kind][]*metav1.PartialObjectMetadata{}
	known := true
	for _, kind := range []residency.Kind{residency.Secret, residency.ConfigMap} {
		items, ok := List[metav1.PartialObjectMetadata](l, "the "+string(kind)+"s", namespace,
			func(ctx context.Context, _ metav1.ListOptions) (*metav1.PartialObjectMetadataList, error) {
				list := &metav1.PartialObjectMetadataList{}
				data, err := l.clients.Kube.Discovery().RESTClient().Get().AbsPath("/api/v1").NamespaceIfScoped(namespace, namespace != "").
					Resource(string(kind)+"s").
					Param("labelSelector", residency.DisabledSelector).SetHeader("Accept", metadataList).Do(ctx).Raw()
				if err != nil {
					return nil, err
				}
				return list, json.Unmarshal(data, list)
			}, metav1.ListOptions{})

		known = known && ok
		if len(items) > 0 {
			found[kind] = items
		}
	}

	if len(found) == 0 {
		return nil, known
	}

	return func(kind residency.Kind, name string) bool {
		return slices.ContainsFunc(found[kind], func(o *metav1.PartialObjectMetadata) bool { return o.Name == name })
	}, known
}
