package volumes

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

const (
	indexUID        = "uid"        // indexes local PVCs by UID, and twins and volumes by volumeID
	indexPeer       = "peer"       // indexes volumes by peer
	indexNamespace  = "namespace"  // indexes volumes by peer/namespace of their data
	indexUnrecorded = "unrecorded" // indexes by peer the volumes whose twin may be in any namespace
)

// Events forwards the peers' Events about twin PVCs.
type Events interface {
	// Forget is called when a local PVC is deleted.
	Forget(uid types.UID)
}

// Controller provisions and deletes the PersistentVolumes of Spillway's StorageClasses. A volume is created where
// the scheduler places the first pod, and its node affinity keeps later pods there.
//
// It does not use sig-storage-lib-external-provisioner (v13), which watches all volumes and classes, accepts only
// SharedInformers so that PVCs would be watched twice, has its own queue, and cannot see the events of twin PVCs that
// the deletion of a volume depends on.
type Controller struct {
	home   *core.Home
	events Events
	pvcs   *pvcCopier
	pvs    *informer.Cache[*corev1.PersistentVolume] // only those with v1alpha1.LabelPeer
}

// New returns a Controller and adds its PVC copier to home, which runs its caches.
func New(h *core.Home, events Events) *Controller {
	c := &Controller{home: h, events: events}
	c.pvcs = newPVCCopier(c)
	c.pvs = informer.New(informer.Options[*corev1.PersistentVolume]{
		Name: "volumes",
		ListWatch: informer.ListWatch(h.Config.Client, h.Config.Client.CoreV1().PersistentVolumes(), func(o *metav1.ListOptions) {
			o.LabelSelector = v1alpha1.LabelPeer // volumes at home have the label too, with an empty value
		}),
		Indexers: cache.Indexers{
			indexPeer: func(obj any) ([]string, error) { return []string{peerOf(obj.(*corev1.PersistentVolume))}, nil },
			indexNamespace: func(obj any) ([]string, error) {
				pv := obj.(*corev1.PersistentVolume)
				return []string{peerOf(pv) + "/" + namespaceOf(pv)}, nil
			},
			indexUnrecorded: func(obj any) ([]string, error) {
				if pv := obj.(*corev1.PersistentVolume); stateOf(pv) == twinUnrecorded {
					return []string{peerOf(pv)}, nil
				}
				return nil, nil
			},
			indexUID: func(obj any) (keys []string, _ error) {
				for _, id := range volumeIDs(obj.(*corev1.PersistentVolume)) {
					keys = append(keys, string(id))
				}
				return keys, nil
			},
		},
		Changed: c.onVolumeChange,
	})

	h.Copiers[core.KindPVC] = c.pvcs
	return c
}

// InPeer returns the volumes in a peer.
func (c *Controller) InPeer(peer string) []*corev1.PersistentVolume {
	if peer == "" {
		return nil
	}
	return c.pvs.Index(indexPeer, peer)
}

// inNamespace returns the volumes whose data a tenant namespace has, or will have.
func (c *Controller) inNamespace(ns *core.RemoteNamespace) []*corev1.PersistentVolume {
	if ns.Pair.Config.Peer == "" {
		return nil
	}
	return c.pvs.Index(indexNamespace, ns.Pair.Config.Peer+"/"+ns.Local)
}

// HasVolumes implements core.PairHooks.HasVolumes.
func (c *Controller) HasVolumes(ns *core.RemoteNamespace) bool { return len(c.inNamespace(ns)) > 0 }

// volumeOf returns the Spillway volume that a PVC is bound to, or nil. Both objects must show the binding, because
// their watches report a deletion in either order.
func (c *Controller) volumeOf(pvc *corev1.PersistentVolumeClaim) *corev1.PersistentVolume {
	pv, ok := c.pvs.Get("", pvc.Spec.VolumeName)
	if !ok || pvc.Status.Phase != corev1.ClaimBound || !isBoundTo(pv, pvc) {
		return nil
	}
	return pv
}

