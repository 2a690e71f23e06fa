package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Source returns a cluster.Source of the Migrations in namespace.
func Source(c *cluster.Cluster, namespace string) cluster.Source[*v1alpha1.Migration] {
	return cluster.NewSource[*v1alpha1.Migration](c.Migrations(namespace))
}

// progressWatcher watches a Migration and prints its progress.
type progressWatcher struct {
	steps         *console.Steps
	home          *cluster.Cluster
	migration     *v1alpha1.Migration               // latest observed state
	onUpdate      func(current *v1alpha1.Migration) // optional; called for each observed state
	reportedSteps int                               // steps already printed as complete
	phase         v1alpha1.MigrationPhase

	transferLog    transferLog
	downtimeAction string // the last one printed
}

// waitForEnd waits until the Migration has finished or needs the user.
func (w *progressWatcher) waitForEnd(ctx context.Context) error {
	return w.waitUntil(ctx, "finishes", isAtRest)
}

// isAtRest reports whether m does nothing more until its spec changes.
func isAtRest(m *v1alpha1.Migration) bool {
	return IsFinished(m) || isPaused(m) || isRollbackBlocked(m)
}

// isPaused reports whether m is paused at its current generation.
func isPaused(m *v1alpha1.Migration) bool {
	return m.Status.Phase == v1alpha1.MigrationPaused && m.Status.ObservedGeneration >= m.Generation
}

// waitUntil watches the Migration until isDone returns true. goal completes "wait until Migration NAME" in errors.
func (w *progressWatcher) waitUntil(ctx context.Context, goal string, isDone func(*v1alpha1.Migration) bool) error {
	uid := w.migration.UID
	gone := false
	w.reportedSteps = max(0, int(w.migration.Status.Step)-1)
	w.transferLog = transferLog{}
	for _, t := range w.migration.Status.Transfers {
		if !t.Phase.IsInProgress() { // it ended before this command
			w.transferLog[t.Name] = loggedTransfer{t.Phase, t.Reason, transfers.Describe(t), time.Now()}
		}
	}

	err := cluster.WatchUntil(ctx, Source(w.home, w.migration.Namespace), cluster.ByName(w.migration.Name),
		func(found map[string]*v1alpha1.Migration) bool {
			current := found[w.migration.Namespace+"/"+w.migration.Name]
			gone = current == nil || current.UID != uid
			if gone {
				return true
			}
			if current.Generation < w.migration.Generation {
				return false // stale state from before this command's write
			}

			w.migration = current
			w.printProgress(current)
			if w.onUpdate != nil {
				w.onUpdate(current)
			}
			return isDone(current)
		})
	switch {
	case gone:
		return console.Problemf("Pods stay where they are; new ones follow the OffloadPolicies.",
			"the Migration %q was deleted", w.migration.Name)
	case errors.Is(err, context.Canceled):
		return w.interruptedError()
	}

	return cluster.WrapError(w.home, fmt.Sprintf("wait until Migration %s %s", w.migration.Name, goal), err)
}

// interruptedError tells the user that the Migration continues, and how to control it.
func (w *progressWatcher) interruptedError() error {
	m := w.migration
	ref := w.home.Flags
	action := fmt.Sprintf("To see its progress: %s. To pause it: %s. To roll back: %s",
		subcommand(ref, "status", m), subcommand(ref, "pause", m), subcommand(ref, "rollback", m))
	return console.Problemf(action, "interrupted; the Migration %s continues (%s)", m.Name, phaseOf(m))
}

// printProgress prints a line for each newly completed step, and the current progress.
func (w *progressWatcher) printProgress(current *v1alpha1.Migration) {
	if current.Spec.Rollback && current.Status.ObservedGeneration < current.Generation {
		return // the status may still describe the move that is to be undone
	}

	steps := stepsOf(current)
	completed := int(current.Status.Step) - 1
	switch current.Status.Phase {
	case v1alpha1.MigrationCompleted:
		completed = len(steps)
	case v1alpha1.MigrationRollingBack, v1alpha1.MigrationRolledBack:
		completed = 0
	}

	for ; w.reportedSteps < min(completed, len(steps)); w.reportedSteps++ { // one update may complete several steps
		w.steps.OK(fmt.Sprintf("step %d of %d (%d %%)", w.reportedSteps+1, len(steps), steps[w.reportedSteps]), "")
	}

	newPhase := w.phase != current.Status.Phase
	w.phase = current.Status.Phase
	if copying := w.printTransfers(current); !copying || (newPhase && !w.steps.Style.TTY) {
		w.steps.PhaseProgress(newPhase, formatProgress(current, w.steps.Style.TTY))
	}
}

