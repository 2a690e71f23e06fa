package placer

import (
	"context"
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// bind binds a pod to a virtual node, and returns the bound pod. Like the scheduler, it first selects that node for the
// pod's unbound PVCs. It then returns nil, and binds the pod in a later pass, when they have their volumes.
func (b *burstController) bind(ctx context.Context, d placement.Decision) (*corev1.Pod, error) {
	for _, pvc := range d.Unbound {
		if pvc.UID == "" || pvc.Annotations[volumes.AnnotationSelectedNode] != "" {
			continue
		}
		// After a conflict, the newer PVC triggers another pass.
		if err := b.selectNode(ctx, pvc, d.Node); err != nil && !apierrors.IsConflict(err) {
			return nil, fmt.Errorf("select node %s for PVC %s: %w", d.Node, pvc.Name, err)
		}
	}

	if len(d.Unbound) > 0 {
		return nil, nil
	}

	err := b.cfg.Client.CoreV1().Pods(d.Pod.Namespace).Bind(ctx, &corev1.Binding{
		ObjectMeta: metav1.ObjectMeta{Namespace: d.Pod.Namespace, Name: d.Pod.Name, UID: d.Pod.UID, ResourceVersion: d.Pod.ResourceVersion},
		Target:     corev1.ObjectReference{Kind: "Node", Name: d.Node},
	}, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
	if err != nil {
		return nil, fmt.Errorf("bind to node %s: %w", d.Node, err)
	}

	bound := *d.Pod
	bound.Spec.NodeName = d.Node
	return &bound, nil
}

func (b *burstController) selectNode(ctx context.Context, pvc *corev1.PersistentVolumeClaim, node string) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"resourceVersion": pvc.ResourceVersion, "annotations": map[string]string{volumes.AnnotationSelectedNode: node},
	}})
	if err != nil {
		return err
	}
	_, err = b.cfg.Client.CoreV1().PersistentVolumeClaims(pvc.Namespace).Patch(ctx, pvc.Name, types.MergePatchType, patch,
		metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return err
}
