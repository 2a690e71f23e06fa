package reflector

import (
	"cmp"
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	indexUID  = "uid"  // indexes local PVCs by UID, and twins and volumes by volumeID
	indexPeer = "peer" // indexes volumes by peer
)

// volumeController provisions and deletes the PersistentVolumes of Spillway's StorageClasses. A volume is created where
// the scheduler places the first pod, and its node affinity keeps later pods there.
//
// It does not use sig-storage-lib-external-provisioner (v13), which watches all volumes and classes, accepts only
// SharedInformers so that PVCs would be watched twice, has its own queue, and cannot see the events of twin PVCs that
// the deletion of a volume depends on.
type volumeController struct {
	home *Home
	pvcs *pvcCopier
	pvs  *informer.Cache[*corev1.PersistentVolume] // only those with v1alpha1.LabelPeer
}

func newVolumeController(h *Home) *volumeController {
	v := &volumeController{home: h}
	v.pvcs = newPVCCopier(v)
	v.pvs = informer.New(informer.Options[*corev1.PersistentVolume]{
		Name: "volumes",
		ListWatch: informer.ListWatch(h.cfg.Client, h.cfg.Client.CoreV1().PersistentVolumes(), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelPeer // volumes at home have the label too, with an empty value
		}),
		Indexers: cache.Indexers{
			indexPeer: func(obj any) ([]string, error) { return []string{peerOf(obj.(*corev1.PersistentVolume))}, nil },
			indexUID: func(obj any) (keys []string, _ error) {
				for _, id := range volumeIDs(obj.(*corev1.PersistentVolume)) {
					keys = append(keys, string(id))
				}
				return keys, nil
			},
		},
		Changed: v.onVolumeChange,
	})
	return v
}

// inPeer returns the volumes in a peer.
func (v *volumeController) inPeer(peer string) []*corev1.PersistentVolume {
	if peer == "" {
		return nil
	}
	return v.pvs.Index(indexPeer, peer)
}

// volumeOf returns the Spillway volume that a PVC is bound to, or nil. Both objects must show the binding, because
// their watches report a deletion in either order.
func (v *volumeController) volumeOf(pvc *corev1.PersistentVolumeClaim) *corev1.PersistentVolume {
	pv, ok := v.pvs.Get("", pvc.Spec.VolumeName)
	if !ok || pvc.Status.Phase != corev1.ClaimBound || pv.Status.Phase != corev1.VolumeBound || claimRef(pv).UID != pvc.UID {
		return nil
	}
	return pv
}

// isInPeer reports whether a volume, which may be nil, is in the peer of a pair.
func (v *volumeController) isInPeer(p *Pair, pv *corev1.PersistentVolume) bool {
	return pv != nil && p.cfg.Peer != "" && peerOf(pv) == p.cfg.Peer
}

// onVolumeChange enqueues a volume, its PVC, and the twin of that PVC.
func (v *volumeController) onVolumeChange(before, now *corev1.PersistentVolume) {
	pv, queue := cmp.Or(now, before), v.home.queue
	ref := claimRef(pv)
	queue.Add(key{kind: kindVolume, name: pv.Name})
	queue.Add(key{kind: kindProvision, namespace: ref.Namespace, name: ref.Name})
	v.home.forEachPair(func(p *Pair) {
		if v.isInPeer(p, pv) && (before == nil || now == nil || namespaceOf(before) != namespaceOf(now)) {
			p.notifyWantedChanged()
		}
		if k := (key{p.cfg.Node, kindPVC, ref.Namespace, ref.Name}); v.isInPeer(p, pv) || len(p.referencingPods(k.kind, k.namespace, k.name)) > 0 {
			queue.Add(k)
			p.enqueueReferencingPods(k, false)
		}
	})
	if pvc, ok := v.pvcs.local.Get(ref.Namespace, ref.Name); ok {
		v.enqueueOwnerPod(pvc)
	}
}

