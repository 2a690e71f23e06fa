package offload

import (
	"context"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// storage implements volumes.Lister with informer caches. Every replica has one, because every replica serves the
// webhook.
type storage struct {
	pvcs    *informer.Cache[*corev1.PersistentVolumeClaim]
	pvs     *metadataCache
	classes *informer.Cache[*storagev1.StorageClass]
	handler atomic.Pointer[func()]
}

func newStorage(kube kubernetes.Interface, objects metadata.Interface) *storage {
	s := &storage{}
	s.pvcs = informer.New(informer.Options[*corev1.PersistentVolumeClaim]{
		Name: "PVCs of pods to steer", ListWatch: informer.ListWatch(kube, kube.CoreV1().PersistentVolumeClaims(metav1.NamespaceAll), nil),
		Trim: trimPVC, PageSize: informer.UserPageSize, Changed: func(_, _ *corev1.PersistentVolumeClaim) { s.notify() },
	})
	s.pvs = informer.New(informer.Options[*metav1.PartialObjectMetadata]{
		Name:      "locations of volumes",
		ListWatch: informer.ListWatch(objects, objects.Resource(corev1.SchemeGroupVersion.WithResource("persistentvolumes")), nil),
		Trim: func(pv *metav1.PartialObjectMetadata) {
			pv.ObjectMeta = metav1.ObjectMeta{Name: pv.Name, ResourceVersion: pv.ResourceVersion,
				Labels: onlyKeys(pv.Labels, v1alpha1.LabelPeer)}
		},
		Changed: func(_, _ *metav1.PartialObjectMetadata) { s.notify() },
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
		DeletionTimestamp: pvc.DeletionTimestamp,
		Annotations:       onlyKeys(pvc.Annotations, corev1.BetaStorageClassAnnotation, volumes.AnnotationSelectedNode),
	}
	if owner := metav1.GetControllerOfNoCopy(pvc); owner != nil {
		meta.OwnerReferences = []metav1.OwnerReference{{UID: owner.UID, Controller: owner.Controller}}
	}
	*pvc = corev1.PersistentVolumeClaim{ObjectMeta: meta, Spec: corev1.PersistentVolumeClaimSpec{
		StorageClassName: pvc.Spec.StorageClassName, VolumeName: pvc.Spec.VolumeName, DataSource: pvc.Spec.DataSource,
		DataSourceRef: pvc.Spec.DataSourceRef,
	}}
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
	var wg sync.WaitGroup
	wg.Go(func() { s.pvs.Run(ctx) })
	wg.Go(func() { s.classes.Run(ctx) })
	s.pvcs.Run(ctx)
	wg.Wait()
}

func (s *storage) synced() bool {
	return s.pvcs.HasSynced() && s.pvs.HasSynced() && s.classes.HasSynced()
}

func (s *storage) PVC(namespace, name string) (*corev1.PersistentVolumeClaim, bool) {
	return s.pvcs.Get(namespace, name)
}

func (s *storage) PV(name string) (metav1.Object, bool) { return s.pvs.Get("", name) }

func (s *storage) StorageClasses() []*storagev1.StorageClass { return s.classes.List() }

// OnVolumeChange sets the function that is called when a PVC, PersistentVolume or StorageClass changes. It replaces the
// previous one, and must not block.
func (p *Policies) OnVolumeChange(handler func()) { p.storage.handler.Store(&handler) }
