package reflector

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A step is not repeated from the same object versions within the expectations timeout.
func TestWriteHistory_Duplicate(t *testing.T) {
	w, k, at := newExpectations(), key{name: "web"}, time.Unix(1000, 0)
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u", ResourceVersion: "7"}}
	newer := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u", ResourceVersion: "8"}}
	next := step{kind: stepPatch, patch: []byte(`{"a":1}`)}
	if w.isDuplicate(k, newAppliedStep(next, pod, nil, at)) {
		t.Error("nothing was done yet")
	}
	w.recordStep(k, newAppliedStep(next, pod, nil, at))
	for name, row := range map[string]struct {
		k    key
		next step
		pod  *corev1.Pod
		at   time.Time
		want bool
	}{
		"at once":         {k, next, pod, at, true},
		"a moment later":  {k, next, pod, at.Add(expectationsTimeout - 1), true},
		"too late":        {k, next, pod, at.Add(expectationsTimeout), false},
		"another patch":   {k, step{kind: stepPatch, patch: []byte(`{"a":2}`)}, pod, at, false},
		"a newer object":  {k, next, newer, at, false},
		"for another pod": {key{name: "db"}, next, pod, at, false},
	} {
		if got := w.isDuplicate(row.k, newAppliedStep(row.next, row.pod, nil, row.at)); got != row.want {
			t.Errorf("%s: done %v, want %v", name, got, row.want)
		}
	}
	if w.forget(k); w.isDuplicate(k, newAppliedStep(next, pod, nil, at)) {
		t.Error("the step of a deleted pod is still recorded")
	}
}

// A rejected twin waits, and a changed one does not.
func TestWriteHistory_Rejection(t *testing.T) {
	w, k, at := newExpectations(), key{name: "web"}, time.Unix(1000, 0)
	twin, other := &corev1.Pod{Spec: corev1.PodSpec{Hostname: "a"}}, &corev1.Pod{Spec: corev1.PodSpec{Hostname: "b"}}
	w.recordRejection(k, twin, at.Add(rejectedRetryInterval))
	if got := w.rejectionWait(k, twin.DeepCopy(), at.Add(time.Second)); got != rejectedRetryInterval-time.Second {
		t.Errorf("the same twin waits %s", got)
	}
	if got := w.rejectionWait(k, other, at); got != 0 {
		t.Errorf("a changed one waits %s", got)
	}
	if w.recordRejection(k, nil, at); w.rejectionWait(k, twin, at) != 0 {
		t.Error("it waits after the rejection was cleared")
	}
	patch, status := step{kind: stepPatch, patch: []byte("1")}, step{kind: stepPatch, patch: []byte("1"), subresource: "resize"}
	w.recordPatch(k, patch, at)
	if !w.wasPatchSent(k, patch, at) || w.wasPatchSent(k, status, at) || w.wasPatchSent(k, patch, at.Add(rejectedRetryInterval)) || w.wasPatchSent(k, step{kind: stepCreate}, at) {
		t.Error("a patch counts as sent to another subresource, forever, or not at all")
	}
}

// A created copy is not created again until it is cached or the expectation expires.
func TestExpectations_Create(t *testing.T) {
	w, k, at := newExpectations(), key{kind: kindSecret, name: "web"}, time.Unix(1000, 0)
	if w.isCreatePending(k, at) {
		t.Error("a create is pending before any was recorded")
	}
	if w.expectCreate(k, at); !w.isCreatePending(k, at.Add(time.Second)) || w.isCreatePending(k, at.Add(expectationsTimeout)) {
		t.Error("the create is not pending, or is pending for too long")
	}
	if w.clearCreate(k); w.isCreatePending(k, at) {
		t.Error("the create is pending after it was cleared")
	}
}

// A peer that keeps changing a pod's status costs home one write per second on average, and the last status is still
// written.
func TestStatusLimiter_StatusesAreBounded(t *testing.T) {
	w, k, start := newExpectations(), key{name: "web"}, time.Unix(1000, 0)
	writes, longest := 0, time.Duration(0)
	for at := start; at.Before(start.Add(10 * time.Minute)); at = at.Add(50 * time.Millisecond) {
		wait := w.tooManyStatuses(k, at)
		if longest = max(longest, wait); wait == 0 {
			writes++
		}
	}
	if writes != 10*maxStatusWritesPerMinute || longest > time.Minute {
		t.Errorf("%d writes in ten minutes, the longest wait was %s", writes, longest)
	}
	if wait := w.tooManyStatuses(key{name: "db"}, start); wait != 0 {
		t.Errorf("another pod waits %s", wait)
	}
}
