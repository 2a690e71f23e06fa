package events

import (
	"encoding/json"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// minPatchInterval is the shortest time between two writes of one Event.
	minPatchInterval = 30 * time.Second
	// An object gets EventBurst new Events at once, then one per eventRefillInterval, as with client-go's
	// EventSourceObjectSpamFilter.
	EventBurst          = 25
	eventRefillInterval = 5 * time.Minute
	// eventTTL is the API server's default time to live for Events. Older records can be pruned, and are read again if
	// needed.
	eventTTL = time.Hour
	// pruneThreshold is the number of records of one object at which pruning starts.
	pruneThreshold = 2 * EventBurst
)

// eventStep is the next request for an Event at home.
type eventStep string

const (
	eventNone   eventStep = "none"
	eventGet    eventStep = "get"
	eventCreate eventStep = "create"
	eventPatch  eventStep = "patch"
)

// eventHistory records the Events that were forwarded for one pod or PVC. The Controller's mutex guards it.
type eventHistory struct {
	events     map[string]eventRecord // by name at home
	tokens     float64                // token bucket for new Events
	refilledAt time.Time
}

// eventRecord is the last known state of one Event at home.
type eventRecord struct {
	state         eventState
	count         int32
	lastTimestamp time.Time
	writtenAt     time.Time // by this process
}

// eventState is what is known of an Event at home.
type eventState int

const (
	eventUnknown  eventState = iota // not checked yet
	eventAbsent                     // not found
	eventExists                     // exists, but has not been read
	eventRecorded                   // exists as recorded
)

func newEventHistory(now time.Time) *eventHistory {
	return &eventHistory{events: map[string]eventRecord{}, tokens: EventBurst, refilledAt: now}
}

// plan returns the next step for an Event, or when to requeue it (0: never). An Event from before startedAt was
// probably forwarded already, so it is read first: a read costs the API server less than a rejected write.
func (h *eventHistory) plan(want *corev1.Event, startedAt, now time.Time) (next eventStep, requeueAfter time.Duration) {
	have := h.events[want.Name]
	switch {
	case have.state == eventExists, have.state == eventUnknown && want.LastTimestamp.Time.Before(startedAt):
		return eventGet, 0
	case have.state != eventRecorded:
		h.refill(now)
		if h.tokens < 1 {
			return eventNone, 0
		}
		return eventCreate, 0
	case want.Count <= have.count && !want.LastTimestamp.After(have.lastTimestamp):
		return eventNone, 0
	}

	if left := have.writtenAt.Add(minPatchInterval).Sub(now); left > 0 {
		return eventNone, left
	}

	// Another Event of the peer may map to the same name and have a higher count. The count never decreases.
	want.Count = max(want.Count, have.count)
	if want.LastTimestamp.Time.Before(have.lastTimestamp) {
		want.LastTimestamp = metav1.NewTime(have.lastTimestamp)
	}
	return eventPatch, 0
}

// refill adds the tokens that have accrued since the last refill.
func (h *eventHistory) refill(now time.Time) {
	h.tokens = min(EventBurst, h.tokens+float64(now.Sub(h.refilledAt))/float64(eventRefillInterval))
	h.refilledAt = now
}

// record stores the state of an Event at home.
func (h *eventHistory) record(name string, rec eventRecord) {
	if before := h.events[name].state; rec.state == eventRecorded && !rec.writtenAt.IsZero() && before != eventRecorded {
		h.tokens-- // the Event was created
	}
	if len(h.events) >= pruneThreshold {
		maps.DeleteFunc(h.events, func(_ string, e eventRecord) bool { return e.lastTimestamp.Before(rec.writtenAt.Add(-eventTTL)) })
	}
	h.events[name] = rec
}

// countPatch returns the merge patch that updates the count and last timestamp of an Event.
func countPatch(want *corev1.Event) ([]byte, error) {
	return json.Marshal(map[string]any{"count": want.Count, "lastTimestamp": want.LastTimestamp})
}
