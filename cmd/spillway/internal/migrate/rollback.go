package migrate

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// rollbackFlags holds the flags of rollback.
type rollbackFlags struct {
	overwriteRetained, discardWrites bool
}

func rollbackCommand(term console.Terminal) *cobra.Command {
	flags := &rollbackFlags{}
	cmd := newOperationCommand(term, &cobra.Command{
		Use:   "rollback NAME",
		Short: "Move everything back that a Migration has moved",
		Long: `Move everything back to where it was, and show the progress. This also works after a Migration has completed.
You cannot undo it: to move again, create another Migration.

Volumes are copied back into new disks, which loses nothing. --overwrite-retained-disks and --discard-writes use the
retained disks instead. Both lose data: the command says which, and asks for confirmation on a terminal.

A rollback waits for a peer that does not answer, because the pod may still run there. If the peer is permanently gone,
run spillway unpeer --discard-volumes first.`,
		Example: `  spillway migrate rollback web-to-cloud -n shop

  # the peer is permanently gone: return to the data as it was at the time of the move
  spillway unpeer cloud --discard-volumes
  spillway migrate rollback db-to-cloud -n shop --discard-writes`,
		PreRunE: func(*cobra.Command, []string) error {
			if flags.overwriteRetained && flags.discardWrites {
				return console.Usagef("Use only one of them.", "--overwrite-retained-disks and --discard-writes are mutually exclusive")
			}
			return nil
		},
	}, operation{
		name: "rollback", precondition: checkCanRollBack, announce: flags.announceLoss, patches: flags.patches, goal: "been rolled back",
		isDone: func(current *v1alpha1.Migration) bool {
			return IsFinished(current) && current.Status.Phase != v1alpha1.MigrationCompleted || isRollbackBlocked(current)
		},
		postcondition: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
			if isRollbackBlocked(m) {
				return statusError(ref, m)
			}
			return nil
		},
		successMessage: rolledBackMessage,
	})
	cmd.Flags().BoolVar(&flags.overwriteRetained, "overwrite-retained-disks", false,
		"copy the volumes back into the retained disks, and lose the data as it was at the time of the move")
	cmd.Flags().BoolVar(&flags.discardWrites, "discard-writes", false,
		"return to the retained disks without copying, and lose everything that was written since the move")
	return cmd
}

func checkCanRollBack(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
	switch m.Status.Phase {
	case v1alpha1.MigrationRefused:
		return console.Problemf("Delete it: "+ref.Kubectl("-n", m.Namespace, "delete migration", m.Name),
			"the Migration %s was refused and has moved nothing", m.Name)
	case v1alpha1.MigrationRolledBack:
		return console.Problemf("For details: "+subcommand(ref, "status", m), "the Migration %s has already been rolled back", m.Name)
	}
	return nil
}

func rolledBackMessage(_ cluster.KubeconfigRef, m *v1alpha1.Migration) string {
	if m.Spec.Rollback && m.Spec.Volumes != nil && m.Spec.Volumes.RollbackMethod == v1alpha1.TransferDiscardWrites {
		return "The workloads are back on their retained disks, without the writes since the move."
	}
	return "Everything is back where it was: " + console.Sentence(statusMessage(m))
}

func (f *rollbackFlags) method() v1alpha1.TransferMethod {
	switch {
	case f.overwriteRetained:
		return v1alpha1.TransferOverwriteRetained
	case f.discardWrites:
		return v1alpha1.TransferDiscardWrites
	}
	return v1alpha1.TransferCopy
}

// patches always writes the method, so that one from a manifest or an earlier command loses nothing unannounced. It
// withdraws a release, which was meant for other disks than those that the rollback retains.
func (f *rollbackFlags) patches(m *v1alpha1.Migration) []specPatch {
	if m.Spec.Volumes == nil {
		return []specPatch{{"rollback requested", `{"rollback":true}`}}
	}
	return []specPatch{{"rollback requested",
		fmt.Sprintf(`{"rollback":true,"volumes":{"rollbackMethod":%q,"release":false}}`, f.method())}}
}

// announceLoss says what the chosen method loses, and asks for confirmation.
func (f *rollbackFlags) announceLoss(ctx context.Context, r *operationRunner) error {
	m := r.migration
	if !losesData(f.method()) {
		return nil
	}
	disks := slices.DeleteFunc(retainedDisks(ctx, r.home, m), func(d transfers.RetainedDisk) bool {
		return d.Peer == m.Spec.To.Peer // retained by the rollback itself
	})
	if len(disks) == 0 {
		return console.Problemf("Omit the flag: a plain rollback copies the current data back.",
			"the Migration %s has no retained disk to return to", m.Name)
	}
	var losses []string
	for _, disk := range disks {
		losses = append(losses, describeLoss(disk, f.method()))
	}
	for _, t := range activeTransfers(m) {
		if t.To == m.Spec.To.Peer {
			losses = append(losses, console.JoinNames(t.PVCs, 3)+": the same, if its transfer commits before it is aborted")
		}
	}
	r.steps.Headline("This rollback loses data:%s", console.BulletList(losses))
	return r.confirm(ctx, "Roll back in "+r.home.Title()+" and lose this data?")
}

func describeLoss(disk transfers.RetainedDisk, method v1alpha1.TransferMethod) string {
	if method == v1alpha1.TransferDiscardWrites {
		return fmt.Sprintf("%s: all writes since %s are lost", disk, disk.CommitTime())
	}
	return fmt.Sprintf("%s: the retained data of %s is overwritten, even if the copy then fails", disk, disk.CommitTime())
}
