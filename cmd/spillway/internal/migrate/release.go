package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// transferPrefix marks the argument of release as the name of a VolumeTransfer.
const transferPrefix = "volumetransfer/"

// releaser holds the state of one run of release. It acts on the Migration if there is one, because namespace users may
// not write VolumeTransfers.
type releaser struct {
	operationRunner
	dryRun     bool
	timeout    time.Duration
	skipChecks []string
	transfers  []v1alpha1.VolumeTransfer // those to release if there is no Migration
}

func releaseCommand(term console.Terminal) *cobra.Command {
	r := &releaser{operationRunner: operationRunner{term: term}}
	cmd := controlCommand(&cobra.Command{
		Use:   "release NAME|volumetransfer/NAME",
		Short: "Release the source disks that a Migration has retained",
		Long: `Restore the original reclaim policy of a Migration's retained disks, which usually deletes them. The controller
first checks that each PVC has the volume that was copied, and that its pod is Ready. If a check fails, the
command says why. After --final-copy=changed, it also reads the retained disks in full, and keeps them if they differ from
what was copied. A rollback is still possible afterwards, but only by copying the data back.

If the Migration or its namespace is gone, the command finds its VolumeTransfers. That needs permission to patch them.`,
		Example: `  # list the disks
  spillway migrate release db-to-cloud -n shop --dry-run

  spillway migrate release db-to-cloud -n shop

  # only the disks of one transfer, as spillway status names it
  spillway migrate release volumetransfer/NAME`,
	}, &r.opts, func(ctx context.Context) error {
		if err := console.CheckTimeout(r.timeout); err != nil {
			return err
		}
		for _, value := range r.skipChecks {
			if _, err := parseEnum("skip-checks", value, v1alpha1.TransferCheckAudit); err != nil {
				return err
			}
		}
		r.steps = console.NewSteps(term, r.opts.format)
		err := r.run(ctx)
		result := r.result("release")
		result.DryRun = r.dryRun
		return console.Finish(term, r.steps, r.opts.format, &result, err)
	})
	checkArgs := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 && args[0] != transferPrefix {
			args = []string{strings.TrimPrefix(args[0], transferPrefix)}
		}
		return checkArgs(cmd, args)
	}
	console.DryRunVar(cmd.Flags(), &r.dryRun, "only list the disks")
	cmd.Flags().BoolVarP(&r.opts.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().DurationVar(&r.timeout, "timeout", 2*time.Minute, "how long to wait for the release")
	cmd.Flags().StringSliceVar(&r.skipChecks, "skip-checks", nil, "Audit releases the disks without an audit, or although it has failed")
	r.opts.wait.AddFlags(cmd.Flags(), "the disks are released")
	return cmd
}

func (r *releaser) run(ctx context.Context) error {
	if err := r.find(ctx); err != nil {
		return err
	}

	subject := console.Plural(len(r.disks), "disk")
	switch {
	case len(r.disks) > 0:
		r.steps.Headline("These retained disks go back to their reclaim policy, which usually deletes them:%s", listDisks(r.disks))
	case r.hasUnreleasedTransfers():
		subject = "the transfers"
		r.steps.Headline("No disk is retained. The release gives the volumes in use their reclaim policy back.")
	default:
		r.steps.Headline("There is no retained disk to release.")
		return nil
	}

	if r.dryRun {
		r.steps.Headline("This was a dry run: nothing was changed.")
		return nil
	}
	if err := cluster.RequireControllerIfVisible(ctx, r.home); err != nil {
		return err
	}
	if err := r.confirm(ctx, "Release "+subject+" in "+r.home.Title()+"?"); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()

	if err := r.request(ctx); err != nil {
		return err
	}
	if !r.opts.wait.Enabled() {
		r.steps.Headline("The release continues without this command. To see the disks that are left: %s", r.home.Flags.Spillway("status"))
		return nil
	}
	if err := r.steps.Run("the disks are released", func() (string, error) { return "", r.wait(ctx) }); err != nil {
		return err
	}

	r.steps.Headline("Released %s.", subject)
	return nil
}

