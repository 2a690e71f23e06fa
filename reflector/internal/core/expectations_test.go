package core

import (
	"testing"
	"time"
)

// A created copy is not created again until it is cached or the expectation expires.
func TestExpectations_Create(t *testing.T) {
	e := newExpectations()
	k := Key{Kind: KindSecret, Name: "web"}
	at := time.Unix(1000, 0)
	if e.IsCreatePending(k, at) {
		t.Error("a create is pending before any was recorded")
	}

	e.ExpectCreate(k, at)
	if !e.IsCreatePending(k, at.Add(time.Second)) || e.IsCreatePending(k, at.Add(ExpectationsTimeout)) {
		t.Error("the create is not pending, or is pending for too long")
	}

	e.ClearCreate(k)
	if e.IsCreatePending(k, at) {
		t.Error("the create is pending after it was cleared")
	}
}
