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
	transfer                         transferFlags
	// announced names the PVCs whose retained disks the command has promised to use.
	announced []string
}

func rollbackCommand(term console.Terminal) *cobra.Command {
	flags := &rollbackFlags{}
	cmd := newOperationCommand(term, &cobra.Command{
		Use:   "rollback NAME",
		Short: "Move everything back that a Migration has moved",
		Long: `Move everything back to where it was, and show the progress. This also works after a Migration has completed.
You cannot undo it: to move again, create another Migration.

Volumes are copied back into new disks, which loses nothing. A pod that is not Ready is stopped at once, regardless of
--max-downtime. If no pod could use the disks at the destination, the retained ones are used without a copy.
--overwrite-retained-disks and --discard-writes always use the retained disks. Both lose data: the command says which, and
asks for confirmation on a terminal.

A rollback waits for a peer that does not answer, because the pod may still run there. If the peer is permanently gone,
run spillway unpeer --discard-volumes first.`,
		Example: `  spillway migrate rollback web-to-cloud -n shop

  # the peer is permanently gone: return to the data as it was at the time of the move
  spillway unpeer cloud --discard-volumes
  spillway migrate rollback db-to-cloud -n shop --discard-writes`,
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if flags.overwriteRetained && flags.discardWrites {
				return console.Usagef("Use only one of them.", "--overwrite-retained-disks and --discard-writes are mutually exclusive")
			}
			return flags.transfer.parse(cmd.Flags())
		},
	}, operation{
		name: "rollback", precondition: checkCanRollBack, announce: flags.announceLoss, patches: flags.patches, goal: "been rolled back",
		isDone: func(current *v1alpha1.Migration) bool {
			return (IsFinished(current) && current.Status.Phase != v1alpha1.MigrationCompleted) || isRollbackBlocked(current)
		},
		postcondition: func(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
			if isRollbackBlocked(m) {
				return statusError(ref, m)
			}
			return nil
		},
		verify: flags.verifyMethod, successMessage: rolledBackMessage,
	})
	cmd.Flags().BoolVar(&flags.overwriteRetained, "overwrite-retained-disks", false,
		"copy the volumes back into the retained disks, and lose the data as it was at the time of the move")
	cmd.Flags().BoolVar(&flags.discardWrites, "discard-writes", false,
		"return to the retained disks without copying, and lose everything that was written since the move")
	flags.transfer.addFlags(cmd.Flags(), true)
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

	moved := func(w v1alpha1.MigratedWorkload) bool { return w.From != m.Spec.To.Peer }
	if m.Status.Phase == v1alpha1.MigrationCompleted && len(m.Status.Workloads) > 0 && !slices.ContainsFunc(m.Status.Workloads, moved) {
		return console.Problemf("To move them, create another Migration with spillway migrate --to.",
			"the Migration %s has moved nothing that a rollback could undo: its workloads were at %s when it started", m.Name, destinationOf(m))
	}
	return nil
}

