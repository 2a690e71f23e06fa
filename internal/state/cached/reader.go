// Package cached is the controller's state.Reader. Every replica has one, because every replica serves the webhook.
package cached

import (
	"cmp"
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Clients are the clients that a Reader watches with.
type Clients struct {
	Policies   peeringclient.Policies
	Migrations peeringclient.Migrations
	Transfers  peeringclient.VolumeTransfers
	Peerings   peeringclient.Peerings
	Metadata   metadata.Interface
	Kube       kubernetes.Interface
	Dynamic    dynamic.Interface
	// CNIKinds discovers the kinds to watch with Dynamic. If it is nil, there are none.
	CNIKinds func(context.Context) ([]cnipolicy.Kind, error)
}

// Reader implements state.Reader with informers. It is safe for concurrent use.
type Reader struct {
	policies   *informer.Cache[*v1alpha1.OffloadPolicy]
	migrations *informer.Cache[*v1alpha1.Migration]
	residency  *restrictions
	storage    *storage
	cni        *cniPolicies
}

var _ state.Reader = (*Reader)(nil)

// New returns a Reader whose caches are empty until Run. It calls changed for a namespace whose policies, Migrations or
// transfers have changed, and rulesChanged for any namespace whose data residency rules or network policies may have.
func New(c Clients, changed, rulesChanged func(namespace string)) *Reader {
	r := &Reader{
		policies: informer.New(informer.Options[*v1alpha1.OffloadPolicy]{
			Name: "offload policies", ListWatch: informer.ListWatch(c.Policies, c.Policies, nil),
			Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}, Trim: trimManagedFields,
			Changed: func(oldObj, newObj *v1alpha1.OffloadPolicy) {
				specChanged := oldObj == nil || newObj == nil || oldObj.Generation != newObj.Generation || oldObj.UID != newObj.UID
				if specChanged || oldObj.Annotations[v1alpha1.AnnotationRepatriate] != newObj.Annotations[v1alpha1.AnnotationRepatriate] {
					changed(cmp.Or(newObj, oldObj).Namespace)
				}
			},
		}),
		migrations: newMigrationCache(c.Migrations, changed),
		residency:  newRestrictions(c.Metadata, c.Peerings, rulesChanged),
		storage:    newStorage(c, changed),
	}

	r.cni = &cniPolicies{discover: c.CNIKinds, client: c.Dynamic, changed: func(namespace string) {
		if namespace != metav1.NamespaceAll {
			rulesChanged(namespace)
			return
		}
		for _, ns := range r.residency.namespaces.List() {
			rulesChanged(ns.Name)
		}
	}}
	return r
}

// trimManagedFields keeps only the times of managed fields. They identify pods that were steered by an earlier version
// of the policy.
func trimManagedFields(p *v1alpha1.OffloadPolicy) {
	var times []metav1.ManagedFieldsEntry
	for _, e := range p.ManagedFields {
		times = append(times, metav1.ManagedFieldsEntry{Time: e.Time, Subresource: e.Subresource})
	}
	p.ManagedFields = times
}

// newMigrationCache returns a cache that calls changed when a Migration is added or deleted, or changes where it sends
// pods. The cache is empty on an older installation that lacks the CRD or the permission.
func newMigrationCache(all peeringclient.Migrations, changed func(namespace string)) *informer.Cache[*v1alpha1.Migration] {
	return informer.New(informer.Options[*v1alpha1.Migration]{
		Name: "migrations", ListWatch: informer.IfServed(informer.IfAllowed(informer.ListWatch(all, all, nil))),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Changed: func(oldObj, newObj *v1alpha1.Migration) {
			specChanged := oldObj == nil || newObj == nil || oldObj.Generation != newObj.Generation || oldObj.UID != newObj.UID
			if specChanged || !policy.SameMigrationPlacement(oldObj, newObj) {
				changed(cmp.Or(newObj, oldObj).Namespace)
			}
		},
	})
}

// Run runs the informers until ctx is done.
func (r *Reader) Run(ctx context.Context) {
	loop.RunAll(ctx, r.policies.Run, r.migrations.Run, r.residency.run, r.storage.run, r.cni.run)
}

// Synced reports whether all caches have synced. Nothing may be decided before that.
func (r *Reader) Synced() bool {
	rulesSynced := r.residency.synced() && r.cni.synced()
	return r.policies.HasSynced() && r.migrations.HasSynced() && rulesSynced && r.storage.synced()
}

func inNamespace[T informer.Object](c *informer.Cache[T], namespace string) ([]T, bool) {
	if namespace == metav1.NamespaceAll {
		return c.List(), true
	}
	return c.Index(cache.NamespaceIndex, namespace), true
}

// Policies implements state.Reader.
func (r *Reader) Policies(namespace string) ([]*v1alpha1.OffloadPolicy, bool) {
	return inNamespace(r.policies, namespace)
}

// Migrations implements state.Reader.
func (r *Reader) Migrations(namespace string) ([]*v1alpha1.Migration, bool) {
	return inNamespace(r.migrations, namespace)
}

// Namespace implements state.Reader. It has only its labels, and the annotation that Spillway reads.
func (r *Reader) Namespace(name string) (*corev1.Namespace, bool) {
	if ns, found := r.residency.namespaces.Get("", name); found {
		return &corev1.Namespace{ObjectMeta: ns.ObjectMeta}, true
	}
	return nil, false
}

// Peerings implements state.Reader. They have only the fields that policy.Set reads.
func (r *Reader) Peerings() ([]*v1alpha1.Peering, bool) { return r.residency.peerings.List(), true }

// Peering returns the Peering with a name, and whether it exists. It has only the fields that policy.Set reads.
func (r *Reader) Peering(name string) (*v1alpha1.Peering, bool) {
	return r.residency.peerings.Get("", name)
}

// Volumes implements state.Reader.
func (r *Reader) Volumes(string) (volumes.Lister, bool) { return r.storage, true }

// Transfers implements state.Reader.
func (r *Reader) Transfers(namespace string) ([]*v1alpha1.VolumeTransfer, []string) {
	return r.storage.Transfers(namespace), r.storage.transferredPeers(namespace)
}
