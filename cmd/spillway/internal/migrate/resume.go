package migrate

import (
	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// resumeFlags holds the flags of resume.
type resumeFlags struct{ transfer transferFlags }

func resumeCommand(term console.Terminal) *cobra.Command {
	flags := &resumeFlags{}
	cmd := newOperationCommand(term, &cobra.Command{
		Use:   "resume NAME",
		Short: "Continue a paused Migration",
		Long: `Continue a paused Migration, and show its progress. If it paused because a step failed, it tries that step
again. It also retries a rollback whose volume transfer has failed. With an option of transfers, such as
--max-downtime, the Migration need not be paused.`,
		Example: `  spillway migrate resume web-to-cloud -n shop

  # let a transfer stop its pod although the final copy takes longer
  spillway migrate resume db-to-cloud -n shop --max-downtime 20m`,
		PreRunE: func(cmd *cobra.Command, _ []string) error { return flags.transfer.parse(cmd.Flags()) },
	}, operation{
		name: "resume", precondition: flags.precondition, patches: flags.patches, goal: "finished", isDone: isAtRest,
		postcondition: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
			if m.Spec.Rollback && IsFinished(m) {
				return nil
			}
			return statusError(ref, m)
		},
		successMessage: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) string {
			if m.Spec.Rollback {
				return rolledBackMessage(ref, m)
			}
			return console.Sentence(formatSummary(m))
		},
	})
	flags.transfer.addFlags(cmd.Flags(), true)
	return cmd
}

func (f *resumeFlags) precondition(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
	if err := f.transfer.checkApplies(m); err != nil || (f.transfer.given != "" && !IsFinished(m)) || isRollbackBlocked(m) {
		return err
	}
	if err := requireActive("resume")(ref, m); err != nil {
		return err
	}
	if !m.Spec.Paused && m.Status.Phase != v1alpha1.MigrationPaused {
		return console.Problemf("Watch it: "+subcommand(ref, "status", m), "the Migration %s is not paused (%s)", m.Name, phaseOf(m))
	}
	return nil
}

func (f *resumeFlags) patches(m *v1alpha1.Migration) []specPatch {
	patches := f.transfer.patches()
	resume := specPatch{"resume requested", `{"paused":false}`}
	switch {
	case m.Spec.Paused:
		return append(patches, resume)
	case m.Status.Phase == v1alpha1.MigrationPaused, isRollbackBlocked(m): // it retries only after its spec has changed
		return append(patches, specPatch{"pause acknowledged", `{"paused":true}`}, resume)
	}
	return patches
}
