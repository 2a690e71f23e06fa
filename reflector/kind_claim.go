package reflector

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// pvcCopier reconciles twin PVCs. Unlike other copies, they are found through the PersistentVolume and not by name.
// They exist whether pods use them or not, and are deleted with their volume.
type pvcCopier struct {
	*typedCopier[*corev1.PersistentVolumeClaim]
	volumes *volumeController
}

func newPVCCopier(v *volumeController) *pvcCopier {
	return &pvcCopier{volumes: v, typedCopier: newCopier(v.home, kindConfig[*corev1.PersistentVolumeClaim]{
		kind: kindPVC,
		listWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().PersistentVolumeClaims(namespace), tweak)
		},
		fixedName: true,
		client: func(c kubernetes.Interface, namespace string) objectClient[*corev1.PersistentVolumeClaim] {
			return c.CoreV1().PersistentVolumeClaims(namespace)
		},
		equal:         translate.PersistentVolumeClaimEqual,
		needsRecreate: translate.PersistentVolumeClaimReplace,
		keepAssigned:  translate.KeepPersistentVolumeClaim,
		trimCopy:      func(o *corev1.PersistentVolumeClaim) { translate.TrimMeta(&o.ObjectMeta) },
		overrides: &overrides[*corev1.PersistentVolumeClaim]{
			indexers: cache.Indexers{indexUID: func(obj any) ([]string, error) {
				return []string{string(obj.(*corev1.PersistentVolumeClaim).UID)}, nil
			}},
			copyIndexers: cache.Indexers{indexUID: func(obj any) ([]string, error) {
				return []string{string(originUID(obj.(*corev1.PersistentVolumeClaim)))}, nil
			}},
			onLocalChange: v.onPVCChange,
			onCopyChange:  v.onTwinChange,
			isRelevant: func(p *Pair, local *corev1.PersistentVolumeClaim) bool {
				pv, _ := v.pvs.Get("", local.Spec.VolumeName)
				return v.isInPeer(p, pv) || len(p.referencingPods(kindPVC, local.Namespace, local.Name)) > 0
			},
			trimLocal: func(o *corev1.PersistentVolumeClaim) {
				if !usesOurProvisioner(o) {
					dropLargeAnnotations(o)
				}
			},
		},
	})}
}

// Reconcile deletes the twin with the key's name if its volume is released, and otherwise reconciles the twin of the PVC with that name.
func (l *pvcCopier) Reconcile(ctx context.Context, s *remoteNamespace, k key) (time.Duration, error) {
	v, o := l.volumes, syncInput[*corev1.PersistentVolumeClaim]{kindConfig: l.kindConfig}
	if twin, ok := s.twinPVCs().Get(s.remote, k.name); ok && twin.DeletionTimestamp == nil && v.shouldReclaim(s, twin) {
		o.have = twin
		return syncObject(ctx, s, k, o)
	}
	f := v.twinInputFor(s, k.name)
	if f.isInPeer() && f.twin == nil {
		v.addCreationInput(s, f)
	}
	o.local, o.have, o.ifUnchanged = f.local, f.twin, true
	o.want, o.skip, o.err = planTwin(f, s.env())
	return syncObject(ctx, s, k, o)
}

func (l *pvcCopier) IsMissing(s *remoteNamespace, name string) bool {
	return !l.volumes.twinInputFor(s, name).isMountable()
}

// twinInputFor reads the caches for the PVC with that name.
func (v *volumeController) twinInputFor(s *remoteNamespace, name string) *twinInput {
	p := s.pair
	f := &twinInput{peer: p.cfg.Peer, used: len(p.referencingPods(kindPVC, s.local, name)) > 0}
	if f.local, _ = v.pvcs.local.Get(s.local, name); f.local == nil {
		return f
	}
	if f.pv = v.volumeOf(f.local); f.pv == nil {
		_, known := v.pvs.Get("", f.local.Spec.VolumeName)
		scheduled := usesOurProvisioner(f.local) && f.local.Annotations[annotationSelectedNode] != ""
		f.binding = (known || scheduled) && f.local.Status.Phase != corev1.ClaimLost
		return f
	}
	if f.isInPeer() {
		f.twin = s.twinOfVolume(f.pv)
	}
	if owner := ephemeralOwner(f.local); owner != nil {
		pod, ok := p.pods.Get(s.local, owner.Name)
		f.ownerOnNode = ok && pod.UID == owner.UID
	}
	return f
}

