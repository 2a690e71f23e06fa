package migrate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// operation defines pause, resume or rollback.
type operation struct {
	name         string // name of the subcommand
	precondition func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error
	// announce is optional. It runs before the first write, and may refuse.
	announce      func(ctx context.Context, r *operationRunner) error
	patches       func(m *v1alpha1.Migration) []specPatch
	goal          string // completes "until it has", for messages
	isDone        func(current *v1alpha1.Migration) bool
	postcondition func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error
	// verify is optional. It runs after postcondition.
	verify         func(ctx context.Context, r *operationRunner) error
	successMessage func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) string
}

// specPatch is a merge patch of a Migration's spec, and the name of the step that applies it.
type specPatch struct{ stepName, spec string }

// newOperationCommand completes cmd, so that it applies op to one Migration and waits for the effect.
func newOperationCommand(term console.Terminal, cmd *cobra.Command, op operation) *cobra.Command {
	var opts controlOptions
	cmd = controlCommand(cmd, &opts, func(ctx context.Context) error {
		r := &operationRunner{opts: opts, term: term, steps: console.NewSteps(term, opts.format)}
		err := r.run(ctx, op)
		result := r.result(op.name)
		return console.Finish(term, r.steps, opts.format, &result, err)
	})

	opts.wait.AddFlags(cmd.Flags(), "it has "+op.goal)
	if op.announce != nil {
		cmd.Flags().BoolVarP(&opts.yes, "yes", "y", false, "do not ask for confirmation")
	}
	return cmd
}

// operationRunner holds the state of one run of an operation.
type operationRunner struct {
	opts      controlOptions
	term      console.Terminal
	steps     *console.Steps
	home      *cluster.Cluster
	migration *v1alpha1.Migration // nil if it was not found
	disks     []transfers.RetainedDisk
}

func (r *operationRunner) result(subcommand string) Result {
	result := Result{Command: "migrate " + subcommand, RetainedDisks: r.disks}
	if r.migration != nil {
		row := NewRow(r.migration)
		result.Migration = &row
	}
	return result
}

func (r *operationRunner) run(ctx context.Context, op operation) (err error) {
	if r.home, r.migration, err = r.opts.getMigration(ctx); err != nil {
		return err
	}
	if err := op.precondition(r.home.Flags, r.migration); err != nil {
		return err
	}
	if ns, _ := r.home.Read(ctx).Namespace(r.migration.Namespace); ns != nil && ns.Annotations[v1alpha1.AnnotationHandover] != "" {
		return console.Problemf("The handover has to be rolled back first: spillway status shows its phase.", "namespace %s is being handed over to %s",
			ns.Name, ns.Annotations[v1alpha1.AnnotationHandover])
	}
	if err := cluster.RequireControllerIfVisible(ctx, r.home); err != nil {
		return err
	}

	if op.announce != nil {
		if err := op.announce(ctx, r); err != nil {
			return err
		}
	}

	for _, p := range op.patches(r.migration) {
		if err := r.patch(ctx, p); err != nil {
			return err
		}
	}

	if !r.opts.wait.Enabled() {
		r.steps.Headline("It continues without this command. To see its progress: %s", subcommand(r.home.Flags, "status", r.migration))
		return nil
	}

	watcher := &progressWatcher{steps: r.steps, home: r.home, migration: r.migration}
	err = watcher.waitUntil(ctx, "has "+op.goal, func(current *v1alpha1.Migration) bool {
		return current.Status.ObservedGeneration >= current.Generation && op.isDone(current)
	})
	r.migration = watcher.migration
	if err != nil {
		return err
	}
	if err := op.postcondition(r.home.Flags, r.migration); err != nil {
		return err
	}
	if op.verify != nil {
		if err := op.verify(ctx, r); err != nil {
			return err
		}
	}

	r.steps.Headline("%s", op.successMessage(r.home.Flags, r.migration))
	r.disks = printRetained(ctx, r.steps, r.home, r.migration)
	return nil
}

func (r *operationRunner) confirm(ctx context.Context, question string) error {
	if r.opts.yes || console.Confirm(ctx, r.term, r.steps, question) {
		return nil
	}
	return console.Problemf("Answer y, or give --yes.", "nothing was changed")
}

func (r *operationRunner) patch(ctx context.Context, p specPatch) error {
	return r.steps.Run(p.stepName, func() (string, error) {
		got, err := r.home.Migrations(r.migration.Namespace).Patch(ctx, r.migration.Name, types.MergePatchType,
			fmt.Appendf(nil, `{"metadata":{"uid":%q},"spec":%s}`, r.migration.UID, p.spec), // a prompt can take long
			metav1.PatchOptions{FieldManager: cluster.MoveFieldManager})
		if err != nil {
			return "", cluster.WrapError(r.home, "patch Migration "+r.migration.Name, err)
		}
		r.migration = got
		r.steps.Changed = true
		return "", nil
	})
}

// requireActive returns a precondition that fails for a Migration that has finished or is rolling back.
func requireActive(verb string) func(cluster.KubeconfigRef, *v1alpha1.Migration) error {
	return func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
		if IsFinished(m) {
			return console.Problemf("Create another with spillway migrate, or undo a completed one: "+subcommand(ref, "rollback", m),
				"the Migration %s is %s: there is nothing to %s", m.Name, phaseOf(m), verb)
		}
		if m.Spec.Rollback {
			return console.Problemf("Watch it: "+subcommand(ref, "status", m),
				"the Migration %s is being rolled back, which cannot be undone", m.Name)
		}
		return nil
	}
}

func pauseCommand(term console.Terminal) *cobra.Command {
	return newOperationCommand(term, &cobra.Command{
		Use:   "pause NAME",
		Short: "Pause a Migration",
		Long: `Pause a Migration. Pods that are already moving complete their move, and no others start. Transfers stop
reading. New pods are still split between both places. The command waits until no pod is moving.`,
		Example: `  spillway migrate pause web-to-cloud -n shop`,
	}, operation{
		name:         "pause",
		precondition: requireActive("pause"),
		patches:      func(*v1alpha1.Migration) []specPatch { return []specPatch{{"pause requested", `{"paused":true}`}} },
		goal:         "paused",
		isDone:       func(current *v1alpha1.Migration) bool { return isPaused(current) || IsFinished(current) },
		postcondition: func(_ cluster.KubeconfigRef, m *v1alpha1.Migration) error {
			if isPaused(m) {
				return nil
			}
			return console.Problemf("There is nothing left to pause.", "the Migration %s had already finished (%s)", m.Name, m.Status.Phase)
		},
		successMessage: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) string {
			return fmt.Sprintf("It is paused: %s. To continue: %s", formatProgress(m, false), subcommand(ref, "resume", m))
		},
	})
}
