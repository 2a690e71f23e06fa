package reflector

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/residency"
	"github.com/spillway-dev/spillway/internal/serverclock"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// provision performs the next step for a PVC that may need a volume. pvc may be nil.
func (v *volumeController) provision(ctx context.Context, pvc *corev1.PersistentVolumeClaim) (time.Duration, error) {
	if !needsVolume(pvc) {
		return 0, nil
	}
	if _, exists := v.pvs.Get("", volumeName(pvc.UID)); exists {
		return 0, nil // the PersistentVolume controller binds them
	}
	input, err := v.provisionInputFor(ctx, pvc)
	if err != nil {
		return 0, err
	}
	next := planVolume(input)
	err = v.applyProvisionStep(ctx, pvc, next)
	if _, rejected := rejectionReason(err); rejected {
		next, err = reportFailure("%s", statusMessage(err)), nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s volume of PVC %s/%s: %w", next.kind, pvc.Namespace, pvc.Name, err)
	}
	if next.reason != "" {
		v.home.cfg.Events.Event(pvc, corev1.EventTypeWarning, next.reason, next.message)
	}
	return next.requeueAfter, nil
}

// provisionInputFor collects the input of planVolume. It reads StorageClasses and nodes live, because such reads are
// too rare to justify watches.
func (v *volumeController) provisionInputFor(ctx context.Context, pvc *corev1.PersistentVolumeClaim) (f provisionInput, err error) {
	f = provisionInput{pvc: pvc, backingNamespace: v.home.cfg.VolumeNamespace, now: serverclock.Home.Now()}
	client := v.home.cfg.Client
	f.class, err = client.StorageV1().StorageClasses().Get(ctx, *pvc.Spec.StorageClassName, metav1.GetOptions{})
	if err != nil {
		return f, fmt.Errorf("get StorageClass %s: %w", *pvc.Spec.StorageClassName, err)
	}
	f.backing, _ = v.pvcs.local.Get(f.backingNamespace, volumeName(pvc.UID))
	if hasDataSource(pvc) {
		f.clone, f.cloneErr = v.cloneSourceOf(pvc)
	}
	if node := pvc.Annotations[annotationSelectedNode]; node != "" {
		f.node, err = client.CoreV1().Nodes().Get(ctx, node, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			f.node = nil
		} else if err != nil {
			return f, fmt.Errorf("get node %s: %w", node, err)
		}
	}
	switch {
	case f.backing == nil && f.node == nil:
		return f, nil
	case f.backing == nil && targetPeer(f) != "":
		err = v.addPeerInput(ctx, &f)
	case f.backingNamespace != "":
		err = v.addHomeInput(ctx, &f)
	}
	return f, err
}

func (v *volumeController) addPeerInput(ctx context.Context, f *provisionInput) error {
	pvc, node := f.pvc, f.node.Name
	if f.clone != nil {
		s := v.remoteNamespaceOf(f.clone.pv)
		if s == nil {
			return fmt.Errorf("find the source of PVC %s/%s: peer %s is unreachable", pvc.Namespace, pvc.Name, peerOf(f.clone.pv))
		}
		node = s.pair.cfg.Node
	}
	f.policyClass = v.home.cfg.Rules.StorageClass(pvc.Namespace, node)
	if g := v.home.grant(pvc.Namespace, node); residency.Decide(g, residency.Object{Kind: residency.PersistentVolumeClaim}) != residency.Sync {
		f.refusal = cmp.Or(g.Rule.Message, "namespace "+pvc.Namespace+" is not open towards it")
	}
	owner := ephemeralOwner(pvc)
	if owner == nil {
		return nil
	}
	// The pod is not bound yet, so no cache has it.
	pod, err := v.home.cfg.Client.CoreV1().Pods(pvc.Namespace).Get(ctx, owner.Name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("get pod %s/%s: %w", pvc.Namespace, owner.Name, err)
	}
	f.ephemeral = err == nil && pod.UID == owner.UID && slices.Contains(translate.EphemeralClaims(pod), pvc.Name)
	return nil
}

func (v *volumeController) addHomeInput(ctx context.Context, f *provisionInput) error {
	if f.backing == nil || f.backing.Spec.VolumeName == "" {
		var err error
		f.localClass, err = v.localClass(ctx, f.class)
		return err
	}
	if f.backing.Status.Phase != corev1.ClaimBound {
		return nil
	}
	var err error
	f.backingVolume, err = v.home.cfg.Client.CoreV1().PersistentVolumes().Get(ctx, f.backing.Spec.VolumeName, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get volume %s: %w", f.backing.Spec.VolumeName, err)
	}
	return nil
}

