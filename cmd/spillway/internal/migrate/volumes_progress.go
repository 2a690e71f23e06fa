package migrate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// transferLogInterval is how often a copy that can take hours gets a line in a log.
const transferLogInterval = 15 * time.Second

// transferLog decides which states of a Migration's transfers get a permanent line.
type transferLog map[string]loggedTransfer

// loggedTransfer is the last line of a transfer.
type loggedTransfer struct {
	phase        v1alpha1.TransferPhase
	reason, text string
	at           time.Time
}

// lines returns a line for each transfer with a new phase or reason. If periodic is set, it also returns one for other
// progress, at most once per transferLogInterval.
func (l transferLog) lines(all []v1alpha1.MigratedVolumes, now time.Time, periodic bool) []string {
	var lines []string
	for _, t := range all {
		last := l[t.Name]
		text := transfers.Describe(t)
		progressDue := periodic && text != last.text && now.Sub(last.at) >= transferLogInterval
		if t.Phase != last.phase || t.Reason != last.reason || progressDue {
			l[t.Name] = loggedTransfer{t.Phase, t.Reason, text, now}
			lines = append(lines, "PVC "+text)
		}
	}

	return lines
}

// activeTransfers returns the transfers of m that are in progress.
func activeTransfers(m *v1alpha1.Migration) []v1alpha1.MigratedVolumes {
	return slices.DeleteFunc(slices.Clone(m.Status.Transfers), func(t v1alpha1.MigratedVolumes) bool { return !t.Phase.IsInProgress() })
}

// printTransfers prints the progress of m's transfers, and reports whether it replaces that of the Migration. A terminal
// has only one line that is updated in place, so several transfers at once are printed as in a log.
func (w *progressWatcher) printTransfers(m *v1alpha1.Migration) (active bool) {
	running := activeTransfers(m)
	tty := w.steps.Style.TTY
	for _, line := range w.transferLog.lines(m.Status.Transfers, time.Now(), !tty || len(running) > 1) {
		w.steps.Note("%s", line)
	}

	if action := downtimeAction(w.home.Flags, m); action != w.downtimeAction {
		w.downtimeAction = action
		if action != "" {
			w.steps.Note("→ %s", action)
		}
	}

	if len(running) > 0 {
		w.steps.Current(transfers.Describe(running[0]))
	}
	return len(running) > 0
}

// downtimeAction says how to continue if a transfer does not stop its pod because of maxDowntime, or returns "".
func downtimeAction(ref cluster.KubeconfigRef, m *v1alpha1.Migration) string {
	tooLong := func(t v1alpha1.MigratedVolumes) bool { return t.Reason == v1alpha1.ReasonTransferDowntimeTooLong }
	if !slices.ContainsFunc(activeTransfers(m), tooLong) {
		return ""
	}
	return "To allow a longer downtime: " + subcommand(ref, "resume", m) + " --max-downtime DURATION"
}

// isRollbackBlocked reports whether a transfer of m's rollback has failed, so that nothing happens until m is changed.
func isRollbackBlocked(m *v1alpha1.Migration) bool {
	c := meta.FindStatusCondition(m.Status.Conditions, v1alpha1.ConditionProgressing)
	rollingBack := m.Status.Phase == v1alpha1.MigrationRollingBack && m.Status.ObservedGeneration >= m.Generation
	stalled := c != nil && c.Status == metav1.ConditionFalse
	return rollingBack && stalled && (c.Reason == v1alpha1.ReasonTransferAborted || c.Reason == v1alpha1.ReasonTransferRefused)
}

// reportedDisks returns the retained disks according to m's status, which has neither their sizes nor their names.
func reportedDisks(ref cluster.KubeconfigRef, m *v1alpha1.Migration) []transfers.RetainedDisk {
	return transfers.Retained(ref, reportedTransfers(m))
}

// reportedTransfers returns the transfers of m as far as its status describes them.
func reportedTransfers(m *v1alpha1.Migration) []v1alpha1.VolumeTransfer {
	if m.Spec.Volumes == nil {
		return nil
	}

	peer := m.Spec.To.Peer
	for _, w := range m.Status.Workloads {
		peer = cmp.Or(peer, w.From)
	}

	var all []v1alpha1.VolumeTransfer
	for _, reported := range m.Status.Transfers {
		t := v1alpha1.VolumeTransfer{Spec: v1alpha1.VolumeTransferSpec{Namespace: m.Namespace, Release: m.Spec.Volumes.Release}}
		t.Name = reported.Name
		t.Status.TransferState = reported.TransferState
		t.Spec.To = reported.To
		t.Spec.Reverts = reported.Reverts
		t.Spec.Method = cmp.Or(reported.Method, v1alpha1.TransferCopy)
		if reported.To == "" {
			t.Spec.From = peer
		}

		for _, name := range reported.PVCs {
			t.Spec.PVCs = append(t.Spec.PVCs, v1alpha1.TransferPVC{Name: name})
		}
		all = append(all, t)
	}

	return all
}

func losesData(method v1alpha1.TransferMethod) bool {
	return method == v1alpha1.TransferOverwriteRetained || method == v1alpha1.TransferDiscardWrites
}

// retainedDisks returns the retained disks of m, from its VolumeTransfers if they can be read.
func retainedDisks(ctx context.Context, c *cluster.Cluster, m *v1alpha1.Migration) []transfers.RetainedDisk {
	return transfers.Retained(c.Flags, readTransfers(ctx, c, m))
}

// readTransfers returns the VolumeTransfers of m, or reportedTransfers if they cannot be read.
func readTransfers(ctx context.Context, c *cluster.Cluster, m *v1alpha1.Migration) []v1alpha1.VolumeTransfer {
	if m.Spec.Volumes == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()
	list, err := c.VolumeTransfers.List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelMigration + "=" + string(m.UID)})
	if err != nil || len(list.Items) == 0 {
		return reportedTransfers(m)
	}
	return list.Items
}

// describeRetained names the retained disks of a finished Migration and the next commands. It returns "" if there are
// none.
func describeRetained(ref cluster.KubeconfigRef, m *v1alpha1.Migration, disks []transfers.RetainedDisk) string {
	if len(disks) == 0 || !IsFinished(m) {
		return ""
	}
	text := "These source disks are retained:" + listDisks(disks) +
		"\nTo release them, which usually deletes them: " + subcommand(ref, "release", m)
	if m.Status.Phase == v1alpha1.MigrationCompleted {
		text += "\nTo move back with all data: " + subcommand(ref, "rollback", m)
	}
	return text
}

func listDisks(disks []transfers.RetainedDisk) string {
	var names []string
	for _, disk := range disks {
		names = append(names, disk.String())
	}
	return console.BulletList(names)
}

// printRetained prints and returns the retained disks of m, if it has finished.
func printRetained(ctx context.Context, steps *console.Steps, c *cluster.Cluster, m *v1alpha1.Migration) []transfers.RetainedDisk {
	if !IsFinished(m) {
		return nil
	}
	disks := retainedDisks(ctx, c, m)
	if len(disks) > 0 {
		steps.Headline("%s", describeRetained(c.Flags, m, disks))
	}
	return disks
}
