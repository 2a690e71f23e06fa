package cached

import (
	"context"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// storage implements volumes.Lister with informer caches.
type storage struct {
	pvcs    *informer.Cache[*corev1.PersistentVolumeClaim]
	pvs     *metadataCache
	classes *informer.Cache[*storagev1.StorageClass]
	handler atomic.Pointer[func()]

	transfers *transferCache
	rebuild   func(namespace string)
	wasSynced atomic.Bool
}

// newStorage calls rebuild for each namespace whose transfers or transferred volumes may have changed.
func newStorage(c Clients, rebuild func(namespace string)) *storage {
	s := &storage{rebuild: rebuild}
	kube := c.Kube
	objects := c.Metadata
	s.transfers = newTransferCache(c.Transfers, func(namespace string) {
		rebuild(namespace)
		s.notify()
	})
	s.pvcs = informer.New(informer.Options[*corev1.PersistentVolumeClaim]{
		Name: "PVCs of pods to steer", ListWatch: informer.ListWatch(kube, kube.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll), nil),
		Trim: trimPVC, PageSize: informer.UserPageSize, Changed: s.onPVCChange,
	})
	s.pvs = informer.New(informer.Options[*metav1.PartialObjectMetadata]{
		Name:      "locations of volumes",
		ListWatch: informer.ListWatch(objects, objects.Resource(corev1.SchemeGroupVersion.WithResource("persistentvolumes")), nil),
		Trim:      trimPV, Changed: s.onPVChange, Indexers: cache.Indexers{cache.NamespaceIndex: transferredIndexFunc},
	})

	s.classes = informer.New(informer.Options[*storagev1.StorageClass]{
		Name: "storage classes", ListWatch: informer.ListWatch(kube, kube.StorageV1().StorageClasses(), nil),
		Changed: func(_, _ *storagev1.StorageClass) { s.notify() },
	})
	return s
}

// trimPVC keeps what volumes.Check and the placer read.
func trimPVC(pvc *corev1.PersistentVolumeClaim) {
	meta := metav1.ObjectMeta{
		Namespace: pvc.Namespace, Name: pvc.Name, UID: pvc.UID, ResourceVersion: pvc.ResourceVersion,
		DeletionTimestamp: pvc.DeletionTimestamp, Labels: onlyKeys(pvc.Labels, v1alpha1.LabelVolumeTransfer),
		Annotations: onlyKeys(pvc.Annotations, corev1.BetaStorageClassAnnotation, volumes.AnnotationSelectedNode,
			v1alpha1.AnnotationTransferHold, v1alpha1.AnnotationOriginalClass),
	}

	if owner := metav1.GetControllerOfNoCopy(pvc); owner != nil {
		meta.OwnerReferences = []metav1.OwnerReference{{UID: owner.UID, Controller: owner.Controller}}
	}

	*pvc = corev1.PersistentVolumeClaim{ObjectMeta: meta, Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: pvc.Spec.StorageClassName, VolumeName: pvc.Spec.VolumeName, DataSource: pvc.Spec.DataSource,
		DataSourceRef: pvc.Spec.DataSourceRef,
	}, Status: corev1.PersistentVolumeClaimStatus{Phase: pvc.Status.Phase}}
}

// trimPV keeps where a volume is, and which transfer put it there.
func trimPV(pv *metav1.PartialObjectMetadata) {
	meta := metav1.ObjectMeta{Name: pv.Name, ResourceVersion: pv.ResourceVersion, CreationTimestamp: pv.CreationTimestamp,
		Labels: onlyKeys(pv.Labels, v1alpha1.LabelPeer)}
	if pv.Annotations[v1alpha1.AnnotationTransferredBy] != "" {
		meta.Annotations = onlyKeys(pv.Annotations, v1alpha1.AnnotationTransferredBy, v1alpha1.AnnotationOriginNamespace,
			v1alpha1.AnnotationUnused)
	}
	pv.ObjectMeta = meta
}

