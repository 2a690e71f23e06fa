package transfers

import (
	"context"
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// discardPlan is one round of giving up the transferred volumes in a peer.
type discardPlan struct {
	abort   []*v1alpha1.VolumeTransfer
	giveUp  []*corev1.PersistentVolume
	waiting []string // names of the transfers that must end first
}

// planDiscard only ever gives up PersistentVolumes that stand for a volume in the peer. If a controller is running,
// they stay until it has finished or undone each transfer, so that PVCs whose data is at home are bound again. The
// exception is the target of an aborted transfer, whose deletion would wait for the peer.
func (s consumerState) planDiscard(controllerAlive bool) discardPlan {
	var plan discardPlan
	var abortedTargets []string
	for _, t := range cluster.Pointers(s.transfers) {
		if !t.Status.Phase.IsInProgress() {
			continue
		}
		if !t.Spec.Abort && !t.Status.Phase.IsCommitted() {
			plan.abort = append(plan.abort, t)
		}
		if controllerAlive {
			plan.waiting = append(plan.waiting, t.Name)
		}

		for _, v := range t.Status.Volumes {
			if t.Status.Phase == v1alpha1.TransferAborting {
				abortedTargets = append(abortedTargets, v.TargetVolume)
			}
		}
	}

	for _, pv := range cluster.Pointers(s.pvs) {
		transferred := pv.Annotations[v1alpha1.AnnotationTransferredBy] != "" || volumes.IsNewOrdinal(pv) || s.isAuxiliary(pv.Name)
		if (transferred && len(plan.waiting) == 0) || slices.Contains(abortedTargets, pv.Name) {
			plan.giveUp = append(plan.giveUp, pv)
		}
	}
	return plan
}

// isAuxiliary reports whether a PersistentVolume is the retained or the target volume of a transfer.
func (s consumerState) isAuxiliary(pv string) bool {
	return slices.ContainsFunc(s.transfers, func(t v1alpha1.VolumeTransfer) bool {
		return slices.ContainsFunc(t.Status.Volumes,
			func(v v1alpha1.TransferVolume) bool { return v.RetainedVolume == pv || v.TargetVolume == pv })
	})
}

// Discard performs one round of aborting the transfers with peer and deleting the PersistentVolumes of transferred
// volumes there. An empty peer stands for all. It does not contact the peer, whose copy goes with the tenant. Call it
// again while it returns the names of transfers or PersistentVolumes.
func Discard(ctx context.Context, c *cluster.Cluster, steps *console.Steps, peer string, controllerAlive bool) (left []string, err error) {
	s, err := readConsumer(ctx, c, peer)
	if err != nil {
		return nil, err
	}

	plan := s.planDiscard(controllerAlive)
	for _, t := range plan.abort {
		if err := Request(ctx, c, t, map[string]any{"abort": true}); err != nil {
			return nil, err
		}
		steps.Changed = true
	}

	for _, pv := range plan.giveUp {
		switch err := giveUp(ctx, c, pv); {
		case apierrors.IsConflict(err):
			plan.waiting = append(plan.waiting, pv.Name)
		case err != nil && !apierrors.IsNotFound(err):
			return nil, cluster.WrapError(c, "delete PersistentVolume "+pv.Name, err)
		}
		steps.Changed = true
	}

	return plan.waiting, nil
}

// Request sets fields in the spec of t. It is not an error if t is gone.
func Request(ctx context.Context, c *cluster.Cluster, t *v1alpha1.VolumeTransfer, fields map[string]any) error {
	patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"uid": t.UID}, "spec": fields}) // plain data
	_, err := c.VolumeTransfers.Patch(ctx, t.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return cluster.WrapError(c, "patch VolumeTransfer "+t.Name, err)
}

// giveUp deletes pv without Spillway's finalizer. Kubernetes keeps the object while a PVC is bound to it.
func giveUp(ctx context.Context, c *cluster.Cluster, pv *corev1.PersistentVolume) error {
	pvs := c.Kube.CoreV1().PersistentVolumes()
	if err := pvs.Delete(ctx, pv.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pv.UID))}); err != nil {
		return err
	}

	latest, err := pvs.Get(ctx, pv.Name, metav1.GetOptions{})
	if err != nil || latest.UID != pv.UID {
		return err
	}

	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": latest.ResourceVersion,
		"finalizers": slices.DeleteFunc(latest.Finalizers, func(f string) bool { return f == v1alpha1.FinalizerVolume })}})
	if err != nil {
		return err
	}

	_, err = pvs.Patch(ctx, pv.Name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
	return err
}
