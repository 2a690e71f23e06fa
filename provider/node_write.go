package provider

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// minWriteInterval is the pause after a change of a Node. Each one reaches every scheduler and node agent.
	minWriteInterval = time.Second
	// annotationLastAppliedStatus is the counterpart of nodepool.AnnotationLastAppliedMeta for the status.
	annotationLastAppliedStatus = "virtual-kubelet.io/last-applied-node-status"
)

// NotifyNodeStatus implements vknode.NodeProvider.
func (n *nodeController) NotifyNodeStatus(ctx context.Context, notify func(*corev1.Node)) {
	go n.writeChanges(ctx, notify)
}

// writeChanges writes taints itself and passes other changes to notify, until ctx is done.
func (n *nodeController) writeChanges(ctx context.Context, notify func(*corev1.Node)) {
	refresh := time.NewTicker(clusterInfoInterval)
	defer refresh.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-refresh.C:
			_ = n.discoverCluster(ctx) // on error, keep the previous values
		case <-n.taintsChanged:
			n.syncTaints(ctx)
		case <-n.changed:
			if takeSignal(n.taintsChanged) { // first, so that a pool's capacity is not offered without its taints
				n.syncTaints(ctx)
			}
			takeSignal(n.changed)
			notify(n.desiredNode())
			receive(ctx, time.After(minWriteInterval))
		}
	}
}

// syncTaints patches the Node if its taints differ, and then pauses. After an error it requests a retry.
func (n *nodeController) syncTaints(ctx context.Context) {
	existing, err := n.client.CoreV1().Nodes().Get(ctx, n.name, metav1.GetOptions{})
	var patched bool
	if err == nil {
		patched, err = n.patch(ctx, existing, existing.Spec.Taints, map[string]any{})
	}
	if apierrors.IsNotFound(err) {
		err = nil // the Node is created with its taints
	}
	if !apierrors.IsConflict(err) {
		n.setTaintsErr(err)
	}
	if err != nil {
		loop.Trigger(n.taintsChanged)
	}
	if patched || err != nil {
		receive(ctx, time.After(minWriteInterval))
	}
}

func (n *nodeController) setTaintsErr(err error) {
	if err != nil {
		err = fmt.Errorf("update taints: %w", err)
	}
	n.mu.Lock()
	changed := fmt.Sprint(n.taintsErr) != fmt.Sprint(err)
	n.taintsErr = err
	n.mu.Unlock()
	if changed {
		n.onStatusChange()
	}
}

// patch merges the pool's taints into taints, and writes the result and the annotations if that changes the Node.
func (n *nodeController) patch(ctx context.Context, existing *corev1.Node, taints []corev1.Taint,
	annotations map[string]any) (patched bool, err error) {
	n.mu.Lock()
	desired := n.state.taints
	n.mu.Unlock()

	taints, owned := nodepool.MergeTaints(taints, nodepool.OwnedTaints(existing), desired)
	if owned != existing.Annotations[v1alpha1.AnnotationOwnedTaints] {
		annotations[v1alpha1.AnnotationOwnedTaints] = owned
		if owned == "" {
			annotations[v1alpha1.AnnotationOwnedTaints] = nil
		}
	}

	if len(annotations) == 0 && apiequality.Semantic.DeepEqual(taints, existing.Spec.Taints) {
		return false, nil
	}

	raw, err := json.Marshal(map[string]any{
		// With the resource version, the patch fails rather than drop a concurrently added taint.
		"metadata": map[string]any{"resourceVersion": existing.ResourceVersion, "annotations": annotations},
		"spec":     map[string]any{"taints": taints},
	})
	if err != nil {
		return false, err
	}

	_, err = n.client.CoreV1().Nodes().Patch(ctx, n.name, types.MergePatchType, raw, metav1.PatchOptions{FieldManager: "spillway"})
	return err == nil, err
}

// nodeClient records in a new Node which of its fields are ours. virtual-kubelet does that only with its first update,
// so it would never remove a label or resource that is dropped before.
type nodeClient struct{ corev1client.NodeInterface }

// Create implements [corev1client.NodeInterface] for a result of desiredNode.
func (c nodeClient) Create(ctx context.Context, node *corev1.Node, o metav1.CreateOptions) (*corev1.Node, error) {
	meta, _ := json.Marshal(node.ObjectMeta) // no field can fail
	status, _ := json.Marshal(node.Status)
	node = node.DeepCopy()
	node.Annotations[nodepool.AnnotationLastAppliedMeta] = string(meta)
	node.Annotations[annotationLastAppliedStatus] = string(status)
	if _, owned := nodepool.MergeTaints(nil, nil, node.Spec.Taints[1:]); owned != "" {
		node.Annotations[v1alpha1.AnnotationOwnedTaints] = owned
	}
	return c.NodeInterface.Create(ctx, node, o)
}
