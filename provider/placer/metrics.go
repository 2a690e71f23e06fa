package placer

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

var (
	decisionsTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_placement_decisions_total",
		Help: "Applied decisions for pending pods: overflow allows a pod in a peer, admit removes its scheduling gate, bind binds it " +
			"to a virtual node for its pod affinity, take_back requests the replacement of a pod whose twin is unschedulable, refused or cannot start, " +
			"preempt evicts a pod for one with a higher priority, wait records why it is pending. The peer is empty unless the pod goes to one or leaves one.",
		In: metrics.Controller, Labels: []string{"action", "peer"},
	})
	movesTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_placement_moves_total",
		Help: "Moves of running pods. The kind is evict, release (detach the pod from its ReplicaSet, which replaces it) or " +
			"restore (undo that). The label because is home_coming, migration, misfit, or left_behind (cleanup of detached pods). " +
			"The result is done, refused by a PodDisruptionBudget (retried), or failed.",
		In: metrics.Controller, Labels: []string{"kind", "because", "result"},
	})
	passDuration = metrics.NewHistogram(metrics.Spec{
		Name: "spillway_placement_pass_duration_seconds",
		Help: "Duration of one reconcile pass over all pods or Migrations, including writes.",
		In:   metrics.Controller, Labels: []string{"loop"}, Buckets: []float64{.001, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 15},
	})
	migrationTransitionsTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_migration_transitions_total", Help: "Transitions of Migrations to another phase or step.",
		In: metrics.Controller, Labels: []string{"phase"},
	})
	migrationGatesTotal = metrics.NewCounter(metrics.Spec{
		Name: "spillway_migration_gates_total", Help: "Results of Migration gates: holds (passed) or fails.",
		In: metrics.Controller, Labels: []string{"verdict"},
	})

	scrape = metrics.NewCollector()

	migrationCount = scrape.Gauge(metrics.Spec{
		Name: "spillway_migrations", Help: "Migrations in the cluster, by phase.", In: metrics.Controller, Labels: []string{"phase"},
	})

	stalledPods = scrape.Gauge(metrics.Spec{
		Name: "spillway_burst_stalled_pods",
		Help: "Pods of a policy with when: Burst, given as NAMESPACE/NAME, that no place accepts, or whose twins have not started in time.",
		In:   metrics.Controller, Labels: []string{"policy"},
	})
	poolExhausted = scrape.Gauge(metrics.Spec{
		Name: "spillway_pool_exhausted", Help: "1 if a borrowed pool that grows has recently failed to add a node, 0 otherwise.",
		In: metrics.Controller, Labels: []string{"peer", "pool"},
	})

	scraped = scrape.Register() // after all of the above are declared
)

// Values of the label "because".
const (
	causeComeHome  = "home_coming"
	causeMigration = "migration"
	causeMisfit    = "misfit"
	causeCleanup   = "left_behind"
)

func recordMove(kind placement.MoveKind, cause string, refused bool, err error) {
	result := "done"
	switch {
	case err != nil:
		result = "failed"
	case refused:
		result = "refused"
	}
	movesTotal.WithLabelValues(moveKindLabel(kind), cause, result).Inc()
}

func moveKindLabel(kind placement.MoveKind) string {
	switch kind {
	case placement.Release:
		return "release"
	case placement.Restore:
		return "restore"
	}
	return "evict"
}

func gateVerdictLabel(gate metav1.ConditionStatus) string {
	if gate == metav1.ConditionFalse {
		return "fails"
	}
	return "holds"
}

func observePass(loop string, took time.Duration) {
	passDuration.WithLabelValues(loop).Observe(took.Seconds())
}

// collectMetrics reports the number of Migrations in each phase.
func (m *migrationController) collectMetrics(s *metrics.Sink) {
	phases := map[v1alpha1.MigrationPhase]int{}
	for _, mg := range m.cache.List() {
		phases[mg.Status.Phase]++
	}
	for phase, n := range phases {
		s.Set(migrationCount, float64(n), string(phase))
	}
}

// collectMetrics reports the stalled pods of the last pass, and the exhausted pools.
func (b *burstController) collectMetrics(s *metrics.Sink) {
	stalled := b.stalled.Load()
	if stalled == nil {
		return
	}

	for policy, n := range *stalled {
		s.Set(stalledPods, float64(n), policy)
	}

	pools := map[[2]string]bool{} // a pool has two nodes for a moment after borrow.pools is reordered
	for _, node := range b.caches.Nodes() {
		if info := nodepool.InfoOf(node); info != nil && info.Grows != nil {
			pools[[2]string{node.Labels[v1alpha1.LabelPeer], node.Labels[v1alpha1.LabelPool]}] = !info.CanGrow()
		}
	}

	for pool, exhausted := range pools {
		s.Set(poolExhausted, metrics.FromBool(exhausted), pool[0], pool[1])
	}
}