func rolledBackMessage(_ cluster.KubeconfigRef, m *v1alpha1.Migration) string {
	var discarded []string
	for _, t := range m.Status.Transfers {
		if t.Method == v1alpha1.TransferDiscardWrites && t.Phase.IsCommitted() {
			discarded = append(discarded, t.PVCs...)
		}
	}

	if len(discarded) > 0 && m.Spec.Volumes.RollbackMethod == v1alpha1.TransferDiscardWrites {
		return "The workloads are back. These PVCs are on their retained disks, without the writes since the move: " +
			console.JoinNames(discarded, 5) + "."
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
	return append(f.transfer.patches(), specPatch{"rollback requested",
		fmt.Sprintf(`{"rollback":true,"volumes":{"rollbackMethod":%q,"release":false}}`, f.method())})
}

// announceLoss says what the chosen method loses, and asks for confirmation.
func (f *rollbackFlags) announceLoss(ctx context.Context, r *operationRunner) error {
	m := r.migration
	if err := f.transfer.checkApplies(m); err != nil || !losesData(f.method()) {
		return err
	}

	all := readTransfers(ctx, r.home, m)
	for i := range all {
		if phase := &all[i].Status.Phase; *phase == v1alpha1.TransferSwitching {
			*phase = v1alpha1.TransferCompleted // it has its retained disks already
		}
	}

	back := copiedBack(m, all)
	losses := []string(nil)
	for _, disk := range transfers.Retained(r.home.Flags, all) {
		if disk.Peer != m.Spec.To.Peer && !slices.Contains(back, disk.PVC) { // the others are retained by the rollback itself
			losses = append(losses, describeLoss(disk, f.method()))
			f.announced = append(f.announced, disk.PVC)
		}
	}

	switch {
	case len(losses) == 0 && len(back) > 0:
		return copiedBackError(r.home.Flags, back)
	case len(losses) == 0:
		return console.Problemf("Omit the flag: a plain rollback copies the current data back.",
			"the Migration %s has no retained disk to return to", m.Name)
	case len(back) > 0:
		r.steps.Headline("These PVCs have been copied back already, and keep their data: %s.", console.JoinNames(back, 5))
	}

	for _, t := range activeTransfers(m) {
		if t.To == m.Spec.To.Peer && !t.Phase.IsCommitted() {
			losses = append(losses, console.JoinNames(t.PVCs, 3)+": the same, if its transfer commits before it is aborted")
		}
	}

	r.steps.Headline("This rollback loses data:%s", console.BulletList(losses))
	return r.confirm(ctx, "Roll back in "+r.home.Title()+" and lose this data?")
}

// verifyMethod fails if an earlier rollback has copied a PVC back before the announced method took effect.
func (f *rollbackFlags) verifyMethod(ctx context.Context, r *operationRunner) error {
	if len(f.announced) == 0 {
		return nil
	}
	back := slices.DeleteFunc(copiedBack(r.migration, readTransfers(ctx, r.home, r.migration)),
		func(pvc string) bool { return !slices.Contains(f.announced, pvc) })
	if len(back) > 0 {
		return copiedBackError(r.home.Flags, back)
	}
	return nil
}

// copiedBack returns the PVCs whose latest committed transfer has copied them back into new disks.
func copiedBack(m *v1alpha1.Migration, all []v1alpha1.VolumeTransfer) (pvcs []string) {
	all = slices.DeleteFunc(slices.Clone(all), func(t v1alpha1.VolumeTransfer) bool { return t.Status.CommitTime == nil })
	slices.SortStableFunc(all, func(a, b v1alpha1.VolumeTransfer) int { return a.Status.CommitTime.Compare(b.Status.CommitTime.Time) })
	for i := range all {
		for _, pvc := range all[i].Spec.PVCs {
			pvcs = slices.DeleteFunc(pvcs, func(name string) bool { return name == pvc.Name })
			if all[i].Spec.To != m.Spec.To.Peer && all[i].Spec.Reverts == "" {
				pvcs = append(pvcs, pvc.Name)
			}
		}
	}

	return pvcs
}

func copiedBackError(ref cluster.KubeconfigRef, pvcs []string) error {
	return console.Problemf("The disks from before the move are still retained, each under a PVC named transfer-…-source, which a pod "+
		"can mount to restore files. To list them: "+ref.Spillway("status"),
		"no write was discarded: %s was already copied back into a new disk, and cannot return to an older one", console.JoinNames(pvcs, 5))
}

func describeLoss(disk transfers.RetainedDisk, method v1alpha1.TransferMethod) string {
	if method == v1alpha1.TransferDiscardWrites {
		return fmt.Sprintf("%s: all writes since %s are lost", disk, disk.CommitTime())
	}
	return fmt.Sprintf("%s: the retained data of %s is overwritten, even if the copy then fails", disk, disk.CommitTime())
}
