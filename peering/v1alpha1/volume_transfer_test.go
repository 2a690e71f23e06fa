package v1alpha1

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// validTransfer returns a VolumeTransfer of one PVC to a peer, after applying change.
func validTransfer(change func(*VolumeTransfer)) *VolumeTransfer {
	t := &VolumeTransfer{ObjectMeta: metav1.ObjectMeta{Name: "db-0"}, Spec: VolumeTransferSpec{
		Namespace: "shop", Workload: WorkloadName{Kind: WorkloadStatefulSet, Name: "db"},
		PVCs: []TransferPVC{{Name: "data-db-0", UID: "1"}}, To: "cloud",
	}}
	change(t)
	return t
}

// TestVolumeTransfer has one case per validation rule. Cases with before are updates.
func TestVolumeTransfer(t *testing.T) {
	type vt = VolumeTransfer
	schema := newSchema(t, transferCRD)
	same := func(*vt) {}
	revert := func(method TransferMethod, name string) func(*vt) {
		return func(t *vt) {
			t.Spec.From = "cloud"
			t.Spec.To = ""
			t.Spec.Method = method
			t.Spec.Reverts = name
		}
	}

	const (
		direction = "spec: set exactly one of from and to: volumes move between home and a peer"
		reverts   = "spec: set reverts if, and only if, method is OverwriteRetained or DiscardWrites"
		immutable = "spec: namespace, workload, pvcs, from, to, method and reverts are immutable: create another VolumeTransfer"
	)

	for name, row := range map[string]struct {
		before, after func(*vt)
		want          string
	}{
		"a copy to a peer is accepted":       {nil, same, ""},
		"a revert is accepted":               {nil, revert(TransferDiscardWrites, "a"), ""},
		"no direction is rejected":           {nil, func(t *vt) { t.Spec.To = "" }, direction},
		"peer to peer is rejected":           {nil, func(t *vt) { t.Spec.From = "edge" }, direction},
		"a revert of nothing is rejected":    {nil, revert(TransferOverwriteRetained, ""), reverts},
		"a copy that reverts is rejected":    {nil, revert(TransferCopy, "a"), reverts},
		"changing the namespace is rejected": {same, func(t *vt) { t.Spec.Namespace = "blog" }, immutable},
		"changing the workload is rejected":  {same, func(t *vt) { t.Spec.Workload.Name = "web" }, immutable},
		"changing the UID of a PVC is rejected": {func(t *vt) { t.Status.Phase = TransferCopying }, func(t *vt) { t.Spec.PVCs[0].UID = "2" },
			"spec.pvcs is immutable once the transfer has started: create another VolumeTransfer"},
		"a new UID after a restore is accepted": {same, func(t *vt) { t.Spec.PVCs[0].UID = "2" }, ""},
		"changing a PVC is rejected":            {same, func(t *vt) { t.Spec.PVCs[0].Name = "other" }, immutable},
		"changing the peer is rejected":         {same, func(t *vt) { t.Spec.To = "edge" }, immutable},
		"changing the direction is rejected":    {same, revert(TransferCopy, ""), immutable},
		"changing the method is rejected":       {revert(TransferOverwriteRetained, "a"), revert(TransferDiscardWrites, "a"), immutable},
		"changing what is reverted is rejected": {revert(TransferDiscardWrites, "a"), revert(TransferDiscardWrites, "b"), immutable},
		"an abort and a pause are accepted": {same, func(t *vt) {
			t.Spec.Abort = true
			t.Spec.Paused = true
		}, ""},
		"withdrawing a release is accepted": {func(t *vt) { t.Spec.Release = true }, same, ""},
		"unsetting abort is rejected":       {func(t *vt) { t.Spec.Abort = true }, same, "spec: abort cannot be unset: create another VolumeTransfer"},
		"a CronJob is rejected":             {nil, func(t *vt) { t.Spec.Workload.Kind = WorkloadCronJob }, "spec: workload must be a Deployment or a StatefulSet"},
		"a name that is no label value is rejected": {nil, func(t *vt) { t.Name = strings.Repeat("a", 64) },
			"the name must have at most 63 characters, because it is used as a label value"},
	} {
		t.Run(name, func(t *testing.T) {
			var before map[string]any
			if row.before != nil {
				before = schema.defaulted(t, validTransfer(row.before))
			}
			got := strings.Join(schema.validate(t, schema.defaulted(t, validTransfer(row.after)), before), "\n")
			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("validation errors (-want +got):\n%s", diff)
			}
		})
	}
}
