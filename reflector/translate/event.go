package translate

import (
	"encoding/hex"
	"hash/fnv"
	"io"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// EventComponent is the reporting component of Spillway's Events.
const EventComponent = "spillway"

// Event translates an Event about a twin into an Event about the local pod. It returns nil unless remote is about a pod
// and is either a Warning or the pod requests all Events (v1alpha1.KeyEvents).
//
// The name is derived from the pod, the reason and the message, so repeats map to the same object, even in another
// process. The result has a core/v1 count and timestamps in whole seconds, even if remote has an events.k8s.io series
// (KEP-383).
//
// The caller must have checked that remote is about the current twin of local.
func Event(remote *corev1.Event, local *corev1.Pod, env Env) *corev1.Event {
	if (remote.Type != corev1.EventTypeWarning && !WantsAllEvents(local)) || remote.InvolvedObject.Kind != "Pod" ||
		isScaleUpPrevented(remote) {
		return nil
	}
	return localEvent(remote, &local.ObjectMeta, env)
}

// PersistentVolumeClaimEvent is like Event for a PVC, but translates Normal Events as well as Warnings.
func PersistentVolumeClaimEvent(remote *corev1.Event, local *corev1.PersistentVolumeClaim, env Env) *corev1.Event {
	return localEvent(remote, &local.ObjectMeta, env)
}

// localEvent returns remote as an Event about local, which must be of the same kind as remote's involved object.
func localEvent(remote *corev1.Event, local *metav1.ObjectMeta, env Env) *corev1.Event {
	message := LocalizeMessage(remote.Message, env.RemoteNamespace, local.Namespace)
	first, last := EventSeen(remote)
	return &corev1.Event{
		ObjectMeta: metav1.ObjectMeta{Name: eventName(local, remote.Reason, message), Namespace: local.Namespace},
		InvolvedObject: corev1.ObjectReference{
			APIVersion: "v1", Kind: remote.InvolvedObject.Kind, Namespace: local.Namespace, Name: local.Name, UID: local.UID,
			FieldPath: remote.InvolvedObject.FieldPath,
		},
		Type: remote.Type, Reason: remote.Reason, Message: message,
		Source:              corev1.EventSource{Component: EventComponent, Host: env.NodeName},
		ReportingController: EventComponent, ReportingInstance: env.NodeName,
		Count: eventCount(remote), FirstTimestamp: first, LastTimestamp: last,
	}
}

// WantsAllEvents reports whether a pod requests its twin's Normal Events as well as the Warnings.
func WantsAllEvents(local *corev1.Pod) bool {
	return strings.EqualFold(local.Annotations[v1alpha1.KeyEvents], v1alpha1.EventsAll)
}

// EventSeen returns when an Event was first and last observed, truncated to seconds.
func EventSeen(e *corev1.Event) (first, last metav1.Time) {
	first = e.FirstTimestamp
	last = e.LastTimestamp
	if first.IsZero() {
		first = metav1.Time(e.EventTime)
	}
	if first.IsZero() {
		first = e.CreationTimestamp
	}
	if e.Series != nil && last.Before((*metav1.Time)(&e.Series.LastObservedTime)) {
		last = metav1.Time(e.Series.LastObservedTime)
	}
	if last.Before(&first) {
		last = first
	}

	return metav1.NewTime(first.Truncate(time.Second)), metav1.NewTime(last.Truncate(time.Second))
}

func eventCount(e *corev1.Event) int32 {
	n := max(e.Count, 1)
	if e.Series != nil {
		n = max(n, e.Series.Count)
	}
	return n
}

// eventName returns the object's name followed by a hash of the fields that identify an Event. The name is
// deterministic, so a restart creates no duplicates.
func eventName(local *metav1.ObjectMeta, reason, message string) string {
	hash := fnv.New128a()
	for _, part := range [...]string{EventComponent, string(local.UID), reason, message} {
		_, _ = io.WriteString(hash, strconv.Itoa(len(part))+":"+part) // a hash never fails
	}
	suffix := "." + hex.EncodeToString(hash.Sum(nil))
	const maxNameLength = 253
	return strings.TrimRight(local.Name[:min(len(local.Name), maxNameLength-len(suffix))], ".-") + suffix
}
