// Package placer moves pods. It collects the input for package placement, applies the decisions, and records the
// reasons in Events and pod annotations. One controller handles bursts (overflow, coming home, taking back, misfits, and
// pending pods with PVCs or pod affinity), and another handles Migrations. Both move individual pods through a Mover. A
// third replaces unbound pods after their rules have changed.
package placer

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/provider/placement"
)

// Policies provides the policies of each namespace.
type Policies interface {
	// Synced reports whether all policies are known. No decision is made before that.
	Synced() bool
	Set(namespace string) policy.Set
	// Governed returns the policies of all namespaces that have any.
	Governed() map[string]policy.Set
	// Notify calls changed whenever policies change, until stop is called. changed must not block.
	Notify(changed func(namespace string)) (stop func())
}

// Mover applies moves, with the pod's UID as a precondition. It does not retry.
type Mover interface {
	// Move applies one move. refused is true if the move is not allowed now, for example by a PodDisruptionBudget, and
	// should be retried.
	Move(ctx context.Context, m placement.Move) (refused bool, err error)
}

// Workloads finds the controllers of pods.
type Workloads interface {
	// Of returns a pod's workload with all its members, including released pods, from caches. It returns false if the
	// pod has no controller that replaces it, or the controller is not cached yet.
	Of(pod *corev1.Pod) (placement.Workload, bool)
}
