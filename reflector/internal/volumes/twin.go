package volumes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// pvcCopier reconciles twin PVCs. Unlike other copies, they are found through the PersistentVolume and not by name.
// They exist whether pods use them or not, and are deleted with their volume.
type pvcCopier struct {
	*copier.Copier[*corev1.PersistentVolumeClaim]
	volumes *Controller
}

func newPVCCopier(v *Controller) *pvcCopier {
	return &pvcCopier{volumes: v, Copier: copier.New(v.home, copier.Config[*corev1.PersistentVolumeClaim]{
		Kind: core.KindPVC,
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.CoreV1().PersistentVolumeClaims(namespace), tweak)
		},
		FixedName: true,
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*corev1.PersistentVolumeClaim] {
			return c.CoreV1().PersistentVolumeClaims(namespace)
		},
		Equal:         translate.PersistentVolumeClaimEqual,
		NeedsRecreate: translate.PersistentVolumeClaimReplace,
		KeepAssigned:  translate.KeepPersistentVolumeClaim,
		TrimCopy:      func(o *corev1.PersistentVolumeClaim) { translate.TrimMeta(&o.ObjectMeta) },
		Overrides: &copier.Overrides[*corev1.PersistentVolumeClaim]{
			Indexers: cache.Indexers{indexUID: func(obj any) ([]string, error) {
				return []string{string(obj.(*corev1.PersistentVolumeClaim).UID)}, nil
			}},
			CopyIndexers: cache.Indexers{indexUID: func(obj any) ([]string, error) {
				return []string{string(core.OriginUID(obj.(*corev1.PersistentVolumeClaim)))}, nil
			}},
			OnLocalChange: v.onPVCChange,
			OnCopyChange:  v.onTwinChange,
			IsRelevant: func(p *core.Pair, local *corev1.PersistentVolumeClaim) bool {
				pv, _ := v.pvs.Get("", local.Spec.VolumeName)
				return v.isInPeer(p, pv) || len(p.ReferencingPods(core.KindPVC, local.Namespace, local.Name)) > 0
			},
			TrimLocal: func(o *corev1.PersistentVolumeClaim) {
				if !usesOurProvisioner(o) {
					copier.DropLargeAnnotations(o)
				}
			},
		},
	})}
}

// Run watches PVCs and PersistentVolumes until ctx is canceled.
func (c *pvcCopier) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.volumes.pvs.Run(ctx) })
	c.Copier.Run(ctx)
	wg.Wait()
}

func (c *pvcCopier) HasSynced() bool { return c.Copier.HasSynced() && c.volumes.pvs.HasSynced() }

func (c *pvcCopier) SyncedChannels() []<-chan struct{} {
	return append(c.Copier.SyncedChannels(), c.volumes.pvs.Synced())
}

// EnqueueLocal enqueues the PVCs of a namespace, and the volumes whose twins may be in its tenant namespace.
func (c *pvcCopier) EnqueueLocal(ns *core.RemoteNamespace) {
	c.Copier.EnqueueLocal(ns)
	if ns.Pair.Config.Peer == "" {
		return
	}
	for _, pv := range append(c.volumes.inNamespace(ns), c.volumes.pvs.Index(indexUnrecorded, ns.Pair.Config.Peer)...) {
		c.volumes.home.Queue.Add(core.Key{Kind: core.KindVolume, Name: pv.Name})
	}
}

// Reconcile deletes the twin with the key's name if its volume is released, and otherwise reconciles the twin of the
// PVC with that name.
func (c *pvcCopier) Reconcile(ctx context.Context, ns *core.RemoteNamespace, k core.Key) (time.Duration, error) {
	v := c.volumes
	in := copier.Input[*corev1.PersistentVolumeClaim]{Config: c.Config}
	twin, found := twinPVCs(ns).Get(ns.Remote, k.Name)
	keepsDisk := found && (twin.DeletionTimestamp == nil || requestsRetention(twin))
	if keepsDisk && v.shouldReclaim(ns, twin) {
		return c.reclaim(ctx, ns, k, twin)
	}

	watched := v.HasVolumes(ns) && ns.WatchSynced(core.KindPVC) // first, so that true implies a complete input
	planInput := v.twinInputFor(ns, k.Name)
	if planInput.isInPeer() && !watched && namespaceOf(planInput.pv) == ns.Local {
		return 0, nil // the key is requeued when the watch has synced, or by the event of a volume that was just added
	}
	if planInput.isInPeer() && planInput.twin == nil {
		v.addCreationInput(ns, planInput)
	}
	in.Local = planInput.local
	in.Have = planInput.twin
	in.IfUnchanged = true
	in.Want, in.Skip, in.Err = planTwin(planInput, ns.Env())
	return copier.Sync(ctx, ns, k, in)
}

