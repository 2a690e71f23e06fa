package unpeer

import (
	"errors"
	"maps"
	"slices"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

// withForceEffects adds all that --force gives up to a refusal that advises the flag. Otherwise a user who accepts one
// loss would accept the others unseen.
func (u *Run) withForceEffects(refusal error) error {
	var problem *console.Problem
	if u.Options.Force || u.Embedded || !errors.As(refusal, &problem) {
		return refusal
	}

	var effects []string
	if u.handovers != nil && len(u.handovers.Unfinished) > 0 {
		effects = append(effects, "the handovers of these namespaces stay unfinished: "+
			console.JoinNames(slices.Sorted(maps.Keys(u.handovers.Unfinished)), maxListedPods))
	}

	if isBorrowing(u.Peering) {
		var pending []string
		for _, stranded := range u.podImpact.Pending {
			pending = append(pending, stranded.Pod)
		}
		effects = append(effects, PodForceEffects(pending, u.podImpact.stateful)...)
	}

	effects = append(effects, "while the peer is unreachable, the PersistentVolumes of volumes there are deleted, and their data stays behind",
		"if no spillwayd is running, all pods are deleted at once, without a grace period")
	problem.Action = console.Sentence(problem.Action) + "\nWith --force:" + console.BulletList(effects)
	return problem
}

// PodForceEffects lists what Options.ForcePods gives up, given the pods that can run nowhere else and the StatefulPods.
func PodForceEffects(pending, stateful []string) (effects []string) {
	if len(pending) > 0 {
		effects = append(effects, "these pods stop, and their replacements stay Pending: "+console.JoinNames(pending, maxListedPods))
	}
	if len(stateful) > 0 {
		effects = append(effects, "these pods of StatefulSets run twice if they cannot be stopped in the peer: "+
			console.JoinNames(stateful, maxListedPods))
	}
	return append(effects, "PodDisruptionBudgets are skipped where replacements cannot start, and while the peer is unreachable")
}
