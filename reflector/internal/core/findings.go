package core

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// EventFindings stores, for each local pod, the latest message of one kind from the Events of its twin. Events show
// problems that the twin's status lacks, such as a failed mount. The zero value is ready to use. Set must not be
// called concurrently with itself.
type EventFindings struct{ byLocalUID sync.Map }

type eventFinding struct {
	twin types.UID
	text string
	at   time.Time
}

// Set records text as the finding about a twin, unless text is empty or the recorded Event is later than at. It
// reports whether the result of Get has changed.
func (f *EventFindings) Set(twin *corev1.Pod, text string, at time.Time) bool {
	last := f.last(twin)
	if text == "" || at.Before(last.at) {
		return false
	}
	f.byLocalUID.Store(OriginUID(twin), eventFinding{twin.UID, text, at})
	return text != last.text
}

// Get returns the last finding about a twin, or "".
func (f *EventFindings) Get(twin *corev1.Pod) string { return f.last(twin).text }

func (f *EventFindings) last(twin *corev1.Pod) eventFinding {
	if last, found := f.byLocalUID.Load(OriginUID(twin)); found && last.(eventFinding).twin == twin.UID {
		return last.(eventFinding)
	}
	return eventFinding{}
}

// ForgetFindings drops the findings about a local pod's twin.
func (p *Pair) ForgetFindings(local types.UID) {
	p.SandboxFailures.byLocalUID.Delete(local)
	p.ScaleUps.byLocalUID.Delete(local)
}
