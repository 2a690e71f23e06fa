package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// MigrationsOf is about the Migrations of a namespace.
func MigrationsOf(c *cluster.Cluster, namespace string) cluster.Source[*v1alpha1.Migration] {
	return cluster.SourceOf[*v1alpha1.Migration](c.Migrations(namespace))
}

// follower shows how far a Migration is.
type follower struct {
	steps     *console.Steps
	home      *cluster.Cluster
	migration *v1alpha1.Migration           // as it was seen last
	each      func(now *v1alpha1.Migration) // may be nil; called for each state of it
	over      int                           // steps that are over, as was shown
	phase     v1alpha1.MigrationPhase
}

// toTheEnd follows until the Migration has ended or paused.
func (f *follower) toTheEnd(ctx context.Context) error {
	return f.until(ctx, "ends", func(now *v1alpha1.Migration) bool { return IsFinished(now) || stopped(now) })
}

// stopped says whether m stands still until somebody does something.
func stopped(m *v1alpha1.Migration) bool {
	return m.Status.Phase == v1alpha1.MigrationPaused && m.Status.ObservedGeneration >= m.Generation
}

// until follows until enough is true. what says what is waited for.
func (f *follower) until(ctx context.Context, what string, enough func(*v1alpha1.Migration) bool) error {
	uid, gone := f.migration.UID, false
	f.over = max(0, int(f.migration.Status.Step)-1)
	err := cluster.Follow(ctx, MigrationsOf(f.home, f.migration.Namespace), cluster.Named(f.migration.Name), func(found map[string]*v1alpha1.Migration) bool {
		now := found[f.migration.Namespace+"/"+f.migration.Name]
		if gone = now == nil || now.UID != uid; gone {
			return true
		}
		if now.Generation < f.migration.Generation {
			return false // a watch may begin in the past
		}
		f.migration = now
		f.show(now)
		if f.each != nil {
			f.each(now)
		}
		return enough(now)
	})
	switch {
	case gone:
		return console.Problemf("Pods stay where they are; new ones go by the OffloadPolicies.", "the Migration %q was deleted meanwhile", f.migration.Name)
	case errors.Is(err, context.Canceled):
		return f.interrupted()
	}
	return cluster.Explain(f.home, fmt.Sprintf("wait until Migration %s %s", f.migration.Name, what), err)
}

// interrupted is what somebody is told who stops looking.
func (f *follower) interrupted() error {
	m, ref := f.migration, f.home.Flags
	do := fmt.Sprintf("To see its progress: %s. To stop it: %s. To go back: %s",
		subcommand(ref, "status", m), subcommand(ref, "pause", m), subcommand(ref, "rollback", m))
	return console.Problemf(do, "interrupted; the Migration %s continues (%s)", m.Name, phaseOf(m))
}

// show tells what has changed: each step that is over with a line, what goes on now with a bar.
func (f *follower) show(now *v1alpha1.Migration) {
	steps := stepsOf(now)
	over := int(now.Status.Step) - 1
	switch now.Status.Phase {
	case v1alpha1.MigrationCompleted:
		over = len(steps)
	case v1alpha1.MigrationRollingBack, v1alpha1.MigrationRolledBack:
		over = 0
	}
	for ; f.over < min(over, len(steps)); f.over++ { // more than one when it goes fast
		f.steps.OK(fmt.Sprintf("step %d of %d (%d %%)", f.over+1, len(steps), steps[f.over]), "")
	}
	turned := f.phase != now.Status.Phase
	f.phase = now.Status.Phase
	f.steps.Stage(turned, progressWords(now, f.steps.Style.TTY))
}

// barWidth is how many characters a full bar has.
const barWidth = 20

// progressWords say how far m is, in one line. A terminal sees a bar too.
func progressWords(m *v1alpha1.Migration, bar bool) string {
	moved, of := movedOf(m)
	var parts []string
	if bar && of > 0 {
		full := int(moved) * barWidth / int(of)
		parts = append(parts, strings.Repeat("█", full)+strings.Repeat("░", barWidth-full))
	}
	if of > 0 {
		parts = append(parts, fmt.Sprintf("%d of %d moved", moved, of))
	}
	steps := stepsOf(m)
	told := strings.HasPrefix(afterPhase(m.Status.Message), "step ")
	if at := m.Status.Step; at >= 1 && int(at) <= len(steps) && !told && !IsFinished(m) && m.Status.Phase != v1alpha1.MigrationRollingBack {
		parts = append(parts, fmt.Sprintf("step %d of %d (%d %%)", at, len(steps), steps[at-1]))
	}
	text := string(phaseOf(m))
	if m.Status.Message != "" {
		text += ": " + afterPhase(m.Status.Message)
	}
	return strings.Join(append(parts, text), ", ")
}

// movedOf is how many pods have arrived, of how many.
func movedOf(m *v1alpha1.Migration) (moved, of int32) {
	for _, w := range m.Status.Workloads {
		moved += min(w.Moved, w.Replicas)
		of += w.Replicas
	}
	return moved, of
}

// verdictOn is nil for a Migration that has completed, or goes on; for one that has ended badly or stands still it says why, and what to do.
func verdictOn(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
	switch {
	case m.Status.Phase == v1alpha1.MigrationRefused:
		return console.Problemf("Nothing has moved. Correct that and migrate again; delete this one: "+ref.Kubectl("-n", m.Namespace, "delete migration", m.Name),
			"the Migration %s was refused: %s", m.Name, whyOf(m))
	case m.Status.Phase == v1alpha1.MigrationRolledBack && IsFinished(m):
		return console.Problemf("Everything is back where it was. Correct that and migrate again; for details: "+ref.Kubectl("-n", m.Namespace, "describe migration", m.Name),
			"the Migration %s was rolled back: %s", m.Name, whyOf(m))
	case stopped(m):
		return console.Problemf("What has moved stays there. To continue: "+subcommand(ref, "resume", m)+". To go back: "+subcommand(ref, "rollback", m),
			"the Migration %s is paused: %s", m.Name, whyOf(m))
	}
	return nil
}

// afterPhase is a message without the phase in front, where it is said anyway.
func afterPhase(message string) string {
	for _, phase := range []string{"paused: ", "refused: ", "rolled back: ", "rolls back: "} {
		message = strings.TrimPrefix(message, phase)
	}
	return message
}

// whyOf is what m says of itself.
func whyOf(m *v1alpha1.Migration) string {
	if m.Status.Message != "" {
		return afterPhase(m.Status.Message)
	}
	for _, kind := range []string{v1alpha1.ConditionCompleted, v1alpha1.ConditionProgressing} {
		if c := meta.FindStatusCondition(m.Status.Conditions, kind); c != nil && c.Message != "" {
			return c.Message
		}
	}
	return "it does not say why"
}

// endWords say what m has done.
func endWords(m *v1alpha1.Migration) string {
	_, of := movedOf(m)
	text := fmt.Sprintf("%s moved to %s", console.Plural(len(m.Status.Workloads), "workload"), toOf(m))
	if of > 0 {
		text += fmt.Sprintf(" (%s)", console.Plural(int(of), "pod"))
	}
	return text
}

// toOf names the place where m moves to.
func toOf(m *v1alpha1.Migration) string {
	return cmp.Or(m.Spec.To.Peer, peerings.Home)
}