func isBoundTo(pv *corev1.PersistentVolume, pvc *corev1.PersistentVolumeClaim) bool {
	return pv.Status.Phase == corev1.VolumeBound && claimRef(pv).UID == pvc.UID
}

// isInPeer reports whether a volume, which may be nil, is in the peer of a pair.
func (c *Controller) isInPeer(p *core.Pair, pv *corev1.PersistentVolume) bool {
	return pv != nil && p.Config.Peer != "" && peerOf(pv) == p.Config.Peer
}

// onVolumeChange enqueues a volume and those with the same data.
func (c *Controller) onVolumeChange(before, after *corev1.PersistentVolume) {
	pv := cmp.Or(after, before)
	c.home.ForEachPair(func(p *core.Pair) {
		if c.isInPeer(p, pv) && (before == nil || after == nil || namespaceOf(before) != namespaceOf(after)) {
			p.NotifyWantedChanged()
		}
	})

	affected := append(c.aliasesOf(pv), pv)
	if before != nil && (claimRef(before).UID != claimRef(pv).UID || volumeID(before) != volumeID(pv)) {
		affected = append(append(affected, before), c.aliasesOf(before)...)
	}

	for _, each := range affected {
		c.enqueueVolume(each)
	}
}

// enqueueVolume enqueues a volume, its PVC, and the twin of that PVC.
func (c *Controller) enqueueVolume(pv *corev1.PersistentVolume) {
	ref := claimRef(pv)
	queue := c.home.Queue
	queue.Add(core.Key{Kind: core.KindVolume, Name: pv.Name})
	queue.Add(core.Key{Kind: core.KindProvision, Namespace: ref.Namespace, Name: ref.Name})

	c.home.ForEachPair(func(p *core.Pair) {
		if k := p.KeyFor(core.KindPVC, ref.Namespace, ref.Name); c.isInPeer(p, pv) ||
			len(p.ReferencingPods(k.Kind, k.Namespace, k.Name)) > 0 {
			queue.Add(k)
			p.EnqueueReferencingPods(k, false)
		}
	})

	if pvc, ok := c.pvcs.Local.Get(ref.Namespace, ref.Name); ok {
		c.enqueueOwnerPod(pvc)
	}
}

// onPVCChange enqueues the volume of a local PVC and the pods that mount it. For a backing PVC, it enqueues the volume
// and the PVC that it backs.
func (c *Controller) onPVCChange(before, after *corev1.PersistentVolumeClaim) {
	pvc := cmp.Or(after, before)
	queue := c.home.Queue
	if pvc.Namespace == c.home.Config.VolumeNamespace {
		queue.Add(core.Key{Kind: core.KindVolume, Name: pvc.Name})
		for _, pv := range c.pvs.Index(indexUID, string(pvcUID(pvc.Name))) {
			queue.Add(core.Key{Kind: core.KindVolume, Name: pv.Name})
		}
		for _, owner := range c.pvcs.Local.Index(indexUID, string(pvcUID(pvc.Name))) {
			queue.Add(core.Key{Kind: core.KindProvision, Namespace: owner.Namespace, Name: owner.Name})
		}
	}

	if after == nil || (before != nil && before.UID != after.UID) {
		c.events.Forget(before.UID)
	}

	c.home.ForEachPair(func(p *core.Pair) {
		k := p.KeyFor(core.KindPVC, pvc.Namespace, pvc.Name)
		if after == nil {
			p.StatusLimiter.Forget(k)
		}
		for _, pod := range p.ReferencingPods(k.Kind, k.Namespace, k.Name) {
			queue.Add(p.PodKey(pod.Namespace, pod.Name))
		}
	})

	if _, ok := c.pvs.Get("", pvc.Spec.VolumeName); ok {
		queue.Add(core.Key{Kind: core.KindVolume, Name: pvc.Spec.VolumeName})
	}
	if !usesOurProvisioner(pvc) {
		return
	}

	queue.Add(core.Key{Kind: core.KindProvision, Namespace: pvc.Namespace, Name: pvc.Name})
	queue.Add(core.Key{Kind: core.KindVolume, Name: volumeName(pvc.UID)})
	c.enqueueOwnerPod(pvc)
}

