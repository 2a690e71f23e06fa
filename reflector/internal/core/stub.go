package core

import (
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The caches of home watch the whole cluster, but hold an object in full only while a peer gets it. Any other object is
// cached as a stub with its name, version and size. When a peer is to get a stub's object, a worker reads it from the
// API server.

// ReloadInterval is when a key is requeued after its stub was loaded. A relist can restore the stub meanwhile, without
// an event.
const ReloadInterval = time.Second

// StubCost returns the cost of the object that a stub stands for, or 0 if o is not a stub. The cost is stored in
// selfLink, which API servers always clear.
func StubCost(o metav1.Object) int {
	n, _ := strconv.Atoi(o.GetSelfLink())
	return n
}

// IsStub reports whether a cached object is a stub.
func IsStub(o metav1.Object) bool { return o.GetSelfLink() != "" }
