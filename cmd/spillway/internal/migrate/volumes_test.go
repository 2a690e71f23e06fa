package migrate

import (
	"strconv"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/transfers"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// withTransfers changes a Migration to one of statefulset/db in phase, with these transfers.
func withTransfers(phase v1alpha1.MigrationPhase, all ...*v1alpha1.VolumeTransfer) func(*v1alpha1.Migration) {
	return func(m *v1alpha1.Migration) {
		m.Name = "db-to-cloud"
		m.Spec.Steps = nil
		m.Spec.Volumes = &v1alpha1.MigrationVolumes{}
		m.Status = v1alpha1.MigrationStatus{Phase: phase}
		for _, t := range all {
			m.Status.Transfers = append(m.Status.Transfers, transfers.Summary(t))
		}
	}
}

// TestStatus_Volumes compares the output of migrate status with testdata/volumes.txtar.
func TestStatus_Volumes(t *testing.T) {
	transferred := clustertest.Transferred
	tooLong := transferred(clustertest.Copying, func(t *v1alpha1.VolumeTransfer) {
		t.Status.Reason = v1alpha1.ReasonTransferDowntimeTooLong
		t.Status.Message = "the final copy would take longer than 1m0s"
	})
	final := transferred(clustertest.Copying, func(t *v1alpha1.VolumeTransfer) { t.Status.Phase = v1alpha1.TransferFinalizing })
	rolledBack := withTransfers(v1alpha1.MigrationRolledBack, transferred(), transferred(clustertest.Homeward))
	golden.Compare(t, "volumes", map[string]string{
		"copying":           renderStatus(t, withTransfers(v1alpha1.MigrationMoving, transferred(), transferred(clustertest.Copying))),
		"downtime too long": renderStatus(t, withTransfers(v1alpha1.MigrationMoving, tooLong)),
		"final copy":        renderStatus(t, withTransfers(v1alpha1.MigrationMoving, final)),
		"completed":         renderStatus(t, withTransfers(v1alpha1.MigrationCompleted, transferred())),
		"rolled back":       renderStatus(t, rolledBack),
		"rolled back to the retained disk": renderStatus(t, func(m *v1alpha1.Migration) {
			rolledBack(m)
			m.Status.Transfers[1].Reverts = "db-0"
			m.Status.Transfers[1].Method = v1alpha1.TransferDiscardWrites
			m.Status.Transfers[1].Name = "back"
			m.Spec.Rollback = true
			m.Spec.Volumes.RollbackMethod = v1alpha1.TransferDiscardWrites
		}),
		"rollback has stopped": renderStatus(t, func(m *v1alpha1.Migration) {
			withTransfers(v1alpha1.MigrationRollingBack, transferred())(m)
			m.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionProgressing, Status: metav1.ConditionFalse,
				Reason: v1alpha1.ReasonTransferAborted, Message: "the target is full"}}
		}),
	})
}

func TestTransferLog_DoesNotFlood(t *testing.T) {
	for periodic, want := range map[bool]int{true: 5, false: 2} {
		t.Run("periodic="+strconv.FormatBool(periodic), func(t *testing.T) {
			log := transferLog{}
			lines := 0
			transfer := clustertest.Transferred(clustertest.Copying)
			for second := range 60 {
				transfer.Status.Progress.CopiedBytes = int64(second) << 27
				if second == 59 {
					transfer.Status.Phase = v1alpha1.TransferStopping
				}
				now := clustertest.Ago(-time.Duration(second) * time.Second).Time
				lines += len(log.lines([]v1alpha1.MigratedVolumes{transfers.Summary(transfer)}, now, periodic))
			}

			if lines != want {
				t.Errorf("periodic %t: %d lines in a minute with two phases, want %d", periodic, lines, want)
			}
		})
	}
}
