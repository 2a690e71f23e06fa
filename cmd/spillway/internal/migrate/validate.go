package migrate

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// validateMigration checks the workloads, the destination and the Job gate against the snapshot. It returns the names
// of the Migrations that the new one supersedes.
func validateMigration(s snapshot, c *cluster.Cluster) (superseded []string, err error) {
	all := s.workloads()
	if err := s.validateTargets(all, c); err != nil {
		return nil, err
	}
	if err := s.validateDestination(c); err != nil {
		return nil, err
	}

	if job := s.migration.Spec.Gate.Job; job != nil {
		matches := func(w workload) bool { return w.Kind == v1alpha1.WorkloadCronJob && w.Name == job.FromCronJob }
		if !slices.ContainsFunc(all, matches) {
			return nil, console.Problemf(s.knownWorkloads(all, v1alpha1.WorkloadCronJob),
				"there is no CronJob %q in namespace %q for --job", job.FromCronJob,
				s.migration.Namespace)
		}
	}

	return s.checkConflicts(all, c.Flags)
}

// validateTargets fails if a named workload does not exist or nothing is selected.
func (s snapshot) validateTargets(all []workload, c *cluster.Cluster) error {
	choice := s.migration.Spec.Workloads
	ns := s.migration.Namespace
	for _, name := range choice.Names {
		if !slices.ContainsFunc(all, func(w workload) bool { return w.WorkloadName == name }) {
			return console.Problemf(s.knownWorkloads(all, name.Kind), "there is no %s %q in namespace %q of context %q",
				name.Kind, name.Name, ns, c.Context)
		}
	}

	if len(selectWorkloads(choice, all)) > 0 {
		return nil
	}
	if choice.Selector != nil && len(all) > 0 {
		return console.Problemf("Check their labels: "+c.Ref().Kubectl("-n", ns, "get deployments,statefulsets,cronjobs --show-labels"),
			"the selector matches none of the %s of namespace %q", console.Plural(len(all), "workload"), ns)
	}

	return console.Problemf("Choose another with -n NAMESPACE.",
		"namespace %q of context %q has no Deployment, StatefulSet or CronJob", ns, c.Context)
}

// knownWorkloads returns a sentence that lists the workloads of a kind.
func (s snapshot) knownWorkloads(all []workload, kind v1alpha1.WorkloadKind) string {
	var names []string
	for _, w := range all {
		if w.Kind == kind {
			names = append(names, w.Name)
		}
	}
	if len(names) == 0 {
		return fmt.Sprintf("The namespace has no %s.", kind)
	}
	return "There are: " + console.JoinNames(names, 10) + "."
}

// validateDestination fails if the peer does not exist or accepts no pods.
func (s snapshot) validateDestination(c *cluster.Cluster) error {
	to := s.migration.Spec.To.Peer
	if to == "" || !s.peeringsRead {
		return nil
	}

	var names []string
	for i := range s.peerings {
		if s.peerings[i].Spec.Borrow != nil {
			names = append(names, s.peerings[i].Name)
		}
	}

	slices.Sort(names)
	p := peerings.Find(s.peerings, to)
	peerNodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *corev1.Node) bool { return n.Labels[v1alpha1.LabelPeer] != to })
	switch {
	case p == nil && len(names) == 0:
		return console.Problemf(peerings.HowToPeer(c.Ref()), "there is no peer %q, and this cluster borrows from no other", to)
	case p == nil:
		return console.Problemf("There are: "+strings.Join(names, ", ")+", and home.", "there is no peer %q", to)
	case p.Spec.Borrow == nil:
		return console.Problemf("To borrow from it: "+c.Ref().Spillway("peer")+" --remote-context OTHER",
			"the Peering %q only shares: this cluster borrows nothing from that peer", to)
	case p.DeletionTimestamp != nil:
		return console.Problemf("Choose another destination.", "the Peering %q is being removed", to)
	case !acceptsPods(p, peerNodes):
		reason, action := peerings.ExplainNotReady(c.Flags, p, []string{v1alpha1.ConditionAuthenticated, v1alpha1.ConditionNodeReady})
		return console.Problemf(action, "the peer %s accepts no pods: %s", to, reason)
	}

	if len(peerNodes) > 0 && !slices.ContainsFunc(peerNodes, func(n *corev1.Node) bool { return !n.Spec.Unschedulable }) {
		return console.Problemf("Uncordon it: "+c.Flags.Spillway("uncordon", to), "the peer %s is cordoned", to)
	}
	return nil
}

