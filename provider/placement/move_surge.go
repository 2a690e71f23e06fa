package placement

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// nextForReplicaSet moves the pods of ReplicaSets with surge: it evicts a pod only after its replacement is available.
func (v *moveView) nextForReplicaSet() ([]Move, bool) {
	hash, uniform := v.templateHash()
	if v.Replicas == 0 || !uniform {
		moves := v.evictReleased()
		if v.Replicas > 0 && v.desired.Back {
			v.leaving = slices.DeleteFunc(v.leaving, func(m Member) bool { return Ready(m.Pod) })
			moves = append(moves, v.startMoves()...)
		}
		return moves, v.Replicas == 0 && len(v.released) == 0
	}

	moves := slices.Concat(v.restoreAtDestination(hash), v.restoreUnreplaced(hash), v.evictReleased(), v.startMoves())
	owned, ready := v.owned()
	reached := v.remaining() <= 0 || len(v.leaving) == 0
	return moves, len(moves) == 0 && reached && len(v.released) == 0 && owned == int(v.Replicas) && ready == owned
}

// restoreAtDestination restores released pods that are at the destination after all, each in place of another pod. The
// ReplicaSet deletes the surplus pod itself, so the number of Ready pods never drops because of the restore.
func (v *moveView) restoreAtDestination(hash string) []Move {
	var moves []Move
	kept := v.released[:0:0]
	for _, m := range v.released {
		sameTemplate := m.Labels[appsv1.DefaultDeploymentUniqueLabelKey] == hash+MovingSuffix
		if !sameTemplate || m.Place != v.desired.To || !Ready(m.Pod) || countReady(v.arrived) >= v.desiredCount() {
			kept = append(kept, m)
			continue
		}

		instead, ok := v.pickSurplus()
		if !ok {
			kept = append(kept, m)
			continue
		}

		moves = append(moves, Move{Kind: Restore, Pod: m.Pod, Instead: instead, Why: "The pod stays where it is. " + v.desired.Why})
		v.arrived = append(v.arrived, m)
	}

	v.released = kept
	return moves
}

// replacementTimeout is how long a controller may fail to create a replacement before the released pod is restored.
const replacementTimeout = 30 * time.Second

// restoreUnreplaced restores released pods whose replacements cannot be created, for example because of a quota.
func (v *moveView) restoreUnreplaced(hash string) []Move {
	owned, _ := v.owned()
	missing := int(v.Replicas) - owned
	if v.Refused == "" || missing <= 0 || len(v.released) == 0 {
		return nil
	}
	if owned == 0 {
		hash = strings.TrimSuffix(v.released[0].Labels[appsv1.DefaultDeploymentUniqueLabelKey], MovingSuffix)
	}

	var moves []Move
	kept := v.released[:0:0]
	for _, m := range v.released {
		sameTemplate := m.Labels[appsv1.DefaultDeploymentUniqueLabelKey] == hash+MovingSuffix
		if !sameTemplate || missing <= 0 || !Ready(m.Pod) || v.now.Before(movingOf(m).At.Add(replacementTimeout)) {
			kept = append(kept, m)
			continue
		}
		moves = append(moves, Move{Kind: Restore, Pod: m.Pod, Why: "The pod stays, because no replacement can be created: " + v.Refused})
		missing--
	}

	v.released = kept
	return moves
}

// pickSurplus picks the pod that the ReplicaSet should delete after a restore, and removes it from the view. A missing
// or gated pod needs no marking, so instead is then nil. Next come pods that are not Ready, even at the destination,
// then the first pod that would move.
func (v *moveView) pickSurplus() (instead *corev1.Pod, ok bool) {
	owned, _ := v.owned()
	starting := slices.IndexFunc(v.arrived, func(m Member) bool { return !Ready(m.Pod) })
	switch {
	case owned < int(v.Replicas):
		return nil, true
	case len(v.unplaced) > 0:
		v.unplaced = v.unplaced[1:]
		return nil, true
	case starting >= 0 && (len(v.leaving) == 0 || Ready(v.leaving[0].Pod)):
		instead = v.arrived[starting].Pod
		v.arrived = slices.Delete(slices.Clone(v.arrived), starting, starting+1)
		return instead, true
	case len(v.leaving) > 0:
		instead = v.leaving[0].Pod
		v.leaving = v.leaving[1:]
		return instead, true
	}

	return nil, false
}

// evictReleased evicts the released pods that are not Ready, and as many Ready ones as there are surplus available
// pods. It counts released and owned pods together, so the result is correct even if the cache has not seen a release
// yet.
func (v *moveView) evictReleased() []Move {
	surplus := min(v.available(), int(v.Replicas)) + countReady(v.released) - int(v.Replicas)
	var moves []Move
	for _, m := range v.released {
		if Ready(m.Pod) {
			if surplus <= 0 {
				continue
			}
			surplus--
		}
		moves = append(moves, Move{Kind: Evict, Pod: m.Pod, Unwanted: v.isUnwanted(m), Why: "The pod is no longer needed. " + moveReason(m)})
	}

	return moves
}

// isUnwanted reports whether a workload was scaled down, or rolled out to another template, since a pod was released.
func (v *moveView) isUnwanted(m Member) bool {
	moving := movingOf(m)
	hash, uniform := v.templateHash()
	rolledOut := uniform && hash != "" && moving.Hash != "" && hash != moving.Hash
	return v.Replicas == 0 || v.Replicas < moving.Replicas || rolledOut
}

// startMoves starts moves up to the concurrency limit. A move has an outgoing pod until that pod is gone, and an
// incoming pod until the replacement is available. The two overlap, so the number of moves in progress
// is the larger count.
func (v *moveView) startMoves() []Move {
	atOnce := max(1, v.desired.AtOnce)
	readyAtOnce := atOnce
	if v.NoSurge && v.Kind == kindDeployment {
		readyAtOnce = 1
	}

	remaining := v.remaining()
	incoming := int(v.Replicas) - v.available()
	outgoing := len(v.released) + v.terminating
	terminating := v.terminating
	var moves []Move
	for _, m := range v.leaving {
		switch {
		case remaining <= 0:
			return moves
		case !Ready(m.Pod): // serves no traffic, and already counts as incoming
			if terminating >= atOnce {
				continue
			}
			terminating++
			moves = append(moves, Move{Kind: Evict, Pod: m.Pod, Why: v.desired.Why})
		case max(outgoing, incoming) >= readyAtOnce:
			return moves
		default:
			moves = append(moves, v.moveReadyPod(m))
		}

		outgoing++
		remaining--
	}

	return moves
}

// moveReadyPod returns a Release if the workload allows surge, and an Evict otherwise.
func (v *moveView) moveReadyPod(m Member) Move {
	hash := m.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
	if v.NoSurge || hash == "" {
		return Move{Kind: Evict, Pod: m.Pod, Why: v.desired.Why}
	}

	moving := &Moving{Hash: hash, To: v.desired.To, Why: v.desired.Why, At: v.now, Replicas: v.Replicas}
	for _, owner := range m.OwnerReferences {
		if owner.Controller != nil && *owner.Controller {
			moving.Controller = owner.Name
		}
	}
	return Move{Kind: Release, Pod: m.Pod, Moving: moving, Why: v.desired.Why}
}

func moveReason(m Member) string { return movingOf(m).Why }

// movingOf parses a pod's AnnotationMoving. It returns the zero value if the annotation is missing or invalid.
func movingOf(m Member) (moving Moving) {
	if err := json.Unmarshal([]byte(m.Annotations[v1alpha1.AnnotationMoving]), &moving); err != nil {
		return Moving{}
	}
	return moving
}
