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

// provision does the next step for a claim, which may be nil, that may need a volume.
func (v *volumes) provision(ctx context.Context, claim *corev1.PersistentVolumeClaim) (time.Duration, error) {
	if !needsVolume(claim) {
		return 0, nil
	}
	if _, made := v.pvs.Get("", volumeName(claim.UID)); made {
		return 0, nil // the cluster's controller binds them
	}
	facts, err := v.facts(ctx, claim)
	if err != nil {
		return 0, err
	}
	todo := planVolume(facts)
	err = v.do(ctx, claim, todo)
	if _, refused := refusalReason(err); refused {
		todo, err = tell("%s", rootMessage(err)), nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s volume of claim %s/%s: %w", todo.kind, claim.Namespace, claim.Name, err)
	}
	if todo.reason != "" {
		v.home.cfg.Events.Event(claim, corev1.EventTypeWarning, todo.reason, todo.message)
	}
	return todo.again, nil
}

// facts reads what planVolume needs. These reads are live: there are few of them, and watches of classes and nodes would be
// for them alone.
func (v *volumes) facts(ctx context.Context, claim *corev1.PersistentVolumeClaim) (f volumeFacts, err error) {
	f = volumeFacts{claim: claim, namespace: v.home.cfg.VolumeNamespace, now: serverclock.Home.Now()}
	client := v.home.cfg.Client
	f.class, err = client.StorageV1().StorageClasses().Get(ctx, *claim.Spec.StorageClassName, metav1.GetOptions{})
	if err != nil {
		return f, fmt.Errorf("get StorageClass %s: %w", *claim.Spec.StorageClassName, err)
	}
	f.behind, _ = v.claims.here.Get(f.namespace, volumeName(claim.UID))
	if hasDataSource(claim) {
		f.clone, f.cloneErr = v.cloneSourceOf(claim)
	}
	if node := claim.Annotations[annotationSelectedNode]; node != "" {
		f.node, err = client.CoreV1().Nodes().Get(ctx, node, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			f.node = nil
		} else if err != nil {
			return f, fmt.Errorf("get node %s: %w", node, err)
		}
	}
	switch {
	case f.behind == nil && f.node == nil:
		return f, nil
	case f.behind == nil && targetPeer(f) != "":
		err = v.factsAtPeer(ctx, &f)
	case f.namespace != "":
		err = v.factsAtHome(ctx, &f)
	}
	return f, err
}

func (v *volumes) factsAtPeer(ctx context.Context, f *volumeFacts) error {
	claim, node := f.claim, f.node.Name
	if f.clone != nil {
		s := v.spaceOf(f.clone.pv)
		if s == nil {
			return fmt.Errorf("find the source of PVC %s/%s: peer %s does not answer", claim.Namespace, claim.Name, peerOf(f.clone.pv))
		}
		node = s.pair.cfg.Node
	}
	f.ruled = v.home.cfg.Rules.StorageClass(claim.Namespace, node)
	if g := v.home.grant(claim.Namespace, node); residency.Decide(g, residency.Object{Kind: residency.PersistentVolumeClaim}) != residency.Sync {
		f.refusal = cmp.Or(g.Rule.Message, "namespace "+claim.Namespace+" is not open towards it")
	}
	owner := ephemeralOwner(claim)
	if owner == nil {
		return nil
	}
	// The pod is not bound yet, so no cache has it.
	pod, err := v.home.cfg.Client.CoreV1().Pods(claim.Namespace).Get(ctx, owner.Name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("get pod %s/%s: %w", claim.Namespace, owner.Name, err)
	}
	f.ephemeral = err == nil && pod.UID == owner.UID && slices.Contains(translate.EphemeralClaims(pod), claim.Name)
	return nil
}

func (v *volumes) factsAtHome(ctx context.Context, f *volumeFacts) error {
	if f.behind == nil || f.behind.Spec.VolumeName == "" {
		var err error
		f.local, err = v.localClass(ctx, f.class)
		return err
	}
	if f.behind.Status.Phase != corev1.ClaimBound {
		return nil
	}
	var err error
	f.source, err = v.home.cfg.Client.CoreV1().PersistentVolumes().Get(ctx, f.behind.Spec.VolumeName, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("get volume %s: %w", f.behind.Spec.VolumeName, err)
	}
	return nil
}