// localClass returns the StorageClass for backing PVCs at home, or nil if there is none.
func (v *volumeController) localClass(ctx context.Context, class *storagev1.StorageClass) (*storagev1.StorageClass, error) {
	classes := v.home.cfg.Client.StorageV1().StorageClasses()
	if named := class.Parameters[v1alpha1.KeyLocalClass]; named != "" {
		local, err := classes.Get(ctx, named, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("get StorageClass %s: %w", named, err)
		}
		return local, nil
	}
	all, err := classes.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list StorageClasses: %w", err)
	}
	return defaultClass(all.Items), nil
}

func (v *volumeController) applyProvisionStep(ctx context.Context, pvc *corev1.PersistentVolumeClaim, next volumeStep) error {
	core, opts := v.home.cfg.Client.CoreV1(), metav1.CreateOptions{FieldManager: fieldManager}
	var err error
	switch next.kind {
	case volumeCreate:
		_, err = core.PersistentVolumes().Create(ctx, next.pv, opts)
	case volumeCreateBacking:
		_, err = core.PersistentVolumeClaims(next.backing.Namespace).Create(ctx, next.backing, opts)
	case volumeReschedule:
		return v.patchPVC(ctx, pvc, jsonObject{"metadata": jsonObject{"annotations": jsonObject{annotationSelectedNode: nil}}})
	case volumeDeleteBacking:
		return v.deleteBacking(ctx, next.backing)
	}
	if apierrors.IsAlreadyExists(err) {
		return nil // created a moment ago: both names contain the UID of the PVC
	}
	return err
}

// jsonObject is a part of a JSON merge patch.
type jsonObject = map[string]any