// barWidth is the width of the progress bar in characters.
const barWidth = 20

// formatProgress describes m's progress in one line, optionally with a progress bar.
func formatProgress(m *v1alpha1.Migration, bar bool) string {
	moved, total := countMoved(m)
	var parts []string
	if bar && total > 0 {
		full := int(moved) * barWidth / int(total)
		parts = append(parts, strings.Repeat("█", full)+strings.Repeat("░", barWidth-full))
	}
	if total > 0 {
		parts = append(parts, fmt.Sprintf("%d of %d moved", moved, total))
	}

	steps := stepsOf(m)
	messageHasStep := m.Status.Detail == "" && m.Status.Message != "" // an older controller writes no detail
	movesForward := !IsFinished(m) && m.Status.Phase != v1alpha1.MigrationRollingBack
	if step := m.Status.Step; step >= 1 && int(step) <= len(steps) && !messageHasStep && movesForward {
		parts = append(parts, fmt.Sprintf("step %d of %d (%d %%)", step, len(steps), steps[step-1]))
	}

	text := string(phaseOf(m))
	if m.Status.Message != "" {
		text += ": " + statusMessage(m)
	}
	return strings.Join(append(parts, text), ", ")
}

// countMoved returns the number of moved pods and of all pods.
func countMoved(m *v1alpha1.Migration) (moved, total int32) {
	for _, w := range m.Status.Workloads {
		moved += min(w.Moved, w.Replicas)
		total += w.Replicas
	}
	return moved, total
}

// statusError returns an error if m was refused, was rolled back, is paused or cannot roll back.
func statusError(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
	switch {
	case m.Status.Phase == v1alpha1.MigrationRefused:
		return console.Problemf("Nothing has moved. Fix the cause and migrate again; delete this one: "+
			ref.Kubectl("-n", m.Namespace, "delete migration", m.Name),
			"the Migration %s was refused: %s", m.Name, statusMessage(m))
	case m.Status.Phase == v1alpha1.MigrationRolledBack && IsFinished(m):
		return console.Problemf("Everything is back where it was. Fix the cause and migrate again; for details: "+
			ref.Kubectl("-n", m.Namespace, "describe migration", m.Name),
			"the Migration %s was rolled back: %s", m.Name, statusMessage(m))
	case isRollbackBlocked(m):
		return console.Problemf("The volumes that are not back stay in use where they are. Fix the cause and try again: "+
			subcommand(ref, "resume", m),
			"the rollback of Migration %s has stopped: %s", m.Name, statusMessage(m))
	case isPaused(m):
		return console.Problemf("Pods that have moved stay at the destination. To continue: "+subcommand(ref, "resume", m)+
			". To roll back: "+subcommand(ref, "rollback", m),
			"the Migration %s is paused: %s", m.Name, statusMessage(m))
	}

	return nil
}

// statusMessage returns the detail or the message of m's status or, failing that, the message of a condition.
func statusMessage(m *v1alpha1.Migration) string {
	if m.Status.Message != "" {
		return cmp.Or(m.Status.Detail, m.Status.Message)
	}
	for _, conditionType := range []string{v1alpha1.ConditionCompleted, v1alpha1.ConditionProgressing} {
		if c := meta.FindStatusCondition(m.Status.Conditions, conditionType); c != nil && c.Message != "" {
			return c.Message
		}
	}
	return "no reason was reported"
}

// formatSummary describes a completed Migration.
func formatSummary(m *v1alpha1.Migration) string {
	_, total := countMoved(m)
	text := fmt.Sprintf("%s moved to %s", console.Plural(len(m.Status.Workloads), "workload"), destinationOf(m))
	if total > 0 {
		text += fmt.Sprintf(" (%s)", console.Plural(int(total), "pod"))
	}
	return text
}

// destinationOf returns the name of m's destination peer, or home.
func destinationOf(m *v1alpha1.Migration) string {
	return cmp.Or(m.Spec.To.Peer, peerings.Home)
}
