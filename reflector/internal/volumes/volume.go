package volumes

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// jsonObject is a part of a JSON merge patch.
type jsonObject = map[string]any

func (c *Controller) patchPVC(ctx context.Context, pvc *corev1.PersistentVolumeClaim, patch jsonObject, subresources ...string) error {
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = c.home.Config.Client.CoreV1().PersistentVolumeClaims(pvc.Namespace).Patch(ctx, pvc.Name, types.MergePatchType, data,
		metav1.PatchOptions{FieldManager: core.FieldManager}, subresources...)
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// reconcileVolume deletes a released volume after its data. For other volumes, it records the twin and handles
// expansion.
func (c *Controller) reconcileVolume(ctx context.Context, pv *corev1.PersistentVolume) (time.Duration, error) {
	switch {
	case shouldDelete(pv):
		gone, err := c.removeBacking(ctx, pv)
		if err != nil || !gone {
			return 0, err
		}
		if wait := restoreWait(pv, serverclock.Home.Now()); wait > 0 {
			return wait, nil
		}
		return 0, c.remove(ctx, pv)
	case pv.DeletionTimestamp != nil && pv.Status.Phase != corev1.VolumeBound:
		return 0, c.remove(ctx, pv) // its data is retained
	}

	ref := claimRef(pv)
	pvc, ok := c.pvcs.Local.Get(ref.Namespace, ref.Name)
	if !ok || pvc.UID != ref.UID {
		pvc = nil
	}

	requeueAfter, written, err := c.recordTwin(ctx, pv, pvc)
	if written || err != nil || pvc == nil {
		return 0, err
	}

	// Unlike a lost twin, this causes only an Event: Spillway cannot hold back pods on real nodes.
	if peerOf(pv) == "" && c.backingPVC(pv) == nil {
		c.home.Config.Events.Eventf(pvc, corev1.EventTypeWarning, ReasonVolumeLost,
			"the backing PVC %s/%s is gone, and its data with it unless its volume was retained", c.home.Config.VolumeNamespace, backingName(pv))
	}
	if isMoverPVC(pvc) {
		return requeueAfter, nil
	}

	retry, err := c.resize(ctx, pv, pvc)
	return core.Earliest(requeueAfter, retry), err
}

// recordTwin updates the annotations in which a volume records its twin. pvc may be nil. StorageClasses are not
// watched, so the volume is polled while its class can still be corrected.
func (c *Controller) recordTwin(ctx context.Context, pv *corev1.PersistentVolume, pvc *corev1.PersistentVolumeClaim) (
	requeueAfter time.Duration, written bool, err error,
) {
	ns := c.remoteNamespaceOf(pv)
	if ns == nil {
		return 0, false, nil
	}

	twin := twinOfVolume(ns, pv)
	class := classOf(pv)
	if pvc != nil && !hasDataSource(pvc) && isClassCorrectable(pv, twin) {
		requeueAfter = core.RejectedRetryInterval
		node := pvc.Annotations[AnnotationSelectedNode]
		if !ns.Pair.Pods.HasNode(node) {
			node = ns.Pair.Config.Node
		}

		in := provisionInput{pvc: pvc, policyClass: c.home.Config.Rules.StorageClass(pvc.Namespace, node)}
		in.class, err = c.home.Config.Client.StorageV1().StorageClasses().Get(ctx, pv.Spec.StorageClassName, metav1.GetOptions{})
		if err == nil {
			class = remoteClass(in)
		} else if !apierrors.IsNotFound(err) {
			return 0, false, fmt.Errorf("get StorageClass %s: %w", pv.Spec.StorageClassName, err)
		}
	}

	annotations := planRecord(pv, twin, ns.Local, class)
	if annotations == nil {
		written, err = c.recordDeletion(ctx, pv, pvc, twin)
		return requeueAfter, written, err
	}

	err = c.patchVolume(ctx, pv.Name, jsonObject{"metadata": jsonObject{"resourceVersion": pv.ResourceVersion, "annotations": annotations}})
	if err != nil {
		return 0, false, fmt.Errorf("record the twin of volume %s: %w", pv.Name, err)
	}
	return 0, true, nil
}

// recordDeletion records on a volume that its twin was deleted or restored, for spillway status. pvc and twin may be nil.
func (c *Controller) recordDeletion(ctx context.Context, pv *corev1.PersistentVolume, pvc, twin *corev1.PersistentVolumeClaim) (
	written bool, err error,
) {
	annotations, restored := planDeletionRecord(pv, twin)
	if len(annotations) == 0 {
		return false, nil
	}

	err = c.patchVolume(ctx, pv.Name, jsonObject{"metadata": jsonObject{"resourceVersion": pv.ResourceVersion, "annotations": annotations}})
	if err != nil {
		return false, fmt.Errorf("record the state of the twin of volume %s: %w", pv.Name, err)
	}

	if restored && pvc != nil {
		c.home.Config.Events.Eventf(pvc, corev1.EventTypeNormal, ReasonVolumeRestored,
			"the PVC that holds its data in peer %s was deleted, and the provider has restored it with the same disk", peerOf(pv))
	}
	return true, nil
}

func (c *Controller) patchVolume(ctx context.Context, name string, patch jsonObject) error {
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = c.home.Config.Client.CoreV1().PersistentVolumes().Patch(ctx, name, types.MergePatchType, data,
		metav1.PatchOptions{FieldManager: core.FieldManager})
	return err
}

// backingPVC returns the cached PVC that holds the data of a volume: its twin, or the backing PVC at home. It may be
// nil.
func (c *Controller) backingPVC(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	if peerOf(pv) == "" {
		pvc, _ := c.pvcs.Local.Get(c.home.Config.VolumeNamespace, backingName(pv))
		return pvc
	}
	ns := c.remoteNamespaceOf(pv)
	if ns == nil {
		return nil
	}
	return twinOfVolume(ns, pv)
}

// remoteNamespaceOf returns the tenant namespace of a volume's twin, or nil if that is not known or the peer is
// unreachable.
func (c *Controller) remoteNamespaceOf(pv *corev1.PersistentVolume) (found *core.RemoteNamespace) {
	c.home.ForEachPair(func(p *core.Pair) {
		if !c.isInPeer(p, pv) || p.IsLost() {
			return
		}

		if ns := p.Namespace(namespaceOf(pv)); ns != nil {
			if !ns.WatchSynced(core.KindPVC) || !ns.HasSynced() {
				return // it may have a newer twin than another namespace
			}
			found = ns
		}

		if stateOf(pv) == twinUnrecorded && (found == nil || twinOfVolume(found, pv) == nil) {
			// The claimRef of a retained volume may have been removed or changed.
			namespaces := p.SyncedNamespaces()
			if i := slices.IndexFunc(namespaces, func(ns *core.RemoteNamespace) bool { return twinOfVolume(ns, pv) != nil }); i >= 0 {
				found = namespaces[i]
			}
		}
	})
	return found
}

// removeBacking deletes the PVC that holds the data of a volume, and reports whether it is gone or belongs to another
// volume too.
func (c *Controller) removeBacking(ctx context.Context, pv *corev1.PersistentVolume) (gone bool, err error) {
	if peerOf(pv) != "" {
		return c.isTwinGone(ctx, pv)
	}
	pvc := c.backingPVC(pv)
	if pvc == nil || slices.ContainsFunc(c.aliasesOf(pv), func(alias *corev1.PersistentVolume) bool { return !shouldDelete(alias) }) {
		return true, nil
	}
	return false, c.deleteBacking(ctx, pvc)
}

// deleteBacking deletes a backing PVC, unless it has changed since it was read. Its next event then requeues the key.
func (c *Controller) deleteBacking(ctx context.Context, pvc *corev1.PersistentVolumeClaim) error {
	if pvc.DeletionTimestamp != nil {
		return nil
	}
	err := c.home.Config.Client.CoreV1().PersistentVolumeClaims(pvc.Namespace).Delete(ctx, pvc.Name,
		metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &pvc.UID, ResourceVersion: &pvc.ResourceVersion}})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete PVC %s/%s: %w", pvc.Namespace, pvc.Name, err)
	}
	return nil
}

