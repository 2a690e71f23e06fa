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

// pvcLoop reconciles twin PVCs. Unlike other twins, they are found through the PersistentVolume and not by name. They exist
// whether pods use them or not, and are deleted with their volume.
type pvcLoop struct {
	*typedLoop[*corev1.PersistentVolumeClaim]
	volumes *volumes
}

func newPVCLoop(v *volumes) *pvcLoop {
	return &pvcLoop{volumes: v, typedLoop: newObjectLoop(v.home, objectKind[*corev1.PersistentVolumeClaim]{
		kind: kindClaim,
		watch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().PersistentVolumeClaims(namespace), tweak)
		},
		byName: true,
		client: func(c kubernetes.Interface, namespace string) objectClient[*corev1.PersistentVolumeClaim] {
			return c.CoreV1().PersistentVolumeClaims(namespace)
		},
		equal:   translate.PersistentVolumeClaimEqual,
		replace: translate.PersistentVolumeClaimReplace,
		keep:    translate.KeepPersistentVolumeClaim,
		trim:    func(o *corev1.PersistentVolumeClaim) { translate.TrimMeta(&o.ObjectMeta) },
		own: &ownRules[*corev1.PersistentVolumeClaim]{
			indexers: cache.Indexers{indexUID: func(obj any) ([]string, error) {
				return []string{string(obj.(*corev1.PersistentVolumeClaim).UID)}, nil
			}},
			twinIndexers: cache.Indexers{indexUID: func(obj any) ([]string, error) {
				return []string{string(originUID(obj.(*corev1.PersistentVolumeClaim)))}, nil
			}},
			changed: v.claimChanged,
			told:    v.twinChanged,
			follows: func(p *Pair, local *corev1.PersistentVolumeClaim) bool {
				pv, _ := v.pvs.Get("", local.Spec.VolumeName)
				return v.isAt(p, pv) || len(p.users(kindClaim, local.Namespace, local.Name)) > 0
			},
			trim: func(o *corev1.PersistentVolumeClaim) {
				if !ours(o) {
					dropLargeAnnotations(o)
				}
			},
		},
	})}
}

// sync deletes the twin with the key's name if its volume is released, and otherwise reconciles the twin of the PVC with that name.
func (l *pvcLoop) sync(ctx context.Context, s *space, k key) (time.Duration, error) {
	v, o := l.volumes, objectPair[*corev1.PersistentVolumeClaim]{objectKind: l.objectKind}
	if twin, ok := s.twinPVCs().Get(s.remote, k.name); ok && twin.DeletionTimestamp == nil && v.reclaims(s, twin) {
		o.have = twin
		return doObject(ctx, s, k, o)
	}
	f := v.twinFacts(s, k.name)
	if f.here() && f.twin == nil {
		v.addCreationFacts(s, f)
	}
	o.local, o.have, o.ifUnchanged = f.local, f.twin, true
	o.want, o.leave, o.err = planTwin(f, s.env())
	return doObject(ctx, s, k, o)
}

func (l *pvcLoop) missing(s *space, name string) bool {
	return !l.volumes.twinFacts(s, name).mountable()
}

// twinFacts reads the caches for the PVC with that name.
func (v *volumes) twinFacts(s *space, name string) *twinFacts {
	p := s.pair
	f := &twinFacts{peer: p.cfg.Peer, used: len(p.users(kindClaim, s.local, name)) > 0}
	if f.local, _ = v.claims.here.Get(s.local, name); f.local == nil {
		return f
	}
	if f.pv = v.volumeOf(f.local); f.pv == nil {
		_, known := v.pvs.Get("", f.local.Spec.VolumeName)
		scheduled := ours(f.local) && f.local.Annotations[annotationSelectedNode] != ""
		f.binding = (known || scheduled) && f.local.Status.Phase != corev1.ClaimLost
		return f
	}
	if f.here() {
		f.twin = s.twinOfVolume(f.pv)
	}
	if owner := ephemeralOwner(f.local); owner != nil {
		pod, ok := p.local.Get(s.local, owner.Name)
		f.ownerHere = ok && pod.UID == owner.UID
	}
	return f
}