func (v *volumeController) patchPVC(ctx context.Context, pvc *corev1.PersistentVolumeClaim, patch jsonObject, subresources ...string) error {
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = v.home.cfg.Client.CoreV1().PersistentVolumeClaims(pvc.Namespace).Patch(ctx, pvc.Name, types.MergePatchType, data,
		metav1.PatchOptions{FieldManager: fieldManager}, subresources...)
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// reconcileVolume deletes a released volume after its data. For other volumes, it records the twin and handles
// expansion.
func (v *volumeController) reconcileVolume(ctx context.Context, pv *corev1.PersistentVolume) (time.Duration, error) {
	switch {
	case shouldDelete(pv):
		gone, err := v.removeBacking(ctx, pv)
		if err != nil || !gone {
			return 0, err
		}
		return 0, v.remove(ctx, pv)
	case pv.DeletionTimestamp != nil && pv.Status.Phase != corev1.VolumeBound:
		return 0, v.remove(ctx, pv) // its data is retained
	}
	ref := claimRef(pv)
	pvc, ok := v.pvcs.local.Get(ref.Namespace, ref.Name)
	if !ok || pvc.UID != ref.UID {
		pvc = nil
	}
	requeueAfter, written, err := v.recordTwin(ctx, pv, pvc)
	if written || err != nil || pvc == nil {
		return 0, err
	}
	if peerOf(pv) == "" && v.backingPVC(pv) == nil {
		v.home.cfg.Events.Eventf(pvc, corev1.EventTypeWarning, reasonVolumeLost,
			"the backing PVC %s/%s is gone, and its data with it unless its volume was retained", v.home.cfg.VolumeNamespace, pv.Name)
	}
	retry, err := v.resize(ctx, pv, pvc)
	return earliest(requeueAfter, retry), err
}

// recordTwin updates the annotations in which a volume records its twin. pvc may be nil. StorageClasses are not
// watched, so the volume is polled while its class can still be corrected.
func (v *volumeController) recordTwin(ctx context.Context, pv *corev1.PersistentVolume, pvc *corev1.PersistentVolumeClaim) (
	requeueAfter time.Duration, written bool, err error,
) {
	s := v.remoteNamespaceOf(pv)
	if s == nil {
		return 0, false, nil
	}
	s.startPVCEvents()
	twin, class := s.twinOfVolume(pv), classOf(pv)
	if pvc != nil && !hasDataSource(pvc) && isClassCorrectable(pv, twin) {
		requeueAfter = rejectedRetryInterval
		f := provisionInput{pvc: pvc, policyClass: v.home.cfg.Rules.StorageClass(pvc.Namespace, s.pair.cfg.Node)}
		f.class, err = v.home.cfg.Client.StorageV1().StorageClasses().Get(ctx, pv.Spec.StorageClassName, metav1.GetOptions{})
		if err == nil {
			class = remoteClass(f)
		} else if !apierrors.IsNotFound(err) {
			return 0, false, fmt.Errorf("get StorageClass %s: %w", pv.Spec.StorageClassName, err)
		}
	}
	annotations := planRecord(pv, twin, s.local, class)
	if annotations == nil {
		return requeueAfter, false, nil
	}
	err = v.patchVolume(ctx, pv.Name, jsonObject{"metadata": jsonObject{"resourceVersion": pv.ResourceVersion, "annotations": annotations}})
	if err != nil {
		return 0, false, fmt.Errorf("record the twin of volume %s: %w", pv.Name, err)
	}
	return 0, true, nil
}

func (v *volumeController) patchVolume(ctx context.Context, name string, patch jsonObject) error {
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = v.home.cfg.Client.CoreV1().PersistentVolumes().Patch(ctx, name, types.MergePatchType, data,
		metav1.PatchOptions{FieldManager: fieldManager})
	return err
}

// backingPVC returns the cached PVC that holds the data of a volume: its twin, or the backing PVC at home. It may be
// nil.
func (v *volumeController) backingPVC(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	if peerOf(pv) == "" {
		pvc, _ := v.pvcs.local.Get(v.home.cfg.VolumeNamespace, pv.Name)
		return pvc
	}
	s := v.remoteNamespaceOf(pv)
	if s == nil {
		return nil
	}
	return s.twinOfVolume(pv)
}

// remoteNamespaceOf returns the tenant namespace of a volume's twin, or nil if that is not known or the peer is
// unreachable.
func (v *volumeController) remoteNamespaceOf(pv *corev1.PersistentVolume) (found *remoteNamespace) {
	v.home.forEachPair(func(p *Pair) {
		if !v.isInPeer(p, pv) || p.isLost() {
			return
		}
		if s := p.namespace(namespaceOf(pv)); s != nil {
			if !s.synced.Load() {
				return // it may have a newer twin than another namespace
			}
			found = s
		}
		if stateOf(pv) == twinUnrecorded && (found == nil || found.twinOfVolume(pv) == nil) {
			// The claimRef of a retained volume may have been removed or changed.
			namespaces := p.syncedNamespaces()
			if i := slices.IndexFunc(namespaces, func(s *remoteNamespace) bool { return s.twinOfVolume(pv) != nil }); i >= 0 {
				found = namespaces[i]
			}
		}
	})
	return found
}

// removeBacking deletes the PVC that holds the data of a volume, and reports whether it is gone.
func (v *volumeController) removeBacking(ctx context.Context, pv *corev1.PersistentVolume) (gone bool, err error) {
	if peerOf(pv) != "" {
		return v.isTwinGone(ctx, pv)
	}
	pvc := v.backingPVC(pv)
	if pvc == nil {
		return true, nil
	}
	return false, v.deleteBacking(ctx, pvc)
}

// deleteBacking deletes a backing PVC, unless it has changed since it was read. Its next event then requeues the key.
func (v *volumeController) deleteBacking(ctx context.Context, pvc *corev1.PersistentVolumeClaim) error {
	if pvc.DeletionTimestamp != nil {
		return nil
	}
	err := v.home.cfg.Client.CoreV1().PersistentVolumeClaims(pvc.Namespace).Delete(ctx, pvc.Name,
		metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &pvc.UID, ResourceVersion: &pvc.ResourceVersion}})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete PVC %s/%s: %w", pvc.Namespace, pvc.Name, err)
	}
	return nil
}

// removeUnusedBacking deletes the backing PVC with that name if it is unbound and the PVC that it was created for is gone.
func (v *volumeController) removeUnusedBacking(ctx context.Context, name string) error {
	backing, ok := v.pvcs.local.Get(v.home.cfg.VolumeNamespace, name)
	if !ok || backing.Spec.VolumeName != "" || name != volumeName(originUID(backing)) ||
		len(v.pvcs.local.Index(indexUID, string(originUID(backing)))) > 0 {
		return nil
	}
	return v.deleteBacking(ctx, backing)
}

