// Package state is the read model of a consumer cluster. It builds the input of each planner from a Reader, so that a
// command predicts what the controller does. Live reads from the API server, and package cached from informers.
//
// A kind that the cluster does not serve has no objects. What the user may not read is unknown, and the methods that
// return it say so with their second result.
package state

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/cnipolicy"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Reader provides what decides where the pods of a namespace may run. The objects are shared, and must not be modified.
type Reader interface {
	Namespace(name string) (_ *corev1.Namespace, known bool)
	Peerings() (_ []*v1alpha1.Peering, known bool)
	Policies(namespace string) (_ []*v1alpha1.OffloadPolicy, known bool)
	Migrations(namespace string) (_ []*v1alpha1.Migration, known bool)
	// Disabled reports whether a Secret or ConfigMap is labelled to stay at home. It is nil if none is.
	Disabled(namespace string) (_ func(kind residency.Kind, name string) bool, known bool)
	Volumes(namespace string) (_ volumes.Lister, known bool)
	// Transfers returns the VolumeTransfers of a namespace, and the peers that have its transferred volumes. Unknown ones
	// are left out, which can only close a peer.
	Transfers(namespace string) (_ []*v1alpha1.VolumeTransfer, peers []string)
	// CNIPolicies returns the network policies that cannot follow a pod: those of a namespace, the cluster-wide ones, and a
	// placeholder for each unknown kind.
	CNIPolicies(namespace string) []cnipolicy.Policy
}

// PolicySet returns the policies and Migrations of a namespace, with its data residency rules, volumes and transfers.
func PolicySet(r Reader, namespace string) policy.Set {
	set, policiesKnown := grantSet(r, namespace)
	lister, volumesKnown := r.Volumes(namespace)
	if volumesKnown {
		set = set.WithVolumes(lister)
	}

	unknown := policy.Unknown{Policies: !policiesKnown, Volumes: !volumesKnown}
	peerings, peeringsKnown := r.Peerings()
	if peeringsKnown && !slices.ContainsFunc(peerings, func(p *v1alpha1.Peering) bool { return p.Spec.Borrow != nil }) {
		return set.WithUnknown(unknown) // no rule applies to a cluster that borrows from no peer
	}

	ns, namespaceKnown := r.Namespace(namespace)
	if ns == nil {
		ns = &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}
	}

	disabled, disabledKnown := r.Disabled(namespace)
	unknown.Residency = !peeringsKnown || !namespaceKnown || !disabledKnown
	return set.Restrict(ns, peerings, disabled).WithCNIPolicies(ns, peerings, r.CNIPolicies(namespace)).WithUnknown(unknown)
}

// grantSet returns the part of PolicySet that policy.Set.Grant needs.
func grantSet(r Reader, namespace string) (_ policy.Set, known bool) {
	policies, policiesKnown := r.Policies(namespace)
	migrations, migrationsKnown := r.Migrations(namespace)
	return policy.NewSet(policies, migrations).WithTransfers(r.Transfers(namespace)), policiesKnown && migrationsKnown
}

// LegacySet is PolicySet for a controller that predates volume transfers.
func LegacySet(policies []*v1alpha1.OffloadPolicy, migrations []*v1alpha1.Migration) policy.Set {
	return policy.NewSet(policies, migrations)
}

// Values returns shallow copies of the objects in a list. It returns nil for nil.
func Values[T any](list []*T) (out []T) {
	for _, o := range list {
		out = append(out, *o)
	}
	return out
}