// transferredIndexFunc indexes the volumes that were transferred to a peer by the namespace of their data.
func transferredIndexFunc(obj any) ([]string, error) {
	if _, namespace := volumes.TransferredTo(obj.(metav1.Object)); namespace != "" {
		return []string{namespace}, nil
	}
	return nil, nil
}

// transferredPeers returns the peers to which volumes of a namespace were transferred, with duplicates.
func (s *storage) transferredPeers(namespace string) (peers []string) {
	for _, pv := range s.pvs.Index(cache.NamespaceIndex, namespace) {
		peer, _ := volumes.TransferredTo(pv)
		peers = append(peers, peer)
	}
	return peers
}

func (s *storage) onPVChange(before, after *metav1.PartialObjectMetadata) {
	var peers, namespaces [2]string
	for i, pv := range []*metav1.PartialObjectMetadata{before, after} {
		if pv != nil {
			peers[i], namespaces[i] = volumes.TransferredTo(pv)
		}
	}

	if peers[0] != peers[1] || namespaces[0] != namespaces[1] {
		for _, namespace := range namespaces {
			if namespace != "" {
				s.rebuild(namespace)
			}
		}
	}
	s.notify()
}

func (s *storage) onPVCChange(before, after *corev1.PersistentVolumeClaim) {
	if after != nil && isPartOfTransfer(after) {
		s.transfers.request()
	}
	// A pod is allowed in a peer for its volume only once the PVC is bound, and the scheduler may have seen that first.
	if before != nil && after != nil && before.Status.Phase != after.Status.Phase &&
		len(s.Transfers(after.Namespace))+len(s.transferredPeers(after.Namespace)) > 0 {
		s.rebuild(after.Namespace)
	}
	s.notify()
}

// isPartOfTransfer reports whether a PVC is held by a transfer, or was created by one.
func isPartOfTransfer(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Labels[v1alpha1.LabelVolumeTransfer] != "" || pvc.Annotations[v1alpha1.AnnotationTransferHold] != ""
}

// onlyKeys returns the entries with these keys; nil if there are none.
func onlyKeys(all map[string]string, keys ...string) (out map[string]string) {
	for _, key := range keys {
		if value, found := all[key]; found {
			if out == nil {
				out = map[string]string{}
			}
			out[key] = value
		}
	}
	return out
}

func (s *storage) notify() {
	if handler := s.handler.Load(); handler != nil {
		(*handler)()
	}
}

func (s *storage) run(ctx context.Context) {
	loop.RunAll(ctx, s.pvcs.Run, s.pvs.Run, s.classes.Run, s.transfers.run)
}

func (s *storage) synced() bool {
	// wasSynced stays true when the first transfer starts another watch, because no pod is admitted while it is false.
	allSynced := func() bool {
		return s.pvcs.HasSynced() && s.pvs.HasSynced() && s.classes.HasSynced() && s.transfers.synced()
	}
	if !s.wasSynced.Load() && allSynced() {
		s.wasSynced.Store(true)
	}
	return s.wasSynced.Load()
}

func (s *storage) PVC(namespace, name string) (*corev1.PersistentVolumeClaim, bool) {
	return s.pvcs.Get(namespace, name)
}

func (s *storage) AllPVCs() []*corev1.PersistentVolumeClaim { return s.pvcs.List() }

func (s *storage) PV(name string) (metav1.Object, bool) { return s.pvs.Get("", name) }

func (s *storage) StorageClasses() []*storagev1.StorageClass { return s.classes.List() }

func (s *storage) Transfers(namespace string) []*v1alpha1.VolumeTransfer {
	return s.transfers.Index(cache.NamespaceIndex, namespace)
}

// Storage returns the cached PVCs, PersistentVolumes and StorageClasses.
func (r *Reader) Storage() volumes.Cache { return r.storage }

// OnVolumeChange sets the function that is called when a PVC, PersistentVolume, StorageClass or VolumeTransfer changes.
// It replaces the previous one, and must not block.
func (r *Reader) OnVolumeChange(handler func()) { r.storage.handler.Store(&handler) }
