package controller

import (
	"context"
	"encoding/json"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/internal/runtime/statuspatch"
	"github.com/spillway-dev/spillway/internal/transfer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// describe names the action and the object of a step.
func describe(step transfer.Step) string {
	kind := "VolumeTransfer"
	switch step.Object.(type) {
	case nil:
		return string(step.Kind)
	case *corev1.PersistentVolume:
		kind = "PersistentVolume"
	case *corev1.PersistentVolumeClaim:
		kind = "PVC"
	case *corev1.Pod:
		kind = "pod"
	}

	return fmt.Sprintf("%s %s %s", step.Kind, kind, step.Object.GetName())
}

// write makes the request of a step. An object that has disappeared is no error: the next pass sees that.
func (c *Controller) write(ctx context.Context, step transfer.Step) error {
	var err error
	core := c.cfg.Client.CoreV1()
	switch o := step.Object.(type) {
	case *corev1.PersistentVolume:
		err = writeObject(ctx, core.PersistentVolumes(), step, o)
	case *corev1.PersistentVolumeClaim:
		err = writeObject(ctx, core.PersistentVolumeClaims(o.Namespace), step, o)
	case *corev1.Pod:
		if step.Kind == transfer.Evict {
			err = eviction.Evict(ctx, c.cfg.Client, o, metav1.NewUIDPreconditions(string(o.UID)))
		} else {
			err = writeObject(ctx, core.Pods(o.Namespace), step, o)
		}
	case *v1alpha1.VolumeTransfer:
		if step.Kind == transfer.StartFinalRound {
			err = c.cfg.Movers.StartFinalRound(ctx, o, o.Status.Nonce)
		} else {
			err = writeObject(ctx, c.cfg.Transfers, step, o)
		}
	}
	if err != nil && (!apierrors.IsNotFound(err) || step.Kind == transfer.Create || step.Kind == transfer.PatchStatus) {
		return fmt.Errorf("%s: %w", describe(step), err)
	}

	return nil
}

// objectClient is the part of a typed client that writes.
type objectClient[T any] interface {
	Create(context.Context, T, metav1.CreateOptions) (T, error)
	Patch(context.Context, string, types.PatchType, []byte, metav1.PatchOptions, ...string) (T, error)
	Delete(context.Context, string, metav1.DeleteOptions) error
}

func writeObject[T transfer.Object](ctx context.Context, client objectClient[T], step transfer.Step, o T) error {
	switch step.Kind {
	case transfer.Create:
		_, err := client.Create(ctx, o, metav1.CreateOptions{FieldManager: v1alpha1.FieldManager})
		return err
	case transfer.Delete:
		return client.Delete(ctx, o.GetName(), metav1.DeleteOptions{
			Preconditions: &metav1.Preconditions{UID: new(o.GetUID()), ResourceVersion: new(o.GetResourceVersion())},
		})
	case transfer.PatchStatus:
		old := step.Old.(*v1alpha1.VolumeTransfer)
		_, err := statuspatch.Replace(ctx, client, old, old.Status, step.Object.(*v1alpha1.VolumeTransfer).Status)
		return err
	}

	patch, err := guardedPatch(step.Old, o)
	if err != nil {
		return err
	}

	var subresources []string
	if step.Kind == transfer.Nominate {
		subresources = []string{"status"}
	}

	_, err = client.Patch(ctx, o.GetName(), types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}, subresources...)
	return err
}

// guardedPatch returns a merge patch that fails if the object has changed since it was read. Unlike an update, it keeps
// the fields of a newer API server.
func guardedPatch(old, changed transfer.Object) ([]byte, error) {
	old = old.DeepCopyObject().(transfer.Object)
	old.SetResourceVersion("") // puts it into the difference
	before, err := json.Marshal(old)
	if err != nil {
		return nil, err
	}

	after, err := json.Marshal(changed)
	if err != nil {
		return nil, err
	}
	return jsonpatch.CreateMergePatch(before, after)
}
