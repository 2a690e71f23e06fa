package twindisks

import (
	"context"
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// read collects the input of plan from the API server.
func (c *Controller) read(ctx context.Context, k key) (*input, error) {
	core := c.client.CoreV1()
	in := &input{name: k.twin}

	var err error
	in.twin, err = c.getTwin(ctx, k.twin)
	if err != nil {
		return nil, err
	}

	in.pv, err = c.getVolume(ctx, k.volume)
	if err == nil && in.twin != nil && !in.isRecorded() {
		in.pv, err = c.getVolume(ctx, in.twin.Spec.VolumeName)
	}
	if err != nil {
		return nil, err
	}

	in.namespace, err = nilIfNotFound(core.Namespaces().Get(ctx, k.twin.Namespace, metav1.GetOptions{}))
	if err != nil {
		return nil, fmt.Errorf("get namespace %s: %w", k.twin.Namespace, err)
	}

	peerings, err := c.peerings.List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list Peerings: %w", err)
	}
	in.peerings = peerings.Items

	if in.twin == nil || in.twin.DeletionTimestamp == nil || in.isRecorded() {
		return in, nil
	}
	retained, err := core.PersistentVolumes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelRetainedFor + "=" + in.tenant()})
	if err != nil {
		return nil, fmt.Errorf("list the retained disks of tenant %s: %w", in.tenant(), err)
	}
	in.retained = retained.Items
	return in, nil
}

// getTwin returns a PVC, or nil. It uses a list, because the permission to get PVCs ends with the RoleBinding of a
// terminating namespace.
func (c *Controller) getTwin(ctx context.Context, name cache.ObjectName) (*corev1.PersistentVolumeClaim, error) {
	byName := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector(metav1.ObjectNameField, name.Name).String()}
	list, err := c.client.CoreV1().PersistentVolumeClaims(name.Namespace).List(ctx, byName)
	if err != nil {
		return nil, fmt.Errorf("get PVC %s: %w", name, err)
	}
	if len(list.Items) == 0 {
		return nil, nil
	}
	return &list.Items[0], nil
}

// getVolume returns a PersistentVolume, or nil. name may be empty.
func (c *Controller) getVolume(ctx context.Context, name string) (*corev1.PersistentVolume, error) {
	if name == "" {
		return nil, nil
	}

	pv, err := nilIfNotFound(c.client.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{}))
	if err != nil {
		return nil, fmt.Errorf("get PersistentVolume %s: %w", name, err)
	}
	return pv, nil
}

func nilIfNotFound[T any](object *T, err error) (*T, error) {
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return object, err
}

// apply makes the write of a step, if it has one.
func (c *Controller) apply(ctx context.Context, in *input, next step) error {
	pvcs := c.client.CoreV1().PersistentVolumeClaims(in.name.Namespace)
	switch {
	case next.patchPV != nil:
		if err := patch(ctx, c.client.CoreV1().PersistentVolumes(), in.pv.DeepCopy(), next.patchPV); err != nil {
			return fmt.Errorf("patch PersistentVolume %s: %w", in.pv.Name, err)
		}
	case next.patchTwin != nil:
		if err := patch(ctx, pvcs, in.twin.DeepCopy(), next.patchTwin); err != nil {
			return fmt.Errorf("patch the finalizers of PVC %s: %w", in.name, err)
		}
	case next.createTwin != nil:
		// The consumer has the same field manager, and removes only the annotations that this manager has written.
		_, err := pvcs.Create(ctx, next.createTwin, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
		if err != nil {
			c.events.Eventf(in.pv, corev1.EventTypeWarning, reasonTwinDeleted, "PVC %s cannot be restored yet: %v", in.name, err)
			return fmt.Errorf("restore PVC %s: %w", in.name, err)
		}
	}

	return nil
}

type patcher[T any] interface {
	Patch(ctx context.Context, name string, pt types.PatchType, data []byte, opts metav1.PatchOptions, subresources ...string) (T, error)
}

// patch sends the difference of two objects, and fails if the object has changed since it was read. It modifies before.
func patch[T metav1.Object](ctx context.Context, client patcher[T], before, after T) error {
	before.SetResourceVersion("") // so that the patch has the resourceVersion as a precondition
	beforeJSON, err := json.Marshal(before)
	if err != nil {
		return err
	}
	afterJSON, err := json.Marshal(after)
	if err != nil {
		return err
	}

	data, err := strategicpatch.CreateTwoWayMergePatch(beforeJSON, afterJSON, after)
	if err != nil {
		return err
	}
	_, err = client.Patch(ctx, after.GetName(), types.StrategicMergePatchType, data, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager})
	return err
}
