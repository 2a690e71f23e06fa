// Package statuspatch writes the status of Spillway's kinds. It uses merge patches, because an update would drop the
// fields that this version does not know.
package statuspatch

import (
	"cmp"
	"context"
	"encoding/json"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Client is the part of a typed client that patches.
type Client[T any] interface {
	Patch(ctx context.Context, name string, pt types.PatchType, data []byte, opts metav1.PatchOptions, subresources ...string) (T, error)
}

// Replace changes the status of o from before to after. It fails with a conflict if o has changed since it was read.
func Replace[T, S any](ctx context.Context, client Client[T], o metav1.Object, before, after S) (updated T, err error) {
	patch, err := Diff(before, after)
	whole, encodeErr := json.Marshal(map[string]any{
		"metadata": map[string]any{"resourceVersion": o.GetResourceVersion(), "uid": o.GetUID()}, "status": after,
	})
	if err = cmp.Or(err, encodeErr); err == nil {
		// Send unchanged fields too: one that is zero in before may be absent from the object.
		patch, err = jsonpatch.MergeMergePatches(patch, whole)
	}
	if err != nil {
		return updated, err
	}

	return Apply(ctx, client, o.GetName(), patch)
}

// Diff returns a patch of the fields that differ, for a status that has other writers. It is {} if none does.
func Diff[S any](before, after S) ([]byte, error) {
	from, errBefore := json.Marshal(map[string]S{"status": before})
	to, errAfter := json.Marshal(map[string]S{"status": after})
	if err := cmp.Or(errBefore, errAfter); err != nil {
		return nil, err
	}
	return jsonpatch.CreateMergePatch(from, to)
}

// Apply sends a patch of the status.
func Apply[T any](ctx context.Context, client Client[T], name string, patch []byte) (T, error) {
	return client.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: v1alpha1.FieldManager}, "status")
}
