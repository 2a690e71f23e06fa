package pods

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/reflector/internal/core"
)

// A step is not repeated from the same object versions within the expectations timeout.
func TestWriteHistory_Duplicate(t *testing.T) {
	h := newWriteHistory()
	k := core.Key{Name: "web"}
	at := time.Unix(1000, 0)
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u", ResourceVersion: "7"}}
	newer := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u", ResourceVersion: "8"}}

	next := step{kind: core.StepPatch, patch: []byte(`{"a":1}`)}
	if h.isDuplicate(k, newAppliedStep(next, pod, nil, at)) {
		t.Error("nothing was done yet")
	}

	h.recordStep(k, newAppliedStep(next, pod, nil, at))
	for name, row := range map[string]struct {
		k    core.Key
		next step
		pod  *corev1.Pod
		at   time.Time
		want bool
	}{
		"at once":         {k, next, pod, at, true},
		"a moment later":  {k, next, pod, at.Add(core.ExpectationsTimeout - 1), true},
		"too late":        {k, next, pod, at.Add(core.ExpectationsTimeout), false},
		"another patch":   {k, step{kind: core.StepPatch, patch: []byte(`{"a":2}`)}, pod, at, false},
		"a newer object":  {k, next, newer, at, false},
		"for another pod": {core.Key{Name: "db"}, next, pod, at, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := h.isDuplicate(row.k, newAppliedStep(row.next, row.pod, nil, row.at)); got != row.want {
				t.Errorf("%s: done %v, want %v", name, got, row.want)
			}
		})
	}

	h.forget(k)
	if h.isDuplicate(k, newAppliedStep(next, pod, nil, at)) {
		t.Error("the step of a deleted pod is still recorded")
	}
}

// A rejected twin waits, and a changed one does not.
func TestWriteHistory_Rejection(t *testing.T) {
	h := newWriteHistory()
	k := core.Key{Name: "web"}
	at := time.Unix(1000, 0)
	twin := &corev1.Pod{Spec: corev1.PodSpec{Hostname: "a"}}
	other := &corev1.Pod{Spec: corev1.PodSpec{Hostname: "b"}}
	h.recordRejection(k, twin, at.Add(core.RejectedRetryInterval))
	if got := h.rejectionWait(k, twin.DeepCopy(), at.Add(time.Second)); got != core.RejectedRetryInterval-time.Second {
		t.Errorf("the same twin waits %s", got)
	}
	if got := h.rejectionWait(k, other, at); got != 0 {
		t.Errorf("a changed one waits %s", got)
	}

	h.recordRejection(k, nil, at)
	if h.rejectionWait(k, twin, at) != 0 {
		t.Error("it waits after the rejection was cleared")
	}

	patch := step{kind: core.StepPatch, patch: []byte("1")}
	status := step{kind: core.StepPatch, patch: []byte("1"), subresource: "resize"}
	h.recordPatch(k, patch, at)
	if !h.wasPatchSent(k, patch, at) || h.wasPatchSent(k, status, at) ||
		h.wasPatchSent(k, patch, at.Add(core.RejectedRetryInterval)) || h.wasPatchSent(k, step{kind: core.StepCreate}, at) {
		t.Error("a patch counts as sent to another subresource, forever, or not at all")
	}
}