// hasUnreleasedTransfers reports whether a transfer awaits its release. One that returned from a dead peer retains no
// disk, but still keeps the PVC's volume at Retain.
func (r *releaser) hasUnreleasedTransfers() bool {
	return len(r.transfers) > 0 || (r.migration != nil &&
		slices.ContainsFunc(r.migration.Status.Transfers, func(t v1alpha1.MigratedVolumes) bool { return transfers.Retains(t.Phase) }))
}

// find resolves the argument to a Migration or to VolumeTransfers, checks that they have finished, and sets r.disks.
func (r *releaser) find(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 4*cluster.RequestTimeout)
	defer cancel()

	home, namespace, err := r.opts.open(ctx)
	r.home = home
	if err != nil {
		return err
	}
	if name, isTransfer := strings.CutPrefix(r.opts.name, transferPrefix); isTransfer {
		return r.findTransfer(ctx, name)
	}

	m, err := home.Migrations(namespace).Get(ctx, r.opts.name, metav1.GetOptions{})
	if err == nil {
		r.migration = m
		r.disks = retainedDisks(ctx, home, m)
		return checkReleasable(home.Flags, m)
	}
	if !apierrors.IsNotFound(err) {
		return cluster.WrapError(home, "read Migration "+r.opts.name, err)
	}

	all, err := transfers.List(ctx, home)
	if err != nil {
		return err
	}

	all = slices.DeleteFunc(all, func(t v1alpha1.VolumeTransfer) bool {
		return t.Spec.Namespace != namespace || t.Annotations[v1alpha1.AnnotationMigration] != r.opts.name
	})
	if len(all) == 0 {
		return r.opts.notFoundError(ctx, home, namespace)
	}
	return r.selectTransfers(all)
}

// findTransfer selects one VolumeTransfer. Its disks are the way back of its Migration until that has finished.
func (r *releaser) findTransfer(ctx context.Context, name string) error {
	t, err := r.home.VolumeTransfers.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return console.Problemf("To list the retained disks: "+r.home.Flags.Spillway("status"),
			"there is no VolumeTransfer %q in %s", name, r.home.Title())
	}
	if err != nil {
		return cluster.WrapError(r.home, "read VolumeTransfer "+name, err)
	}

	if owner := t.Annotations[v1alpha1.AnnotationMigration]; owner != "" {
		m, err := r.home.Migrations(t.Spec.Namespace).Get(ctx, owner, metav1.GetOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return cluster.WrapError(r.home, "read Migration "+owner, err)
		}
		if err == nil && string(m.UID) == t.Labels[v1alpha1.LabelMigration] {
			if err := checkReleasable(r.home.Flags, m); err != nil {
				return err
			}
		}
	}

	return r.selectTransfers([]v1alpha1.VolumeTransfer{*t})
}

func (r *releaser) selectTransfers(all []v1alpha1.VolumeTransfer) error {
	for _, t := range all {
		if t.Status.Phase.IsInProgress() {
			return console.Problemf("Wait until it has finished: "+r.home.Flags.Kubectl("get volumetransfer", t.Name, "--watch"),
				"the VolumeTransfer %s is in progress", t.Name)
		}
	}
	r.disks = transfers.Retained(r.home.Flags, all)
	r.transfers = slices.DeleteFunc(all, func(t v1alpha1.VolumeTransfer) bool { return !transfers.Retains(t.Status.Phase) })
	return nil
}

// checkReleasable fails unless m has moved volumes and has come to rest.
func checkReleasable(ref cluster.KubeconfigRef, m *v1alpha1.Migration) error {
	switch phase := phaseOf(m); {
	case m.Spec.Volumes == nil:
		return console.Problemf("To list the retained disks: "+ref.Spillway("status"), "the Migration %s does not move volumes", m.Name)
	case phase == v1alpha1.MigrationRolledBack, phase == v1alpha1.MigrationRefused,
		phase == v1alpha1.MigrationCompleted && !m.Spec.Rollback:
		return nil
	}
	return console.Problemf("Wait until it has completed or rolled back: "+subcommand(ref, "status", m),
		"the Migration %s has not finished, so its retained disks may still be needed", m.Name)
}

