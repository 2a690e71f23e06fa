package core

import (
	"sync"
	"time"
)

// maxStatusWritesPerMinute limits the status writes of one local object. A kubelet writes about ten for a starting
// pod, so only a broken or malicious peer reaches the limit.
const maxStatusWritesPerMinute = 60

// StatusLimiter limits how often a peer can cause the status of a local object to be written. The zero value is ready
// to use. It is safe for concurrent use.
type StatusLimiter struct {
	mu      sync.Mutex
	windows map[Key]statusWindow // guarded by mu
}

// statusWindow counts the writes in the minute from start.
type statusWindow struct {
	start  time.Time
	writes int
}

// Reserve counts a status write and returns 0, or returns how long the write must wait.
func (l *StatusLimiter) Reserve(k Key, now time.Time) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	w := l.windows[k]
	if now.Sub(w.start) >= time.Minute {
		w = statusWindow{start: now}
	}
	if w.writes >= maxStatusWritesPerMinute {
		return w.start.Add(time.Minute).Sub(now)
	}
	if l.windows == nil {
		l.windows = map[Key]statusWindow{}
	}

	w.writes++
	l.windows[k] = w
	return 0
}

// Forget drops the count of a deleted object.
func (l *StatusLimiter) Forget(k Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.windows, k)
}
