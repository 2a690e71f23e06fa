package events

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestPlanEvent(t *testing.T) {
	start := time.Unix(1_800_000_000, 0)
	at := func(d time.Duration) metav1.Time { return metav1.NewTime(start.Add(d)) }
	now := start.Add(time.Hour)
	for name, row := range map[string]struct {
		record       eventRecord
		tokens       float64
		count        int32
		last         metav1.Time
		next         eventStep
		requeueAfter time.Duration
	}{
		"new":                      {eventRecord{}, 25, 1, at(59 * time.Minute), eventCreate, 0},
		"new, and too many":        {eventRecord{}, 0.5, 1, at(59 * time.Minute), eventNone, 0},
		"from before this process": {eventRecord{}, 25, 1, at(-time.Minute), eventGet, 0},
		"from before, too many, perhaps forwarded": {eventRecord{}, 0, 1, at(-time.Minute), eventGet, 0},
		"from before, and not forwarded":           {eventRecord{state: eventAbsent}, 25, 1, at(-time.Minute), eventCreate, 0},
		"exists, not read yet":                     {eventRecord{state: eventExists}, 25, 1, at(59 * time.Minute), eventGet, 0},
		"already forwarded": {eventRecord{eventRecorded, 3, at(50 * time.Minute).Time, start},
			25, 3, at(50 * time.Minute), eventNone, 0},
		"forwarded with a higher count from another Event": {eventRecord{eventRecorded, 3, at(50 * time.Minute).Time, start},
			25, 1, at(40 * time.Minute), eventNone, 0},
		"count increased": {eventRecord{eventRecorded, 3, at(50 * time.Minute).Time, start},
			0, 4, at(55 * time.Minute), eventPatch, 0},
		"count increased just after a write": {eventRecord{eventRecorded, 3, at(50 * time.Minute).Time,
			now.Add(-10 * time.Second)}, 0, 4, at(55 * time.Minute), eventNone, 20 * time.Second},
		"repeated in a newer Event": {eventRecord{eventRecorded, 3, at(50 * time.Minute).Time, start},
			0, 1, at(55 * time.Minute), eventPatch, 0},
	} {
		t.Run(name, func(t *testing.T) {
			pod := newEventHistory(now)
			pod.tokens = row.tokens
			if row.record != (eventRecord{}) {
				pod.events["web.1"] = row.record
			}

			want := &corev1.Event{ObjectMeta: metav1.ObjectMeta{Name: "web.1"}, Count: row.count, LastTimestamp: row.last}
			next, requeueAfter := pod.plan(want, start, now)
			if next != row.next || requeueAfter != row.requeueAfter {
				t.Errorf("%s, again after %s; want %s after %s", next, requeueAfter, row.next, row.requeueAfter)
			}
			if want.Count < row.record.count && next == eventPatch {
				t.Errorf("the count falls from %d to %d", row.record.count, want.Count)
			}
		})
	}
}

func TestEventHistory_IsPruned(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	pod := newEventHistory(now)
	for i := range 1000 {
		now = now.Add(eventRefillInterval)
		pod.record(string(rune('a'+i)), eventRecord{eventRecorded, 1, now, now})
	}
	if n := len(pod.events); n > pruneThreshold {
		t.Errorf("%d Events are remembered", n)
	}
}