// localClass is the class of volumes at home that ours stands for; nil when none is known.
func (v *volumes) localClass(ctx context.Context, class *storagev1.StorageClass) (*storagev1.StorageClass, error) {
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

func (v *volumes) do(ctx context.Context, claim *corev1.PersistentVolumeClaim, todo volumeStep) error {
	core, made := v.home.cfg.Client.CoreV1(), metav1.CreateOptions{FieldManager: fieldManager}
	var err error
	switch todo.kind {
	case volumeCreate:
		_, err = core.PersistentVolumes().Create(ctx, todo.pv, made)
	case volumeBack:
		_, err = core.PersistentVolumeClaims(todo.behind.Namespace).Create(ctx, todo.behind, made)
	case volumeReschedule:
		return v.patchClaim(ctx, claim, object{"metadata": object{"annotations": object{annotationSelectedNode: nil}}})
	case volumeDiscard:
		return v.deleteBacking(ctx, todo.behind)
	}
	if apierrors.IsAlreadyExists(err) {
		return nil // made a moment ago: both carry the claim's UID in their names
	}
	return err
}

// object is JSON.
type object = map[string]any

func (v *volumes) patchClaim(ctx context.Context, claim *corev1.PersistentVolumeClaim, patch object, sub ...string) error {
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = v.home.cfg.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Patch(ctx, claim.Name, types.MergePatchType, data,
		metav1.PatchOptions{FieldManager: fieldManager}, sub...)
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// keep does the next step for a volume: it is deleted after its data, records its twin, and grows.
func (v *volumes) keep(ctx context.Context, pv *corev1.PersistentVolume) (time.Duration, error) {
	switch {
	case released(pv):
		gone, err := v.removeBehind(ctx, pv)
		if err != nil || !gone {
			return 0, err
		}
		return 0, v.remove(ctx, pv)
	case pv.DeletionTimestamp != nil && pv.Status.Phase != corev1.VolumeBound:
		return 0, v.remove(ctx, pv) // what is behind it is retained
	}
	ref := claimOf(pv)
	claim, ok := v.claims.here.Get(ref.Namespace, ref.Name)
	if !ok || claim.UID != ref.UID {
		claim = nil
	}
	again, wrote, err := v.record(ctx, pv, claim)
	if wrote || err != nil || claim == nil {
		return 0, err
	}
	if peerOf(pv) == "" && v.behind(pv) == nil {
		v.home.cfg.Events.Eventf(claim, corev1.EventTypeWarning, reasonVolumeLost,
			"the backing PVC %s/%s is gone, and its data with it unless its volume was retained", v.home.cfg.VolumeNamespace, pv.Name)
	}
	retry, err := v.grow(ctx, pv, claim)
	return sooner(again, retry), err
}

// record updates what a volume records of its twin. claim may be nil. StorageClasses are not watched, so the volume is
// polled while its class can still be corrected.
func (v *volumes) record(ctx context.Context, pv *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) (
	again time.Duration, wrote bool, err error,
) {
	s := v.spaceOf(pv)
	if s == nil {
		return 0, false, nil
	}
	s.startPVCEvents()
	twin, class := s.twinOfVolume(pv), classOf(pv)
	if claim != nil && !hasDataSource(claim) && classCorrectable(pv, twin) {
		again = retryRefused
		f := volumeFacts{claim: claim, ruled: v.home.cfg.Rules.StorageClass(claim.Namespace, s.pair.cfg.Node)}
		f.class, err = v.home.cfg.Client.StorageV1().StorageClasses().Get(ctx, pv.Spec.StorageClassName, metav1.GetOptions{})
		if err == nil {
			class = remoteClass(f)
		} else if !apierrors.IsNotFound(err) {
			return 0, false, fmt.Errorf("get StorageClass %s: %w", pv.Spec.StorageClassName, err)
		}
	}
	annotations := planRecord(pv, twin, s.local, class)
	if annotations == nil {
		return again, false, nil
	}
	err = v.patchVolume(ctx, pv.Name, object{"metadata": object{"resourceVersion": pv.ResourceVersion, "annotations": annotations}})
	if err != nil {
		return 0, false, fmt.Errorf("record the twin of volume %s: %w", pv.Name, err)
	}
	return 0, true, nil
}

func (v *volumes) patchVolume(ctx context.Context, name string, patch object) error {
	data, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = v.home.cfg.Client.CoreV1().PersistentVolumes().Patch(ctx, name, types.MergePatchType, data,
		metav1.PatchOptions{FieldManager: fieldManager})
	return err
}

// behind is the claim that a volume stands on, as the caches show it: its twin, or the one at home. It may be nil.
func (v *volumes) behind(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	if peerOf(pv) == "" {
		claim, _ := v.claims.here.Get(v.home.cfg.VolumeNamespace, pv.Name)
		return claim
	}
	s := v.spaceOf(pv)
	if s == nil {
		return nil
	}
	return s.twinOfVolume(pv)
}

// spaceOf is where the twin of a volume is; nil while that is not known, or its peer does not answer.
func (v *volumes) spaceOf(pv *corev1.PersistentVolume) (found *space) {
	v.home.eachPair(func(p *Pair) {
		if !v.isAt(p, pv) || p.lost() {
			return
		}
		if s := p.space(namespaceOf(pv)); s != nil {
			if !s.ready.Load() {
				return // it may have a newer twin than another namespace
			}
			found = s
		}
		if stateOf(pv) == twinUnrecorded && (found == nil || found.twinOfVolume(pv) == nil) {
			// The claimRef of a retained volume may have been removed or changed.
			spaces := p.readySpaces()
			if i := slices.IndexFunc(spaces, func(s *space) bool { return s.twinOfVolume(pv) != nil }); i >= 0 {
				found = spaces[i]
			}
		}
	})
	return found
}

// removeBehind removes the claim that a volume stands on and says whether it is gone.
func (v *volumes) removeBehind(ctx context.Context, pv *corev1.PersistentVolume) (gone bool, err error) {
	if peerOf(pv) != "" {
		return v.twinGone(ctx, pv)
	}
	claim := v.behind(pv)
	if claim == nil {
		return true, nil
	}
	return false, v.deleteBacking(ctx, claim)
}

// deleteBacking deletes a backing PVC, unless it has changed since it was read. Its next event then brings the key back.
func (v *volumes) deleteBacking(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	if claim.DeletionTimestamp != nil {
		return nil
	}
	err := v.home.cfg.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Delete(ctx, claim.Name,
		metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &claim.UID, ResourceVersion: &claim.ResourceVersion}})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete claim %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	return nil
}

