package core

import (
	"context"
	"time"
)

// Copier copies the objects of one kind to all tenant namespaces. A Home has one per kind.
type Copier interface {
	// Run watches the kind at home until ctx is canceled.
	Run(ctx context.Context)
	// HasSynced reports whether the caches at home have synced.
	HasSynced() bool
	// SyncedChannels returns channels that are closed when those caches have synced.
	SyncedChannels() []<-chan struct{}
	// IsDisabled reports whether a ConfigMap or Secret is labeled to stay at home.
	IsDisabled(namespace, name string) bool
	// IsMissing reports whether an object exists at home and has not reached the peer yet.
	IsMissing(ns *RemoteNamespace, name string) bool
	// NewCopyCache adds the cache of the copies to a tenant namespace that is being constructed.
	NewCopyCache(ns *RemoteNamespace) CopyCache
	// Reconcile performs the next step for an object.
	Reconcile(ctx context.Context, ns *RemoteNamespace, k Key) (time.Duration, error)
	// EnqueueLocal enqueues the local objects that may belong in a tenant namespace although no pod references them.
	EnqueueLocal(ns *RemoteNamespace)
	// ReferencesSecret reports whether an object of the kind references a Secret.
	ReferencesSecret(namespace, secret string) bool
}

// CopyCache caches the copies of one kind in one tenant namespace.
type CopyCache interface {
	Len() int
	// Has reports whether a local object has a copy. RemoteName returns the name of that copy, or name if there is
	// none.
	Has(name string) bool
	RemoteName(name string) string
	// LocalNames returns the names of the local objects that have copies.
	LocalNames() []string
}
