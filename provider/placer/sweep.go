package placer

import (
	"context"
	"errors"
	"time"

	"github.com/spillway-dev/spillway/provider/placement"
)

// Sweep evicts the released pods of workloads that have no desired placement any more, once their ReplicaSet has all
// replicas available or is deleted. It skips workloads for which isManaged, which may be nil, returns true. refused is
// true if Sweep should be retried, because a PodDisruptionBudget refused an eviction or the replacements are not
// available yet. The caches must be synced.
func Sweep(ctx context.Context, caches *Caches, m Mover, isManaged func(placement.Workload) bool, now time.Time) (refused bool, err error) {
	type name struct{ namespace, kind, name string }
	seen := map[name]bool{}
	var errs []error
	apply := func(moves ...placement.Move) {
		for _, move := range moves {
			moveRefused, err := m.Move(ctx, move)
			refused = refused || moveRefused
			errs = append(errs, err)
		}
	}

	for _, pod := range caches.pods.Index(indexMoving, "") {
		w, ok := caches.Of(pod)
		key := name{w.Namespace, w.Kind, w.Name}
		switch {
		case pod.DeletionTimestamp != nil:
		case !ok:
			apply(placement.Move{Kind: placement.Evict, Pod: pod, Unwanted: true, Why: "The pod's controller was deleted."})
		case seen[key] || (isManaged != nil && isManaged(w)):
		default:
			seen[key] = true
			moves := placement.CleanupMoves(w, now)
			apply(moves...)
			refused = refused || len(moves) == 0 // MinReady and the replacement timeout expire without an event
		}
	}

	return refused, errors.Join(errs...)
}