// acceptsPods reports whether a peer can be a destination. NodeReady is unknown while an edit of the Peering is
// reconciled or a new pool is registered, which does not affect the nodes that are Ready.
func acceptsPods(p *v1alpha1.Peering, nodes []*corev1.Node) bool {
	return peerings.IsConditionTrue(p, v1alpha1.ConditionNodeReady) ||
		(!meta.IsStatusConditionFalse(p.Status.Conditions, v1alpha1.ConditionNodeReady) &&
			slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return placement.NodeReady(n) != nil }))
}

// checkConflicts fails if an unfinished Migration covers one of the selected workloads. It returns the finished
// Migrations whose workloads are all selected.
func (s snapshot) checkConflicts(all []workload, ref cluster.KubeconfigRef) (superseded []string, err error) {
	selected := selectWorkloads(s.migration.Spec.Workloads, all)
	matches := func(name v1alpha1.WorkloadName) bool {
		return slices.ContainsFunc(selected, func(w workload) bool { return w.WorkloadName == name })
	}
	for i := range s.migrations {
		other := &s.migrations[i]
		otherWorkloads := workloadsOf(other, all)
		shared := slices.IndexFunc(otherWorkloads, matches)
		switch {
		case shared < 0 || other.DeletionTimestamp != nil:
		case !IsFinished(other):
			return nil, console.Problemf("Wait until it finishes, or roll it back: "+subcommand(ref, "status", other)+"; "+
				subcommand(ref, "rollback", other),
				"the Migration %q is already moving %s (%s)", other.Name, formatWorkload(otherWorkloads[shared]), phaseOf(other))
		case !slices.ContainsFunc(otherWorkloads, func(n v1alpha1.WorkloadName) bool { return !matches(n) }):
			superseded = append(superseded, other.Name)
		}
	}

	slices.Sort(superseded)
	return superseded, nil
}

// workloadsOf returns the workloads in m's status or, if there are none yet, those that m selects now.
func workloadsOf(m *v1alpha1.Migration, all []workload) []v1alpha1.WorkloadName {
	var names []v1alpha1.WorkloadName
	for _, w := range m.Status.Workloads {
		names = append(names, w.WorkloadName)
	}

	if len(names) > 0 {
		return names
	}

	for _, w := range selectWorkloads(m.Spec.Workloads, all) {
		names = append(names, w.WorkloadName)
	}
	return names
}

// phaseOf returns m's phase, which defaults to Pending.
func phaseOf(m *v1alpha1.Migration) v1alpha1.MigrationPhase {
	if m.Status.Phase == "" {
		return v1alpha1.MigrationPending
	}
	return m.Status.Phase
}

// IsFinished reports whether m is in a final phase for its current generation. A completed Migration with a pending
// rollback is not finished.
func IsFinished(m *v1alpha1.Migration) bool {
	if m.Status.ObservedGeneration < m.Generation {
		return false
	}
	switch m.Status.Phase {
	case v1alpha1.MigrationRefused, v1alpha1.MigrationRolledBack, v1alpha1.MigrationCompleted:
		return true
	}
	return false
}

// hasStarted reports whether the controller has accepted m, so that it governs its workloads.
func hasStarted(m *v1alpha1.Migration) bool {
	switch phaseOf(m) {
	case v1alpha1.MigrationPending, v1alpha1.MigrationRefused:
		return false
	}
	return true
}