// isTwinGone reports whether the twin of a volume is gone; pvcCopier deletes it. The cache may be stale, so a live read
// confirms it before the volume, the only record of the twin, is deleted.
func (v *volumeController) isTwinGone(ctx context.Context, pv *corev1.PersistentVolume) (bool, error) {
	s := v.remoteNamespaceOf(pv)
	if s == nil {
		return v.isUnpeered(ctx, peerOf(pv)) // otherwise the key is requeued when the tenant namespace syncs
	}
	if twin := s.twinOfVolume(pv); twin != nil {
		v.home.queue.Add(key{s.pair.cfg.Node, kindPVC, s.local, twin.Name})
		return !v.shouldReclaim(s, twin), nil // another PersistentVolume may still refer to the twin
	}
	names := []string{cmp.Or(pv.Annotations[v1alpha1.AnnotationTwinName], claimRef(pv).Name), volumeName(volumeID(pv))}
	for _, name := range names {
		twin, err := s.pair.cfg.Remote.CoreV1().PersistentVolumeClaims(s.remote).Get(ctx, name, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
		case err != nil:
			return false, fmt.Errorf("get PVC %s/%s on %s: %w", s.remote, name, s.pair.cfg.Node, err)
		case twin.Labels[v1alpha1.LabelOrigin] == v.home.cfg.Origin && slices.Contains(volumeIDs(pv), originUID(twin)):
			return false, fmt.Errorf("PVC %s/%s on %s still exists", s.remote, name, s.pair.cfg.Node)
		}
	}
	return true, nil
}

// isUnpeered reports whether a peer has no virtual node left, and so will never be reachable again. An unreachable peer
// keeps its nodes.
func (v *volumeController) isUnpeered(ctx context.Context, peer string) (bool, error) {
	attached := false
	v.home.forEachPair(func(p *Pair) { attached = attached || p.cfg.Peer == peer })
	if attached {
		return false, nil
	}
	nodes, err := v.home.cfg.Client.CoreV1().Nodes().List(ctx,
		metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + peer, Limit: 1})
	if err != nil {
		return false, fmt.Errorf("list nodes of peer %s: %w", peer, err)
	}
	return len(nodes.Items) == 0, nil
}

// remove removes our finalizer from a volume, or else deletes the volume. Each call is one write.
func (v *volumeController) remove(ctx context.Context, pv *corev1.PersistentVolume) error {
	var err error
	switch {
	case slices.Contains(pv.Finalizers, v1alpha1.FinalizerVolume):
		others := slices.DeleteFunc(slices.Clone(pv.Finalizers), func(f string) bool { return f == v1alpha1.FinalizerVolume })
		err = v.patchVolume(ctx, pv.Name, jsonObject{"metadata": jsonObject{
			"uid": pv.UID, "resourceVersion": pv.ResourceVersion, "finalizers": others,
		}})
	case pv.DeletionTimestamp == nil:
		err = v.home.cfg.Client.CoreV1().PersistentVolumes().Delete(ctx, pv.Name,
			metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pv.UID))})
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("remove volume %s: %w", pv.Name, err)
	}
	return nil
}

// Volumes lists the volumes in a peer by namespace/name of their PVCs, or by their own name if they have no claimRef.
// The second result is false until the cache has synced.
func (h *Home) Volumes(peer string) (names []string, known bool) {
	for _, pv := range h.volumes.inPeer(peer) {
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
	return names, h.volumes.pvs.HasSynced()
}

// DropVolumes deletes the PersistentVolumes of a peer that is permanently gone, without contacting it. Bound volumes
// are removed with their PVCs, which become Lost. Call it until it reports done.
func (h *Home) DropVolumes(ctx context.Context, peer string) (done bool, err error) {
	done = h.volumes.pvs.HasSynced()
	for _, pv := range h.volumes.inPeer(peer) {
		if !isAbandoned(pv) {
			done = false // until the cache shows it
			err = errors.Join(err, h.volumes.remove(ctx, pv))
		}
	}
	return done, err
}

// isAbandoned reports whether a volume is terminating and no longer waits for the peer. Kubernetes keeps the object
// while its PVC exists.
func isAbandoned(pv *corev1.PersistentVolume) bool {
	return pv.DeletionTimestamp != nil && !slices.Contains(pv.Finalizers, v1alpha1.FinalizerVolume)
}