// onPVCChange enqueues the volume of a local PVC and the pods that mount it. For a backing PVC, it enqueues the volume
// and the PVC that it backs.
func (v *volumeController) onPVCChange(before, now *corev1.PersistentVolumeClaim) {
	pvc, queue := cmp.Or(now, before), v.home.queue
	if pvc.Namespace == v.home.cfg.VolumeNamespace {
		queue.Add(key{kind: kindVolume, name: pvc.Name})
		for _, owner := range v.pvcs.local.Index(indexUID, string(pvcUID(pvc.Name))) {
			queue.Add(key{kind: kindProvision, namespace: owner.Namespace, name: owner.Name})
		}
	}
	if now == nil || before != nil && before.UID != now.UID {
		v.home.events.forget(before.UID)
	}
	v.home.forEachPair(func(p *Pair) {
		k := key{p.cfg.Node, kindPVC, pvc.Namespace, pvc.Name}
		if now == nil {
			p.expectations.forget(k)
		}
		for _, pod := range p.referencingPods(k.kind, k.namespace, k.name) {
			queue.Add(p.podKey(pod.Namespace, pod.Name))
		}
	})
	if _, ok := v.pvs.Get("", pvc.Spec.VolumeName); ok {
		queue.Add(key{kind: kindVolume, name: pvc.Spec.VolumeName})
	}
	if !usesOurProvisioner(pvc) {
		return
	}
	queue.Add(key{kind: kindProvision, namespace: pvc.Namespace, name: pvc.Name})
	queue.Add(key{kind: kindVolume, name: volumeName(pvc.UID)})
	v.enqueueOwnerPod(pvc)
}

// onTwinChange enqueues the volume of a twin, and the PVCs that are bound to it or wait for the twin's name.
func (v *volumeController) onTwinChange(s *remoteNamespace, before, now *corev1.PersistentVolumeClaim) {
	p, twin := s.pair, cmp.Or(now, before)
	if now == nil {
		p.notifyWantedChanged() // the tenant namespace may no longer be needed
	}
	v.home.queue.Add(key{p.cfg.Node, kindPVC, s.local, twin.Name})
	for _, pv := range v.pvs.Index(indexUID, string(originUID(twin))) {
		v.home.queue.Add(key{kind: kindVolume, name: pv.Name})
		if ref := claimRef(pv); ref.Namespace == s.local {
			k := key{p.cfg.Node, kindPVC, s.local, ref.Name}
			v.home.queue.Add(k)
			p.enqueueReferencingPods(k, false)
		}
	}
}

// reconcile performs the next step for a key of kindProvision or kindVolume.
func (v *volumeController) reconcile(ctx context.Context, k key) (time.Duration, error) {
	if !v.home.hasBaseSynced() {
		return time.Second / 10, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if k.kind == kindProvision {
		pvc, _ := v.pvcs.local.Get(k.namespace, k.name)
		return v.provision(ctx, pvc)
	}
	pv, ok := v.pvs.Get("", k.name)
	if !ok {
		return 0, v.removeUnusedBacking(ctx, k.name)
	}
	return v.reconcileVolume(ctx, pv)
}

// volumeName returns the name of a PVC's volume, which is also the name of its backing PVC at home.
func volumeName(uid types.UID) string { return "pvc-" + string(uid) }

// pvcUID is the inverse of volumeName.
func pvcUID(name string) types.UID { return types.UID(name[min(len(name), len("pvc-")):]) }

// peerOf returns the peer that has a volume, or "" for home.
func peerOf(pv *corev1.PersistentVolume) string { return pv.Labels[v1alpha1.LabelPeer] }

// claimRef returns the claimRef of a volume. It is empty if an administrator has removed it to reuse the volume.
func claimRef(pv *corev1.PersistentVolume) corev1.ObjectReference {
	if pv.Spec.ClaimRef == nil {
		return corev1.ObjectReference{}
	}
	return *pv.Spec.ClaimRef
}

// usesOurProvisioner reports whether the PersistentVolume controller has assigned a PVC to Spillway's provisioner.
func usesOurProvisioner(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc.Annotations[annotationProvisioner] == v1alpha1.VolumeProvisioner
}
