package core

import (
	"sync"
	"time"
)

// ExpectationsTimeout is how long a write may take to appear in the caches. Until then, the write is not repeated.
const ExpectationsTimeout = 2 * time.Second

// denialTTL is how long a value that the peer has denied is not requested again.
const denialTTL = time.Hour

// Expectations records a pair's writes of copies, so that none is repeated while the caches catch up, or because the
// peer denies or changes it. It is safe for concurrent use.
type Expectations struct {
	mu               sync.Mutex           // guards all fields
	created          map[Key]time.Time    // when copies or token Secrets were written that are not cached yet
	admissionResults map[Key]any          // how the peer's admission has changed copies
	fallbackNames    map[Key]bool         // copies to recreate under their fallback name
	deniedUntil      map[string]time.Time // by scope
}

func newExpectations() *Expectations {
	return &Expectations{
		created: map[Key]time.Time{}, admissionResults: map[Key]any{}, fallbackNames: map[Key]bool{},
		deniedUntil: map[string]time.Time{},
	}
}

// ExpectCreate records that a copy was created and is not cached yet.
func (e *Expectations) ExpectCreate(k Key, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.created[k] = now
}

// IsCreatePending reports whether a copy was created within ExpectationsTimeout.
func (e *Expectations) IsCreatePending(k Key, now time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	at, ok := e.created[k]
	return ok && now.Sub(at) < ExpectationsTimeout
}

// ClearCreate drops the expectation of a create.
func (e *Expectations) ClearCreate(k Key) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.created, k)
}

// SetAdmissionResult records how the peer's admission has changed an object, or nil if it has not.
func (e *Expectations) SetAdmissionResult(k Key, result any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if result == nil {
		delete(e.admissionResults, k)
		return
	}
	e.admissionResults[k] = result
}

// AdmissionResult returns what SetAdmissionResult has recorded.
func (e *Expectations) AdmissionResult(k Key) any {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.admissionResults[k]
}

// SetFallbackName keeps the fallback name while a copy is recreated, because running pods reference it.
func (e *Expectations) SetFallbackName(k Key, use bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if use {
		e.fallbackNames[k] = true
	} else {
		delete(e.fallbackNames, k)
	}
}

// UsesFallbackName returns what SetFallbackName has recorded.
func (e *Expectations) UsesFallbackName(k Key) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.fallbackNames[k]
}

// Deny records that the peer has denied the values of a scope.
func (e *Expectations) Deny(scope string, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.deniedUntil[scope] = now.Add(denialTTL)
}

// IsDenied reports whether the peer has denied a scope within denialTTL.
func (e *Expectations) IsDenied(scope string, now time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return now.Before(e.deniedUntil[scope])
}