// onTwinChange enqueues the volume of a twin, and the PVCs that are bound to it or wait for the twin's name.
func (c *Controller) onTwinChange(ns *core.RemoteNamespace, before, after *corev1.PersistentVolumeClaim) {
	p := ns.Pair
	twin := cmp.Or(after, before)
	if after == nil {
		p.NotifyWantedChanged() // the tenant namespace may no longer be needed
	}

	c.home.Queue.Add(p.KeyFor(core.KindPVC, ns.Local, twin.Name))
	for _, pv := range c.pvs.Index(indexUID, string(core.OriginUID(twin))) {
		c.home.Queue.Add(core.Key{Kind: core.KindVolume, Name: pv.Name})
		if ref := claimRef(pv); ref.Namespace == ns.Local {
			k := p.KeyFor(core.KindPVC, ns.Local, ref.Name)
			c.home.Queue.Add(k)
			p.EnqueueReferencingPods(k, false)
		}
	}
}

// Reconcile performs the next step for a key of KindProvision or KindVolume.
func (c *Controller) Reconcile(ctx context.Context, k core.Key) (time.Duration, error) {
	if !c.home.HasBaseSynced() {
		return time.Second / 10, nil
	}

	ctx, cancel := context.WithTimeout(ctx, core.RequestTimeout)
	defer cancel()

	if k.Kind == core.KindProvision {
		pvc, _ := c.pvcs.Local.Get(k.Namespace, k.Name)
		return c.provision(ctx, pvc)
	}

	pv, ok := c.pvs.Get("", k.Name)
	if !ok {
		return 0, c.removeUnusedBacking(ctx, k.Name)
	}
	return c.reconcileVolume(ctx, pv)
}

// volumeName returns the name of the volume that is provisioned for a PVC, and of its backing PVC at home.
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
	return pvc.Annotations[AnnotationProvisioner] == v1alpha1.VolumeProvisioner
}

// Volumes lists the volumes in a peer by namespace/name of their PVCs, or by their own name if they have no claimRef.
// The second result is false until the cache has synced.
func (c *Controller) Volumes(peer string) (names []string, known bool) {
	for _, pv := range c.InPeer(peer) {
		if isAbandoned(pv) {
			continue
		}
		if ref := claimRef(pv); ref.Name != "" {
			names = append(names, ref.Namespace+"/"+ref.Name)
		} else {
			names = append(names, pv.Name)
		}
	}

	slices.Sort(names)
	return names, c.pvs.HasSynced()
}

// DropVolumes deletes the PersistentVolumes of a peer that is permanently gone, without contacting it. Bound volumes
// are removed with their PVCs, which become Lost. Call it until it reports done.
func (c *Controller) DropVolumes(ctx context.Context, peer string) (done bool, err error) {
	done = c.pvs.HasSynced()
	for _, pv := range c.InPeer(peer) {
		if !isAbandoned(pv) {
			done = false // until the cache shows it
			err = errors.Join(err, c.remove(ctx, pv))
		}
	}
	return done, err
}

// isAbandoned reports whether a volume is terminating and no longer waits for the peer. Kubernetes keeps the object
// while its PVC exists.
func isAbandoned(pv *corev1.PersistentVolume) bool {
	return pv.DeletionTimestamp != nil && !slices.Contains(pv.Finalizers, v1alpha1.FinalizerVolume)
}

// Namespaces returns the local namespaces whose tenant namespaces in a peer have, or will have, the data of a volume.
// It may contain duplicates.
func (c *Controller) Namespaces(peer string) (namespaces []string) {
	for _, pv := range c.InPeer(peer) {
		if namespace := namespaceOf(pv); namespace != "" {
			namespaces = append(namespaces, namespace)
		}
	}
	return namespaces
}
