package status

import (
	"fmt"
	"io"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// transferRow summarizes a VolumeTransfer in progress.
type transferRow struct {
	Namespace string `json:"namespace"` // of the PVCs
	From      string `json:"from,omitempty"`
	v1alpha1.MigratedVolumes
}

// addTransfers adds the transfers in progress and the retained disks, filtered by peer unless it is empty.
func (o *Overview) addTransfers(all []v1alpha1.VolumeTransfer, peer string) {
	all = slices.DeleteFunc(slices.Clone(all), func(t v1alpha1.VolumeTransfer) bool { return !transfers.Involves(&t, peer) })
	for _, t := range cluster.Pointers(all) {
		if t.Status.Phase.IsInProgress() {
			o.Transfers = append(o.Transfers, transferRow{t.Spec.Namespace, t.Spec.From, transfers.Summary(t)})
		}
		// a Migration reports the failures of its own transfers
		if t.Labels[v1alpha1.LabelMigration] == "" && (t.Status.Phase == v1alpha1.TransferAborting ||
			t.Status.Phase == v1alpha1.TransferAborted && o.isRecent(t.Status.ProgressTime)) {
			o.failures = append(o.failures, newProblem(SeverityWarning, "VolumeTransfer "+t.Name,
				console.Sentence(transfers.Describe(transfers.Summary(t))), "For details: "+o.flags.Kubectl("describe volumetransfer", t.Name)))
		}
	}
	o.RetainedDisks = transfers.Retained(o.flags, all)
}

func (o Overview) printTransfers(w io.Writer, now time.Time) {
	for _, t := range o.Transfers {
		fmt.Fprintf(w, "\nVolumeTransfer %s in namespace %s: %s\n", t.Name, t.Namespace, transfers.Describe(t.MigratedVolumes))
	}
	for _, disk := range o.RetainedDisks {
		age := ""
		if disk.Since != nil {
			age = ", retained for " + duration.HumanDuration(now.Sub(*disk.Since))
		}
		fmt.Fprintf(w, "\nRetained disk of %s%s\n", disk, age)
		if disk.HeldBack != "" {
			fmt.Fprintf(w, "  Its release is held back: %s\n", disk.HeldBack)
		} else {
			fmt.Fprintf(w, "  → To release it: %s\n", disk.Release)
		}
	}
}
