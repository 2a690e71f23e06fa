package peerings

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/internal/state"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// These aliases remain for programs that import this package. The commands use package state directly.
type (
	// Hidden is the set of Services that pods in peers cannot resolve.
	Hidden = state.Hidden
	// Target is a peer that runs pods of this cluster, or is about to.
	Target = state.Target
)

// TargetsOf returns the providers of this cluster that have a virtual node for which filter returns true.
func TargetsOf(all []v1alpha1.Peering, nodes []corev1.Node, filter func(policy.VirtualNode) bool) []Target {
	return state.TargetsOf(cluster.Pointers(all), cluster.Pointers(nodes), filter)
}

// HiddenServices returns the Services that are hidden from at least one of targets or, without targets, from every
// peer. It returns nil if the user lacks the permissions to determine them.
func HiddenServices(ctx context.Context, c *cluster.Cluster, targets []Target) (*Hidden, error) {
	live := c.Read(ctx)
	return state.HiddenServices(live, targets), live.Err()
}

// Restrict applies the data residency rules of namespace to set. It ignores Secrets and ConfigMaps that the user may not
// list.
func Restrict(ctx context.Context, c *cluster.Cluster, set policy.Set, namespace *corev1.Namespace, all []v1alpha1.Peering) (policy.Set, error) {
	live := c.Read(ctx)
	disabled, _ := live.Disabled(namespace.Name)
	return set.Restrict(namespace, cluster.Pointers(all), disabled), live.Err()
}

// ReadVolumes reads the objects that volumes.Check needs for the pods of a namespace. It returns nil if none of specs
// has a PVC, or if the user may not list all of these objects.
func ReadVolumes(ctx context.Context, c *cluster.Cluster, namespace string, specs ...*corev1.PodSpec) (*volumes.Snapshot, error) {
	if !slices.ContainsFunc(specs, volumes.HasPVC) {
		return nil, nil
	}
	live := c.Read(ctx)
	if s, known := live.VolumeSnapshot(namespace); known {
		return s, nil
	}
	return nil, live.Err()
}