func (r *releaser) request(ctx context.Context) error {
	fields := map[string]any{"release": true}
	if len(r.skipChecks) > 0 {
		fields["skipChecks"] = []v1alpha1.TransferCheck{v1alpha1.TransferCheckAudit}
	}

	if r.migration == nil {
		for _, t := range cluster.Pointers(r.transfers) {
			err := r.steps.Run("release of "+t.Name+" requested",
				func() (string, error) { return "", transfers.Request(ctx, r.home, t, fields) })
			if err != nil {
				return err
			}
			r.steps.Changed = true
		}
		return nil
	}

	if r.migration.Status.ReleaseIgnored { // the controller must see the field change
		if err := r.patch(ctx, specPatch{"earlier release withdrawn", `{"volumes":{"release":false}}`}); err != nil {
			return err
		}
		if err := r.watchMigration(ctx, func(*v1alpha1.Migration) bool { return true }); err != nil {
			return cluster.WrapError(r.home, "wait for the controller", err)
		}
	}

	return r.patch(ctx, volumesPatch("release requested", fields))
}

// watchMigration waits until the controller has seen the Migration's spec and isDone returns true.
func (r *releaser) watchMigration(ctx context.Context, isDone func(*v1alpha1.Migration) bool) error {
	m := r.migration
	gone := false
	err := cluster.WatchUntil(ctx, Source(r.home, m.Namespace), cluster.ByName(m.Name), func(found map[string]*v1alpha1.Migration) bool {
		current := found[m.Namespace+"/"+m.Name]
		gone = current == nil || current.UID != m.UID
		if gone || current.Status.ObservedGeneration < m.Generation {
			return gone
		}
		r.migration = current
		return isDone(current)
	})

	if gone {
		return console.Problemf("Run the same command again to release what is left.", "the Migration %q was deleted", m.Name)
	}
	return err
}

// wait waits until no disk is retained, and shows why those that are left are held back.
func (r *releaser) wait(ctx context.Context) (err error) {
	status := "the controller has not answered"
	isDone := func(left []transfers.RetainedDisk) bool {
		if len(left) > 0 {
			status = describeHeld(left)
			r.steps.Progress("%s", status)
		}
		return len(left) == 0
	}

	if r.migration != nil {
		err = r.watchMigration(ctx, func(m *v1alpha1.Migration) bool { return isDone(reportedDisks(r.home.Flags, m)) })
	} else {
		err = cluster.WatchUntil(ctx, cluster.NewSource[*v1alpha1.VolumeTransfer](r.home.VolumeTransfers), metav1.ListOptions{},
			func(found map[string]*v1alpha1.VolumeTransfer) bool {
				var left []v1alpha1.VolumeTransfer
				for _, t := range r.transfers {
					if current := found["/"+t.Name]; current != nil && current.UID == t.UID {
						left = append(left, *current)
						left[len(left)-1].Status.Volumes = nil // also wait for a transfer that retains no disk
					}
				}
				return isDone(transfers.Retained(r.home.Flags, left))
			})
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return console.Problemf("The request stands: the controller releases each disk once its checks pass. "+
			"Run the same command again to watch it.",
			"not all disks are released after %s: %s", r.timeout, status)
	}

	return cluster.WrapError(r.home, "wait for the release", err)
}

// describeHeld says why disks are still retained.
func describeHeld(disks []transfers.RetainedDisk) string {
	var reasons []string
	for _, disk := range disks {
		if disk.HeldBack != "" {
			reasons = append(reasons, fmt.Sprintf("%s is held back: %s", disk.PVC, disk.HeldBack))
		}
	}
	if len(reasons) == 0 {
		return console.Plural(len(disks), "disk") + " left"
	}
	return console.JoinMessages(reasons)
}