func (v *volumes) addCreationFacts(s *space, f *twinFacts) {
	f.allowed = s.pair.decide(s.local, f.local.Name, residency.Object{Kind: residency.PersistentVolumeClaim}) == residency.Sync
	if other, ok := s.twinPVCs().Get(s.remote, twinName(f.pv, f.local)); ok {
		f.nameTaken, f.nameFreed = true, other.DeletionTimestamp != nil || v.reclaims(s, other)
	}
	if hasDataSource(f.local) {
		f.source, f.sourceErr = v.cloneSourceOf(f.local)
	}
}

// reclaims reports whether a twin is to be deleted: every PersistentVolume that leads to it is released, with the policy Delete.
func (v *volumes) reclaims(s *space, twin *corev1.PersistentVolumeClaim) bool {
	found := false
	for _, pv := range v.pvs.Index(indexUID, string(originUID(twin))) {
		if own := s.twinOfVolume(pv); v.isAt(s.pair, pv) && own != nil && own.Name == twin.Name {
			if !released(pv) {
				return false
			}
			found = true
		}
	}
	return found
}

func (s *space) twinPVCs() *typedCopies[*corev1.PersistentVolumeClaim] {
	return s.copies[kindClaim].(*typedCopies[*corev1.PersistentVolumeClaim])
}

// twinOfVolume returns the PVC in the tenant namespace that holds the data of a volume, or nil.
func (s *space) twinOfVolume(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	for _, id := range volumeIDs(pv) {
		// A backup tool at the provider may copy a PVC with its annotations.
		twins := slices.DeleteFunc(s.twinPVCs().Index(indexUID, string(id)), func(twin *corev1.PersistentVolumeClaim) bool {
			return stateOf(pv) == twinCreated && twin.Name != pv.Annotations[v1alpha1.AnnotationTwinName]
		})
		if len(twins) > 0 {
			return slices.MinFunc(twins, func(a, b *corev1.PersistentVolumeClaim) int {
				return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
			})
		}
	}
	return nil
}

// claimName is translate.Env.ClaimName.
func (s *space) claimName(name string) string {
	if twin := s.pair.home.volumes.twinFacts(s, name).twin; twin != nil {
		return twin.Name
	}
	return name
}

// ephemeralMissing names a claim of an ephemeral volume of the pod that home has not bound yet; empty when there is none. A
// kubelet waits for that too, and before it nobody knows whether the peer has the class.
func (v *volumes) ephemeralMissing(pod *corev1.Pod) string {
	for _, name := range translate.EphemeralClaims(pod) {
		claim, ok := v.claims.here.Get(pod.Namespace, name)
		if !ok || ours(claim) && v.volumeOf(claim) == nil {
			return fmt.Sprintf("%s %s", kindClaim, name)
		}
	}
	return ""
}

// ephemeralClasses is translate.Env.EphemeralClass for the pods of a local namespace.
func (v *volumes) ephemeralClasses(namespace string) func(claim string) (class string, known bool) {
	return func(name string) (string, bool) {
		claim, ok := v.claims.here.Get(namespace, name)
		if !ok {
			return "", false
		}
		pv := v.volumeOf(claim)
		if pv == nil || peerOf(pv) == "" {
			return "", false
		}
		return classOf(pv), true
	}
}

// wake enqueues the pod that a PVC may be an ephemeral volume of.
func (v *volumes) wake(claim *corev1.PersistentVolumeClaim) {
	owner := ephemeralOwner(claim)
	if owner == nil {
		return
	}
	v.home.eachPair(func(p *Pair) {
		if _, ok := p.local.Get(claim.Namespace, owner.Name); ok {
			v.home.queue.Add(p.podKey(claim.Namespace, owner.Name))
		}
	})
}
