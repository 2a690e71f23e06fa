package peering

import (
	"context"
	"fmt"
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
		return pollInterval, c.clearVolumesCondition(ctx, p)
	case !usable && p.Annotations[v1alpha1.AnnotationAbandonVolumes] == "true":
		c.cfg.Log.Info("abandoning volumes", zap.String("peer", p.Name), zap.Strings("volumes", names))
		return pollInterval, volumes.AbandonVolumes(ctx, p.Name)
	}
	status, blocked := p.Status.DeepCopy(), volumesRemovedCondition(p, names, usable)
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
	list := strings.Join(names[:min(len(names), maxListedVolumes)], ", ")
	if more := len(names) - maxListedVolumes; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	waits := "the removal waits for volumes whose data is in the peer (" + list + ")"
	if usable {
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonVolumesInPeer,
			waits + ": copy the data that you need, then delete these PVCs, and their PersistentVolumes if those are retained"}
	}
	command := "spillway unpeer " + p.Name + " --force"
	if p.DeletionTimestamp == nil {
		command += " --borrow-only"
	}
	if p.Spec.API == nil {
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonVolumesUnreachable,
			waits + ", and without spec.api the peer cannot be reached: run spillway peer again and delete these PVCs, or give up the volumes with " + command}
	}
	return conditionState{metav1.ConditionFalse, v1alpha1.ReasonVolumesUnreachable,
		waits + ", and the peer does not respond or no longer shares with this cluster: delete these PVCs when it is back, or give up the volumes with " + command}
}

// clearVolumesCondition removes what awaitVolumes has reported.
func (c *Controller) clearVolumesCondition(ctx context.Context, p *v1alpha1.Peering) error {
	blocked := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionVolumesRemoved)
	if blocked == nil {
		return nil
	}
	status := p.Status.DeepCopy()
	if ready := meta.FindStatusCondition(status.Conditions, v1alpha1.ConditionReady); ready != nil && ready.Reason == blocked.Reason {
		ready.Message = "the Peering is being removed"
	}
	meta.RemoveStatusCondition(&status.Conditions, v1alpha1.ConditionVolumesRemoved)
	return c.status.write(ctx, p, status)
}

// clearAbandonVolumes removes the annotation, so that one left by an earlier removal or copied with a manifest does not
// apply to the next.
func (c *Controller) clearAbandonVolumes(ctx context.Context, p *v1alpha1.Peering) error {
	if _, ok := p.Annotations[v1alpha1.AnnotationAbandonVolumes]; !ok {
		return nil
	}
	patch := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q,"annotations":{%q:null}}}`, p.ResourceVersion,
		v1alpha1.AnnotationAbandonVolumes)
	if _, err := c.client.Patch(ctx, p.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}); err != nil {
		return fmt.Errorf("remove annotation %s from Peering %s: %w", v1alpha1.AnnotationAbandonVolumes, p.Name, err)
	}
	return nil
}
