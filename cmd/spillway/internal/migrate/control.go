package migrate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// steering is a change to a Migration that goes on.
type steering struct {
	name    string // of the command
	refusal func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error
	writes  func(m *v1alpha1.Migration) []steerWrite
	what    string // that is waited for
	enough  func(now *v1alpha1.Migration) bool
	verdict func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error
	done    func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) string // a sentence
}

// steerWrite is a merge patch of a spec, and what it says.
type steerWrite struct{ says, spec string }

// steerCommand makes a command that changes one Migration and shows what comes of it.
func steerCommand(term console.Terminal, cmd *cobra.Command, s steering) *cobra.Command {
	var wish controlWish
	cmd = controlCommand(cmd, &wish, func(ctx context.Context) error {
		r := &steerRun{wish: wish, steps: console.NewSteps(term, wish.format)}
		err := r.run(ctx, s)
		result := r.outcome(s)
		return console.Finish(term, r.steps, wish.format, &result, err)
	})
	wish.wait.AddFlags(cmd.Flags(), "it has "+s.what)
	return cmd
}

// steerRun is one run of pause, resume or rollback.
type steerRun struct {
	wish  controlWish
	steps *console.Steps
	home  *cluster.Cluster
	m     *v1alpha1.Migration // nil: it was not found
}

func (r *steerRun) outcome(s steering) Result {
	result := Result{Command: "migrate " + s.name}
	if r.m != nil {
		row := RowOf(r.m)
		result.Migration = &row
	}
	return result
}

func (r *steerRun) run(ctx context.Context, s steering) (err error) {
	if r.home, r.m, err = r.wish.read(ctx); err != nil {
		return err
	}
	if err := s.refusal(r.home.Flags, r.m); err != nil {
		return err
	}
	if err := cluster.RequireControllerIfVisible(ctx, r.home); err != nil {
		return err
	}
	for _, w := range s.writes(r.m) {
		if err := r.patch(ctx, w); err != nil {
			return err
		}
	}
	if !r.wish.wait.Enabled() {
		r.steps.Headline("It continues without this command. To see its progress: %s", subcommand(r.home.Flags, "status", r.m))
		return nil
	}
	watched := &follower{steps: r.steps, home: r.home, migration: r.m}
	err = watched.until(ctx, "has "+s.what, func(now *v1alpha1.Migration) bool {
		return now.Status.ObservedGeneration >= now.Generation && s.enough(now)
	})
	if r.m = watched.migration; err != nil {
		return err
	}
	if err := s.verdict(r.home.Flags, r.m); err != nil {
		return err
	}
	r.steps.Headline("%s", s.done(r.home.Flags, r.m))
	return nil
}

// patch writes into the spec of the Migration.
func (r *steerRun) patch(ctx context.Context, w steerWrite) error {
	return r.steps.Run(w.says, func() (string, error) {
		got, err := r.home.Migrations(r.m.Namespace).Patch(ctx, r.m.Name, types.MergePatchType, []byte(`{"spec":`+w.spec+`}`),
			metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
		if err != nil {
			return "", cluster.Explain(r.home, "change Migration "+r.m.Name, err)
		}
		r.m, r.steps.Changed = got, true
		return "", nil
	})
}

// notEnded refuses what an ended Migration cannot do any more.
func notEnded(verb string) func(cluster.KubeconfigRef, *v1alpha1.Migration) error {
	return func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
		if IsFinished(m) {
			return console.Problemf("Create another with spillway migrate, or undo a completed one: "+subcommand(ref, "rollback", m),
				"the Migration %s is %s: there is nothing to %s", m.Name, phaseOf(m), verb)
		}
		if m.Spec.Rollback {
			return console.Problemf("Watch it: "+subcommand(ref, "status", m), "the Migration %s is being rolled back, which cannot be undone", m.Name)
		}
		return nil
	}
}