// removeUnusedBacking deletes the backing PVC with that name if it is unbound and the PVC that it was created for is gone.
func (v *volumes) removeUnusedBacking(ctx context.Context, name string) error {
	backing, ok := v.claims.here.Get(v.home.cfg.VolumeNamespace, name)
	if !ok || backing.Spec.VolumeName != "" || name != volumeName(originUID(backing)) ||
		len(v.claims.here.Index(indexUID, string(originUID(backing)))) > 0 {
		return nil
	}
	return v.deleteBacking(ctx, backing)
}

// twinGone says whether the twin of a volume is gone; the loop of PVCs deletes it. The cache may be behind, so the
// peer is asked before the volume, the only record of it, goes.
func (v *volumes) twinGone(ctx context.Context, pv *corev1.PersistentVolume) (bool, error) {
	s := v.spaceOf(pv)
	if s == nil {
		return v.unpeered(ctx, peerOf(pv)) // otherwise it comes back with the space
	}
	if twin := s.twinOfVolume(pv); twin != nil {
		v.home.queue.Add(key{s.pair.cfg.Node, kindClaim, s.local, twin.Name})
		return !v.reclaims(s, twin), nil // another PersistentVolume may still lead to the twin
	}
	names := []string{cmp.Or(pv.Annotations[v1alpha1.AnnotationTwinName], claimOf(pv).Name), volumeName(volumeID(pv))}
	for _, name := range names {
		twin, err := s.pair.cfg.Remote.CoreV1().PersistentVolumeClaims(s.remote).Get(ctx, name, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
		case err != nil:
			return false, fmt.Errorf("get claim %s/%s on %s: %w", s.remote, name, s.pair.cfg.Node, err)
		case twin.Labels[v1alpha1.LabelOrigin] == v.home.cfg.Origin && slices.Contains(volumeIDs(pv), originUID(twin)):
			return false, fmt.Errorf("claim %s/%s on %s is still there", s.remote, name, s.pair.cfg.Node)
		}
	}
	return true, nil
}

// unpeered says whether home has no node of a peer left, so that nobody will ever answer for it. The nodes of a peer that is away stay.
func (v *volumes) unpeered(ctx context.Context, peer string) (bool, error) {
	attached := false
	v.home.eachPair(func(p *Pair) { attached = attached || p.cfg.Peer == peer })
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

// remove takes our finalizer from a volume, and then the volume: one write each.
func (v *volumes) remove(ctx context.Context, pv *corev1.PersistentVolume) error {
	var err error
	switch {
	case slices.Contains(pv.Finalizers, v1alpha1.FinalizerVolume):
		others := slices.DeleteFunc(slices.Clone(pv.Finalizers), func(f string) bool { return f == v1alpha1.FinalizerVolume })
		err = v.patchVolume(ctx, pv.Name, object{"metadata": object{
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

// Volumes names what is kept at a peer, each as its claim's namespace/name, or the volume's name where the claim has been taken
// away from it. The second result is false while that is not known.
func (h *Home) Volumes(peer string) (names []string, known bool) {
	for _, pv := range h.volumes.of(peer) {
		if dropped(pv) {
			continue
		}
		if ref := claimOf(pv); ref.Name != "" {
			names = append(names, ref.Namespace+"/"+ref.Name)
		} else {
			names = append(names, pv.Name)
		}
	}
	slices.Sort(names)
	return names, h.volumes.pvs.HasSynced()
}

// DropVolumes forgets, at home, all volumes at a peer that will not answer again, without asking it. Those that are claimed go with
// their claims, which become Lost. It does one round and says whether all was asked for; call it again until then.
func (h *Home) DropVolumes(ctx context.Context, peer string) (done bool, err error) {
	done = h.volumes.pvs.HasSynced()
	for _, pv := range h.volumes.of(peer) {
		if !dropped(pv) {
			done = false // until the cache shows it
			err = errors.Join(err, h.volumes.remove(ctx, pv))
		}
	}
	return done, err
}

// dropped says whether a volume is deleted and no longer waits for the peer. Kubernetes keeps the object while its PVC exists.
func dropped(pv *corev1.PersistentVolume) bool {
	return pv.DeletionTimestamp != nil && !slices.Contains(pv.Finalizers, v1alpha1.FinalizerVolume)
}