// reclaim performs the next write that frees the disk of a twin: it withdraws the request to retain the disk, and then
// deletes the twin.
func (c *pvcCopier) reclaim(ctx context.Context, ns *core.RemoteNamespace, k core.Key, twin *corev1.PersistentVolumeClaim) (time.Duration, error) {
	if err := c.volumes.confirmReclaim(ctx, ns.Pair.Config.Peer, twin); err != nil {
		return 0, err
	}

	if !requestsRetention(twin) {
		// IfUnchanged, because the cache may not show a recent request yet.
		return copier.Sync(ctx, ns, k, copier.Input[*corev1.PersistentVolumeClaim]{Config: c.Config, Have: twin, IfUnchanged: true})
	}

	twins := ns.Pair.Config.Remote.CoreV1().PersistentVolumeClaims(ns.Remote)
	_, err := twins.Update(ctx, withoutRetention(twin), metav1.UpdateOptions{FieldManager: core.FieldManager})
	if err != nil {
		return 0, fmt.Errorf("give up the disk of PVC %s/%s on %s: %w", ns.Remote, twin.Name, ns.Pair.Config.Node, err)
	}
	return 0, nil
}

func (c *pvcCopier) IsMissing(ns *core.RemoteNamespace, name string) bool {
	return !c.volumes.twinInputFor(ns, name).isMountable()
}

// twinInputFor reads the caches for the PVC with that name.
func (c *Controller) twinInputFor(ns *core.RemoteNamespace, name string) *twinInput {
	p := ns.Pair
	in := &twinInput{peer: p.Config.Peer, used: len(p.ReferencingPods(core.KindPVC, ns.Local, name)) > 0}
	in.local, _ = c.pvcs.Local.Get(ns.Local, name)
	if in.local == nil {
		return in
	}

	in.pv = c.volumeOf(in.local)
	if in.pv == nil {
		_, known := c.pvs.Get("", in.local.Spec.VolumeName)
		scheduled := usesOurProvisioner(in.local) && in.local.Annotations[AnnotationSelectedNode] != ""
		in.binding = (known || scheduled) && in.local.Status.Phase != corev1.ClaimLost
		return in
	}

	if in.isInPeer() {
		in.twin = twinOfVolume(ns, in.pv)
		in.aliases = c.aliasesOf(in.pv)
	}
	if owner := ephemeralOwner(in.local); owner != nil {
		pod, ok := p.Pods.Get(ns.Local, owner.Name)
		in.ownerOnNode = ok && pod.UID == owner.UID
	}
	return in
}

func (c *Controller) addCreationInput(ns *core.RemoteNamespace, in *twinInput) {
	in.allowed = ns.Pair.Decide(ns.Local, in.local.Name, residency.Object{Kind: residency.PersistentVolumeClaim}) == residency.Sync
	if other, ok := twinPVCs(ns).Get(ns.Remote, twinName(in.pv, in.local)); ok {
		in.nameTaken = true
		in.nameFreed = other.DeletionTimestamp != nil || c.shouldReclaim(ns, other)
	}
	if hasDataSource(in.local) {
		in.source, in.sourceErr = c.cloneSourceOf(in.local)
	}
}

// shouldReclaim reports whether a twin is to be deleted: every PersistentVolume that refers to it is released and has
// the reclaim policy Delete.
func (c *Controller) shouldReclaim(ns *core.RemoteNamespace, twin *corev1.PersistentVolumeClaim) bool {
	found := false
	for _, pv := range c.pvs.Index(indexUID, string(core.OriginUID(twin))) {
		if own := twinOfVolume(ns, pv); c.isInPeer(ns.Pair, pv) && own != nil && own.Name == twin.Name {
			if !shouldDelete(pv) {
				return false
			}
			found = true
		}
	}
	return found
}

func twinPVCs(ns *core.RemoteNamespace) *copier.Copies[*corev1.PersistentVolumeClaim] {
	return ns.Copies[core.KindPVC].(*copier.Copies[*corev1.PersistentVolumeClaim])
}

// twinOfVolume returns the PVC in the tenant namespace that holds the data of a volume, or nil.
func twinOfVolume(ns *core.RemoteNamespace, pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	for _, id := range volumeIDs(pv) {
		// A backup tool at the provider may copy a PVC with its annotations.
		twins := slices.DeleteFunc(twinPVCs(ns).Index(indexUID, string(id)), func(twin *corev1.PersistentVolumeClaim) bool {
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

// enqueueOwnerPod enqueues the pod that a PVC may be an ephemeral volume of.
func (c *Controller) enqueueOwnerPod(pvc *corev1.PersistentVolumeClaim) {
	owner := ephemeralOwner(pvc)
	if owner == nil {
		return
	}
	c.home.ForEachPair(func(p *core.Pair) {
		if _, ok := p.Pods.Get(pvc.Namespace, owner.Name); ok {
			c.home.Queue.Add(p.PodKey(pvc.Namespace, owner.Name))
		}
	})
}
