package migration

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

func TestTransfers_ReturnWithoutACopyFromAnUnusedDisk(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.broken = "west"
	x.unused = true
	x.until(rolledBack)
	x.expect("0>west, 0>home DiscardWrites")
	if back := x.transfers[1].Spec; !back.RequireUnused || !back.Rollback || back.Reverts != x.transfers[0].Name {
		t.Errorf("the way back is %+v", back)
	}
}

func TestTransfers_CopyIfTheDiskWasUsedAfterAll(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.broken = "west"
	x.unused = true
	for len(x.transfers) < 2 {
		x.tick()
	}
	x.transfers[1].Status.Phase = v1alpha1.TransferAborting
	x.until(rolledBack)
	x.expect("0>west, 0>home DiscardWrites Aborted, 0>home")
}

func TestTransfers_FetchPodsThatAreNotReady(t *testing.T) {
	x := newStatefulFixture(t, 2, 0)
	x.addPVC(0, "west")
	x.addPVC(1, "west")
	x.broken = "west"
	x.m.Spec.To = v1alpha1.Destination{Home: true}
	x.view.Verdict.To = placement.Home
	x.view.Verdict.Workloads[0].From = "west"
	x.until(completed)
	x.expect("0>home, 1>home")
}

// reapply replaces the Migration with a new one from the same manifest, which finds the pods in west.
func (x *statefulFixture) reapply() {
	x.m.UID = "again"
	x.m.Status = v1alpha1.MigrationStatus{}
	x.view.Verdict.Workloads[0].From = "west"
	x.until(completed)
}

func TestTransfers_AreAdoptedByAMigrationOfTheSameName(t *testing.T) {
	x := newStatefulFixture(t, 2, 0)
	x.until(completed)
	x.reapply()
	if _, updates := Transfers(x.m, x.observe(), x.now); len(updates) != 2 || updates[0].AdoptedBy != "again" {
		t.Errorf("the updates are %+v", updates)
	}
	x.rollBack(v1alpha1.TransferDiscardWrites)
	x.until(rolledBack)
	x.expect("1>west, 0>west, 1>home DiscardWrites, 0>home DiscardWrites")
}

func TestTransfers_RollbackSaysWhatItHasNotMoved(t *testing.T) {
	x := newStatefulFixture(t, 1, 0)
	x.until(completed)
	x.transfers = nil // released and deleted
	x.reapply()
	x.rollBack("")
	x.until(rolledBack)
	x.expectStatus(rolledBack, reasonRolledBack, "found them in west already: statefulset/db")
}

func TestTransfers_AScaleDownDoesNotFailTheStep(t *testing.T) {
	x := newStatefulFixture(t, 2, 0)
	x.copying = stallCopy
	x.run(10)
	x.replicas = 1
	x.copying = finishCopy
	delete(x.pvcs, "data-db-1")
	x.transfers[0].Status.Phase = v1alpha1.TransferAborting
	x.transfers[0].Status.Reason = v1alpha1.ReasonTransferPVCDeleted
	x.until(completed)
	x.expect("1>west Aborted, 0>west")
}
