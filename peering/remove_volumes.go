package peering

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// volumesPollInterval is how often a removal that waits for volumes is reconciled. That wait can last for days.
	volumesPollInterval = 2 * time.Second
	// maxListedVolumes is how many volumes a condition names.
	maxListedVolumes = 5
)

// PeerVolumes is implemented by VirtualNodes that keep volumes in peers. Their Remove does not finish while a peer has
// any.
type PeerVolumes interface {
	// Volumes returns the sorted names of the volumes whose data is in a peer.
	Volumes(peer string) []string
	// AbandonVolumes performs one step of deleting their PersistentVolumes. It does not contact the peer, where the
	// data stays.
	AbandonVolumes(ctx context.Context, peer string) error
}

// awaitVolumes reports the volumes that block the removal of a virtual node, and returns when to reconcile again. An
// outage alone never deletes a PersistentVolume, which is the only record of the data at home: that also takes the
// administrator's annotation.
func (c *Controller) awaitVolumes(ctx context.Context, p *v1alpha1.Peering, usable bool) (time.Duration, error) {
	var names []string
	volumes, ok := c.cfg.Nodes.(PeerVolumes)
	if ok {
		names = volumes.Volumes(p.Name)
	}

	switch {
	case len(names) == 0:
		return pollInterval, c.clearRemovalCondition(ctx, p, v1alpha1.ConditionVolumesRemoved)
	case !usable && p.Annotations[v1alpha1.AnnotationAbandonVolumes] == "true":
		c.cfg.Log.Info("abandoning volumes", zap.String("peer", p.Name), zap.Strings("volumes", names))
		return pollInterval, volumes.AbandonVolumes(ctx, p.Name)
	}

	status := p.Status.DeepCopy()
	blocked := volumesRemovedCondition(p, names, usable)
	if p.Spec.Borrow != nil {
		c.reportAccess(ctx, p, status, &observation{}) // the tunnel stays up for as long as this takes
	}

	setCondition(&status.Conditions, v1alpha1.ConditionVolumesRemoved, blocked, p.Generation)
	if p.DeletionTimestamp != nil {
		setCondition(&status.Conditions, v1alpha1.ConditionReady, blocked, p.Generation)
	}
	return volumesPollInterval, c.status.write(ctx, p, status)
}

// awaitsVolumes reports whether awaitVolumes has found volumes.
func awaitsVolumes(p *v1alpha1.Peering) bool {
	return meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionVolumesRemoved) != nil
}

// volumesRemovedCondition says which volumes block the removal and what to do.
func volumesRemovedCondition(p *v1alpha1.Peering, names []string, usable bool) conditionState {
	waits := "the removal waits for volumes whose data is in the peer (" + joinVolumes(names) + ")"
	if usable {
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonVolumesInPeer,
			waits + ": move them home with spillway migrate --volumes, or have their owners copy the data " +
				"and delete these PVCs once no pod mounts them, and their PersistentVolumes if those are retained"}
	}

	command := "spillway unpeer " + p.Name + " --force"
	if p.DeletionTimestamp == nil {
		command += " --borrow-only"
	}
	if p.Spec.API == nil {
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonVolumesUnreachable,
			waits + ", and without spec.api the peer cannot be reached: run spillway peer again and move them home, or give up the volumes with " + command}
	}

	return conditionState{metav1.ConditionFalse, v1alpha1.ReasonVolumesUnreachable,
		waits + ", and the peer does not respond or no longer shares with this cluster: move them home when it is back, or give up the volumes with " + command}
}

// joinVolumes lists the first names and counts the rest.
func joinVolumes(names []string) string {
	list := strings.Join(names[:min(len(names), maxListedVolumes)], ", ")
	if more := len(names) - maxListedVolumes; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}

// reportTransferredVolumes reports the PVCs that block the removal of the tenant, or that there are none.
func (c *Controller) reportTransferredVolumes(ctx context.Context, p *v1alpha1.Peering, pvcs []string) error {
	if len(pvcs) == 0 {
		return c.clearRemovalCondition(ctx, p, v1alpha1.ConditionTenantRemoved)
	}

	keep := "restore spec.share"
	if p.DeletionTimestamp != nil {
		keep = "remove the finalizer " + v1alpha1.FinalizerProvider + " and run spillway peer again"
	}

	blocked := conditionState{metav1.ConditionFalse, v1alpha1.ReasonTransferredVolumes, fmt.Sprintf(
		"the tenant has no access any more, but says that PVCs here have the only current copy of its data (%s): "+
			"to let it fetch the data, %s; to delete the data, run kubectl annotate peering %s %s=true",
		joinVolumes(pvcs), keep, p.Name, v1alpha1.AnnotationDiscardVolumes)}
	status := p.Status.DeepCopy()
	meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionTenantReady)
	setCondition(&status.Conditions, v1alpha1.ConditionTenantRemoved, blocked, p.Generation)
	if p.DeletionTimestamp != nil && !awaitsVolumes(p) && !awaitsPods(p) {
		setCondition(&status.Conditions, v1alpha1.ConditionReady, blocked, p.Generation)
	}

	return c.status.write(ctx, p, status)
}

// clearEndedRemovals removes the conditions and annotations of removals that have finished or were called off. An
// annotation that was left by one, or copied with a manifest, must not apply to the next.
func (c *Controller) clearEndedRemovals(ctx context.Context, p *v1alpha1.Peering, borrows, shares bool) error {
	err := c.clearRemovalCondition(ctx, p, v1alpha1.ConditionVolumesRemoved)
	if err == nil {
		err = c.clearRemovalCondition(ctx, p, v1alpha1.ConditionPodsRemoved)
	}
	if err == nil && (shares || !slices.Contains(p.Finalizers, v1alpha1.FinalizerProvider)) {
		err = c.clearRemovalCondition(ctx, p, v1alpha1.ConditionTenantRemoved)
	}
	if err == nil && borrows {
		err = c.clearAnnotation(ctx, p, v1alpha1.AnnotationAbandonVolumes)
	}
	if err == nil && borrows {
		err = c.clearAnnotation(ctx, p, v1alpha1.AnnotationForceRemoval)
	}
	if err == nil && shares {
		err = c.clearAnnotation(ctx, p, v1alpha1.AnnotationDiscardVolumes)
	}

	return err
}

// clearRemovalCondition removes a condition that says what a removal waits for, and its copy in Ready.
func (c *Controller) clearRemovalCondition(ctx context.Context, p *v1alpha1.Peering, conditionType string) error {
	blocked := meta.FindStatusCondition(p.Status.Conditions, conditionType)
	if blocked == nil {
		return nil
	}
	status := p.Status.DeepCopy()
	if ready := meta.FindStatusCondition(status.Conditions, v1alpha1.ConditionReady); ready != nil && ready.Reason == blocked.Reason {
		ready.Message = "the Peering is being removed"
	}
	meta.RemoveStatusCondition(&status.Conditions, conditionType)
	return c.status.write(ctx, p, status)
}

func (c *Controller) clearAnnotation(ctx context.Context, p *v1alpha1.Peering, key string) error {
	if _, ok := p.Annotations[key]; !ok {
		return nil
	}
	patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"annotations":{%q:null}}}`, p.ResourceVersion, key)
	if _, err := c.client.Patch(ctx, p.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}); err != nil {
		return fmt.Errorf("remove annotation %s from Peering %s: %w", key, p.Name, err)
	}
	return nil
}