func migratePauseCommand(term console.Terminal) *cobra.Command {
	return steerCommand(term, &cobra.Command{
		Use:   "pause NAME",
		Short: "Stop a Migration where it is",
		Long: `Stop a Migration where it is. Pods that are already moving arrive, and no others leave. New pods are still
divided between both places. The command waits until no pod is moving.`,
		Example: `  spillway migrate pause web-to-cloud -n shop`,
	}, steering{
		name:    "pause",
		refusal: notEnded("pause"),
		writes:  func(*v1alpha1.Migration) []steerWrite { return []steerWrite{{"it is to pause", `{"paused":true}`}} },
		what:    "paused",
		enough:  func(now *v1alpha1.Migration) bool { return stopped(now) || IsFinished(now) },
		verdict: func(_ cluster.KubeconfigRef, m *v1alpha1.Migration) error {
			if stopped(m) {
				return nil
			}
			return console.Problemf("There is nothing left to pause.", "the Migration %s had ended before (%s)", m.Name, m.Status.Phase)
		},
		done: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) string {
			return fmt.Sprintf("It is paused: %s. To continue: %s", progressWords(m, false), subcommand(ref, "resume", m))
		},
	})
}

func migrateResumeCommand(term console.Terminal) *cobra.Command {
	return steerCommand(term, &cobra.Command{
		Use:   "resume NAME",
		Short: "Continue a paused Migration",
		Long: `Continue a paused Migration, and show its progress. If it paused because a step failed, it tries that step
again.`,
		Example: `  spillway migrate resume web-to-cloud -n shop`,
	}, steering{
		name: "resume",
		refusal: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
			if err := notEnded("resume")(ref, m); err != nil {
				return err
			}
			if !m.Spec.Paused && m.Status.Phase != v1alpha1.MigrationPaused {
				return console.Problemf("Watch it: "+subcommand(ref, "status", m), "the Migration %s is not paused (%s)", m.Name, phaseOf(m))
			}
			return nil
		},
		writes: func(m *v1alpha1.Migration) []steerWrite {
			goOn := steerWrite{"it is to go on", `{"paused":false}`}
			if !m.Spec.Paused { // it has paused itself: only a change of what is wished tells it to try again
				return []steerWrite{{"its pause is noted", `{"paused":true}`}, goOn}
			}
			return []steerWrite{goOn}
		},
		what:    "ended",
		enough:  func(now *v1alpha1.Migration) bool { return IsFinished(now) || stopped(now) },
		verdict: verdictOn,
		done:    func(_ cluster.KubeconfigRef, m *v1alpha1.Migration) string { return console.Sentence(endWords(m)) },
	})
}

func migrateRollbackCommand(term console.Terminal) *cobra.Command {
	return steerCommand(term, &cobra.Command{
		Use:   "rollback NAME",
		Short: "Move everything back that a Migration has moved",
		Long: `Move everything back to where it was, and show the progress. This also works after a Migration has completed.
You cannot undo it: to move again, create another Migration.`,
		Example: `  spillway migrate rollback web-to-cloud -n shop`,
	}, steering{
		name: "rollback",
		refusal: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
			switch {
			case m.Status.Phase == v1alpha1.MigrationRefused:
				return console.Problemf("Delete it: "+ref.Kubectl("-n", m.Namespace, "delete migration", m.Name),
					"the Migration %s was refused and has moved nothing", m.Name)
			case m.Status.Phase == v1alpha1.MigrationRolledBack:
				return console.Problemf("Look at it: "+subcommand(ref, "status", m), "the Migration %s has been rolled back already", m.Name)
			}
			return nil
		},
		writes: func(*v1alpha1.Migration) []steerWrite {
			return []steerWrite{{"it is to roll back", `{"rollback":true}`}}
		},
		what: "been rolled back",
		enough: func(now *v1alpha1.Migration) bool {
			return IsFinished(now) && now.Status.Phase != v1alpha1.MigrationCompleted
		},
		verdict: func(cluster.KubeconfigRef, *v1alpha1.Migration) error { return nil },
		done: func(_ cluster.KubeconfigRef, m *v1alpha1.Migration) string {
			return "Everything is back where it was: " + console.Sentence(whyOf(m))
		},
	})
}