// removeUnusedBacking deletes the backing PVC with that name if it is unbound and the PVC that it was created for is
// gone.
func (c *Controller) removeUnusedBacking(ctx context.Context, name string) error {
	backing, ok := c.pvcs.Local.Get(c.home.Config.VolumeNamespace, name)
	if !ok || backing.Spec.VolumeName != "" || name != volumeName(core.OriginUID(backing)) ||
		len(c.pvcs.Local.Index(indexUID, string(core.OriginUID(backing)))) > 0 {
		return nil
	}
	return c.deleteBacking(ctx, backing)
}

// isTwinGone reports whether the twin of a volume is gone; pvcCopier deletes it. The cache may be stale, so a live read
// confirms it before the volume, the only record of the twin, is deleted.
func (c *Controller) isTwinGone(ctx context.Context, pv *corev1.PersistentVolume) (bool, error) {
	ns := c.remoteNamespaceOf(pv)
	if ns == nil {
		return c.isUnpeered(ctx, peerOf(pv)) // otherwise the key is requeued when the tenant namespace syncs
	}
	if twin := twinOfVolume(ns, pv); twin != nil {
		c.home.Queue.Add(ns.Pair.KeyFor(core.KindPVC, ns.Local, twin.Name))
		return !c.shouldReclaim(ns, twin), nil // another PersistentVolume may still refer to the twin
	}

	names := []string{cmp.Or(pv.Annotations[v1alpha1.AnnotationTwinName], claimRef(pv).Name), volumeName(volumeID(pv))}
	for _, name := range names {
		twin, err := ns.Pair.Config.Remote.CoreV1().PersistentVolumeClaims(ns.Remote).Get(ctx, name, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
		case err != nil:
			return false, fmt.Errorf("get PVC %s/%s on %s: %w", ns.Remote, name, ns.Pair.Config.Node, err)
		case twin.Labels[v1alpha1.LabelOrigin] == c.home.Config.Origin && slices.Contains(volumeIDs(pv), core.OriginUID(twin)):
			return false, fmt.Errorf("PVC %s/%s on %s still exists", ns.Remote, name, ns.Pair.Config.Node)
		}
	}

	return true, nil
}

