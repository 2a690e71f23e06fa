package transfer

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// settleRestored applies the steps of a transfer to itself, until it waits.
func settleRestored(t *testing.T, transfer *v1alpha1.VolumeTransfer, f *Facts) *v1alpha1.VolumeTransfer {
	t.Helper()
	for range 10 {
		step := Plan(transfer, f)
		if step.Kind == Wait {
			return transfer
		}
		changed, ok := step.Object.(*v1alpha1.VolumeTransfer)
		if !ok || (step.Kind != Patch && step.Kind != PatchStatus) {
			t.Fatalf("got the step %s %T", step.Kind, step.Object)
		}
		transfer = changed
	}

	t.Fatal("the transfer does not settle")
	return nil
}

func TestPlan_RestoredTransferDoesNotStartAgain(t *testing.T) {
	now := time.Unix(1000, 0)
	pvc := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "data", UID: "old"}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "pv"}}
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv", Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: "t"}}}
	f := &Facts{Now: now, PVCs: map[string]*corev1.PersistentVolumeClaim{"data": pvc}, Volumes: map[string]*corev1.PersistentVolume{"pv": pv, "retained": {}}}
	backup := settleRestored(t, &v1alpha1.VolumeTransfer{
		ObjectMeta: metav1.ObjectMeta{Name: "t", CreationTimestamp: metav1.NewTime(now), Labels: map[string]string{v1alpha1.LabelMigration: "old"}},
		Spec:       v1alpha1.VolumeTransferSpec{To: "cloud", PVCs: []v1alpha1.TransferPVC{{Name: "data", UID: "old"}}},
		Status: v1alpha1.VolumeTransferStatus{TransferState: v1alpha1.TransferState{Phase: v1alpha1.TransferCompleted},
			Volumes: []v1alpha1.TransferVolume{{PVC: "data", Volume: "pv", RetainedVolume: "retained"}}},
	}, f)
	backup.Status = v1alpha1.VolumeTransferStatus{}
	pvc.UID = "new"
	f.MigrationUID = "new"

	if got := settleRestored(t, backup, f); got.Status.Phase != "" {
		t.Errorf("before its PVC is bound, it is %s", got.Status.Phase)
	}
	pv.Spec.ClaimRef = claimRef("shop", "data", "new")
	got := settleRestored(t, backup, f)
	if got.Status.Phase != v1alpha1.TransferCompleted || got.Status.Volumes[0].RetainedVolume != "retained" || got.Spec.PVCs[0].UID != "new" ||
		got.Labels[v1alpha1.LabelMigration] != "new" {
		t.Errorf("after the restore: %+v", got)
	}
	pv.Annotations = nil // a new, empty volume: the retained disk must never be released
	if got := settleRestored(t, backup, f); got.Status.Phase != v1alpha1.TransferAborted {
		t.Errorf("with another volume, it is %s", got.Status.Phase)
	}
}
