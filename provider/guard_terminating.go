package provider

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// No kubelet finishes the deletion of a guard, and the scheduler applies a guard until it is gone. Even a deletion without
// a grace period can stop halfway: the API server needs two writes, and skips the second if the client disconnects.

// isHeld reports whether a guard is terminating and has a finalizer, so that another deletion would not remove it.
func isHeld(guard *corev1.Pod) bool {
	return guard.DeletionTimestamp != nil && len(guard.Finalizers) > 0
}

// isHalfDeleted reports whether a guard is terminating, and another deletion would remove it.
func isHalfDeleted(guard *corev1.Pod) bool {
	return guard.DeletionTimestamp != nil && len(guard.Finalizers) == 0
}

// stillCached returns the cached guards that only wait for the watch to report their successful deletion.
func stillCached(deleted, cached []*corev1.Pod) (out []*corev1.Pod) {
	for _, guard := range cached {
		isSame := func(d *corev1.Pod) bool { return d.Name == guard.Name && d.UID == guard.UID }
		if slices.Contains(deleted, guard) || (isHalfDeleted(guard) && slices.ContainsFunc(deleted, isSame)) {
			out = append(out, guard)
		}
	}
	return out
}

// heldGuardError returns an error if a finalizer keeps a guard that is not wanted. It names the same guard for any
// order of have, so that the condition's message is stable.
func heldGuardError(want, have []*corev1.Pod) error {
	outdated := slices.DeleteFunc(slices.Clone(have), func(guard *corev1.Pod) bool {
		return !isHeld(guard) || slices.ContainsFunc(want, func(w *corev1.Pod) bool { return w.Name == guard.Name })
	})
	if len(outdated) == 0 {
		return nil
	}

	guard := slices.MinFunc(outdated, func(a, b *corev1.Pod) int { return strings.Compare(a.Name, b.Name) })
	return fmt.Errorf("the outdated guard pod %s/%s stays until its finalizers are removed: %s",
		guard.Namespace, guard.Name, strings.Join(guard.Finalizers, ", "))
}