func (v *volumeController) addCreationInput(s *remoteNamespace, f *twinInput) {
	f.allowed = s.pair.decide(s.local, f.local.Name, residency.Object{Kind: residency.PersistentVolumeClaim}) == residency.Sync
	if other, ok := s.twinPVCs().Get(s.remote, twinName(f.pv, f.local)); ok {
		f.nameTaken, f.nameFreed = true, other.DeletionTimestamp != nil || v.shouldReclaim(s, other)
	}
	if hasDataSource(f.local) {
		f.source, f.sourceErr = v.cloneSourceOf(f.local)
	}
}

// shouldReclaim reports whether a twin is to be deleted: every PersistentVolume that refers to it is released and has
// the reclaim policy Delete.
func (v *volumeController) shouldReclaim(s *remoteNamespace, twin *corev1.PersistentVolumeClaim) bool {
	found := false
	for _, pv := range v.pvs.Index(indexUID, string(originUID(twin))) {
		if own := s.twinOfVolume(pv); v.isInPeer(s.pair, pv) && own != nil && own.Name == twin.Name {
			if !shouldDelete(pv) {
				return false
			}
			found = true
		}
	}
	return found
}

func (s *remoteNamespace) twinPVCs() *typedCopies[*corev1.PersistentVolumeClaim] {
	return s.copies[kindPVC].(*typedCopies[*corev1.PersistentVolumeClaim])
}

// twinOfVolume returns the PVC in the tenant namespace that holds the data of a volume, or nil.
func (s *remoteNamespace) twinOfVolume(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	for _, id := range volumeIDs(pv) {
		// A backup tool at the provider may copy a PVC with its annotations.
		twins := slices.DeleteFunc(s.twinPVCs().Index(indexUID, string(id)), func(twin *corev1.PersistentVolumeClaim) bool {
			return stateOf(pv) == onTwinCreated && twin.Name != pv.Annotations[v1alpha1.AnnotationTwinName]
		})
		if len(twins) > 0 {
			return slices.MinFunc(twins, func(a, b *corev1.PersistentVolumeClaim) int {
				return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
			})
		}
	}
	return nil
}

// twinPVCName returns the name of a PVC's twin. It implements translate.Env.ClaimName.
func (s *remoteNamespace) twinPVCName(name string) string {
	if twin := s.pair.home.volumes.twinInputFor(s, name).twin; twin != nil {
		return twin.Name
	}
	return name
}

// missingEphemeralPVC names an ephemeral volume's PVC that is not bound at home yet, or returns "". A kubelet waits for
// it too, and until then the StorageClass at the peer is unknown.
func (v *volumeController) missingEphemeralPVC(pod *corev1.Pod) string {
	for _, name := range translate.EphemeralClaims(pod) {
		pvc, ok := v.pvcs.local.Get(pod.Namespace, name)
		if !ok || usesOurProvisioner(pvc) && v.volumeOf(pvc) == nil {
			return fmt.Sprintf("%s %s", kindPVC, name)
		}
	}
	return ""
}

// ephemeralClasses implements translate.Env.EphemeralClass for the pods of a local namespace.
func (v *volumeController) ephemeralClasses(namespace string) func(pvc string) (class string, known bool) {
	return func(name string) (string, bool) {
		pvc, ok := v.pvcs.local.Get(namespace, name)
		if !ok {
			return "", false
		}
		pv := v.volumeOf(pvc)
		if pv == nil || peerOf(pv) == "" {
			return "", false
		}
		return classOf(pv), true
	}
}

// enqueueOwnerPod enqueues the pod that a PVC may be an ephemeral volume of.
func (v *volumeController) enqueueOwnerPod(pvc *corev1.PersistentVolumeClaim) {
	owner := ephemeralOwner(pvc)
	if owner == nil {
		return
	}
	v.home.forEachPair(func(p *Pair) {
		if _, ok := p.pods.Get(pvc.Namespace, owner.Name); ok {
			v.home.queue.Add(p.podKey(pvc.Namespace, owner.Name))
		}
	})
}
