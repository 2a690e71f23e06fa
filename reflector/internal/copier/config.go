package copier

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// Config describes how one kind is copied. T is a pointer to its API type, and nil means absent.
type Config[T informer.Object] struct {
	Kind core.Kind
	// CopyAll copies every object of an offloaded namespace, and not only those that pods on the virtual node
	// reference.
	CopyAll bool
	// OnlyIfReferenced selects objects that are copied only if a pod references them, even if a policy copies all of
	// the kind. Optional.
	OnlyIfReferenced func(T) bool
	// ListWatch lists and watches a namespace, or all namespaces for "".
	ListWatch func(client kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher
	// TweakLocalList narrows the watch at home. Optional.
	TweakLocalList func(*metav1.ListOptions)
	// CopyLabels are labels that all copies have in addition to the origin label. They exclude objects to which a
	// controller of the peer has propagated the origin label. Optional.
	CopyLabels labels.Set
	Client     func(client kubernetes.Interface, namespace string) ObjectClient[T]
	// FixedName forbids the fallback name, because pods find the object by its name.
	FixedName bool
	// Indexers are added to the cache at home. Optional.
	Indexers cache.Indexers
	// OnChange is called for each change at home, after the object was enqueued. It must not block. Optional.
	OnChange func(before, after T)
	// IsReady reports whether the other inputs of Translate have synced. Optional.
	IsReady func(local T) bool
	// Translate returns the desired copy, or nil for none.
	Translate func(local T, env translate.Env) T
	// Equal reports whether have needs no update. NeedsRecreate reports whether the update would change an immutable
	// field.
	Equal, NeedsRecreate func(want, have T) bool
	// KeepAssigned copies into want the values that the peer's API server has assigned to have. Optional.
	KeepAssigned func(want, have T)
	// CarryOver copies into want what was decided when have was created. Optional.
	CarryOver func(want, have, local T)
	// Preference is a value that a new copy requests. Optional.
	Preference *Preference[T]
	// OptionalFields maps a field path to a function that clears the field. The field is cleared if the peer's API
	// server is too old to support its value, so it must not change the meaning of the object.
	OptionalFields map[string]func(twin T)
	// SecretNames returns the Secrets that are copied along with an object of a CopyAll kind. Optional.
	SecretNames func(T) []string
	// TrimCopy drops unused fields from a cached copy. It must keep Spillway's own managedFields.
	TrimCopy func(T)
	// Summarize copies into a stub the fields that other code reads. Optional.
	Summarize func(stub, full T)
	// Optional lets pods start even if the peer's RBAC forbids watching the kind, as that of an older provider may.
	Optional bool
	// Overrides replace the default rules. Optional.
	Overrides *Overrides[T]
}

// Preference is a value that a new copy requests and that the peer's API server may reject.
type Preference[T informer.Object] struct {
	// Apply adds the value to the copy, and reports whether there is one.
	Apply func(twin, local T) bool
	// CheckError reports whether an error is unrelated to the value. Otherwise it may return an Event for the user.
	CheckError func(local T, err error) (unrelated bool, reason, message string)
	// Fallback adapts the copy after a rejection without an Event. All objects with the same Scope then skip the
	// request for a while.
	Fallback func(twin, local T)
	Scope    func(local T) string
}

// Overrides are for kinds whose copies do not depend on references from pods. These kinds have no stubs.
type Overrides[T informer.Object] struct {
	// Indexers are added to the cache at home.
	Indexers cache.Indexers
	// CopyIndexers are added to the caches of tenant namespaces.
	CopyIndexers cache.Indexers
	// TrimLocal drops unused fields from a cached local object.
	TrimLocal func(T)
	// OnLocalChange is called for each change at home, and OnCopyChange for each change at the peer.
	OnLocalChange func(before, after T)
	OnCopyChange  func(ns *core.RemoteNamespace, before, after T)
	// IsRelevant reports whether a pair has to reconcile a local object.
	IsRelevant func(p *core.Pair, local T) bool
	// Desired returns the desired copy. With skip, nothing is written. An error is reported to the user as a rejection.
	Desired func(ns *core.RemoteNamespace, local, have T) (want T, leave bool, err error)
}

// ObjectClient is the subset of a typed client that is needed to write copies.
type ObjectClient[T any] interface {
	Get(context.Context, string, metav1.GetOptions) (T, error)
	Create(context.Context, T, metav1.CreateOptions) (T, error)
	Update(context.Context, T, metav1.UpdateOptions) (T, error)
	Delete(context.Context, string, metav1.DeleteOptions) error
}
