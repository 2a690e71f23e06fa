package placer

import (
	"context"
	"fmt"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/fit"
	"github.com/spillway-dev/spillway/peering/policy"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
	"github.com/spillway-dev/spillway/provider/placement/migration"
)

// heldMoves says why moves of a Migration did not happen in a pass.
type heldMoves struct {
	refused    bool   // by a PodDisruptionBudget or another obstacle
	noCapacity string // a message about a pod that its destination cannot take
}

// applyPlacements applies the next moves toward the desired placements.
func (m *migrationController) applyPlacements(ctx context.Context, placements []migration.WorkloadPlacement, pass migrationPass) (held heldMoves) {
	for _, w := range placements {
		if m.isStale(w.Workload) {
			continue
		}

		moves, _ := placement.Next(w.Workload, w.Wish, m.cfg.Clock.Now())
		for _, move := range moves {
			if move.StopsFirst() && !pass.capacity().Reserve(move.Pod, replacementAt(move.Pod, w.Wish.To)) {
				held.noCapacity = fmt.Sprintf("pod %s keeps running until %s is schedulable and has capacity for it",
					move.Pod.Name, describePlace(w.Wish.To))
			} else if m.move(ctx, move) {
				held.refused = true
			}
		}
	}

	return held
}

func (m *migrationController) freeCapacity() *placement.Capacity {
	return placement.NewCapacity(m.caches.Nodes(), m.caches.Pods(), m.cfg.Clock.Now())
}

// replacementAt returns the replacement of a pod that a Migration sends to a place.
func replacementAt(pod *corev1.Pod, place string) placement.Replacement {
	next := policy.Replacement(pod)
	return placement.Replacement{Pod: next, CanRun: func(node *corev1.Node) bool {
		if node == nil {
			return place == placement.Home
		}
		return node.Labels[v1alpha1.LabelPeer] == place && fit.CheckAvailable(node).Cause == fit.None &&
			fit.RequirementsOf(next).Check(node).Cause == fit.None
	}}
}

// move applies one move, and reports whether a PodDisruptionBudget or another obstacle refused it.
func (m *migrationController) move(ctx context.Context, move placement.Move) (refused bool) {
	refused, err := m.mover.Move(ctx, move)
	recordMove(move.Kind, causeMigration, refused, err)
	if err != nil && ctx.Err() == nil {
		m.cfg.Log.Warn("pod not moved", zap.String("namespace", move.Pod.Namespace), zap.String("name", move.Pod.Name),
			zap.String("step", string(move.Kind)), zap.Error(err))
	}
	if !refused && err == nil {
		m.expectations[move.Pod.UID] = pendingWrite{move.Pod.ResourceVersion, m.cfg.Clock.Now()}
	}
	return refused
}