// isUnpeered reports whether a peer has no virtual node left, and so will never be reachable again. An unreachable peer
// keeps its nodes.
func (c *Controller) isUnpeered(ctx context.Context, peer string) (bool, error) {
	attached := false
	c.home.ForEachPair(func(p *core.Pair) { attached = attached || p.Config.Peer == peer })
	if attached {
		return false, nil
	}

	nodes, err := c.home.Config.Client.CoreV1().Nodes().List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + peer, Limit: 1})
	if err != nil {
		return false, fmt.Errorf("list nodes of peer %s: %w", peer, err)
	}
	return len(nodes.Items) == 0, nil
}

// remove removes our finalizer from a volume, or else deletes the volume. Each call is one write.
func (c *Controller) remove(ctx context.Context, pv *corev1.PersistentVolume) error {
	var err error
	switch {
	case slices.Contains(pv.Finalizers, v1alpha1.FinalizerVolume):
		others := slices.DeleteFunc(slices.Clone(pv.Finalizers), func(f string) bool { return f == v1alpha1.FinalizerVolume })
		err = c.patchVolume(ctx, pv.Name, jsonObject{"metadata": jsonObject{
			"uid": pv.UID, "resourceVersion": pv.ResourceVersion, "finalizers": others,
		}})
	case pv.DeletionTimestamp == nil:
		err = c.home.Config.Client.CoreV1().PersistentVolumes().Delete(ctx, pv.Name,
			metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pv.UID))})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("remove volume %s: %w", pv.Name, err)
	}

	return nil
}
