package transfers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/internal/testing/golden"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// volumeInCloud returns a PersistentVolume of the PVC shop/data-db-0. transfer is empty unless one has put it there.
func volumeInCloud(name, transfer string, changes ...func(*corev1.PersistentVolume)) corev1.PersistentVolume {
	pv := corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1alpha1.LabelPeer: "cloud"},
			Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: transfer}},
		Spec: corev1.PersistentVolumeSpec{ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "data-db-0"}}}
	for _, change := range changes {
		change(&pv)
	}
	return pv
}

func stateWith(t *v1alpha1.VolumeTransfer, pvs ...corev1.PersistentVolume) consumerState {
	s := consumerState{pvs: pvs, pvsKnown: true}
	if t != nil {
		s.transfers = append(s.transfers, *t)
	}
	return s
}

// TestBlockers compares with testdata/blockers.txtar.
func TestBlockers(t *testing.T) {
	moved := volumeInCloud("pv-0", "db-0")
	transferred := clustertest.Transferred
	fenced := volumeInCloud("pv-0", "earlier", func(pv *corev1.PersistentVolume) { pv.Spec.ClaimRef.Namespace = v1alpha1.SystemNamespace })
	deleted := volumeInCloud("pv-0", "db-0", func(pv *corev1.PersistentVolume) {
		pv.Status.Phase = corev1.VolumeReleased
		pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	})
	ordinal := volumeInCloud("pv-0", "", func(pv *corev1.PersistentVolume) { pv.Annotations[v1alpha1.AnnotationOriginalClass] = "ssd" })
	overwritten := stateWith(transferred(), moved)
	overwritten.overwritten = []string{"retained-0"}

	cases := map[string]string{}
	for name, s := range map[string]consumerState{
		"a volume of class spillway":           stateWith(nil, volumeInCloud("pv-0", "")),
		"moved":                                stateWith(transferred(), moved),
		"moved, and the transfer is gone":      stateWith(nil, moved),
		"moved, and PVs may not be listed":     {transfers: []v1alpha1.VolumeTransfer{*transferred()}},
		"moved, and its PVC was deleted":       stateWith(nil, deleted),
		"a new ordinal":                        stateWith(nil, ordinal),
		"moved, and the disk is overwritten":   overwritten,
		"copying to the peer":                  stateWith(transferred(clustertest.Copying), volumeInCloud("target-0", "")),
		"copying home":                         stateWith(transferred(clustertest.Copying, clustertest.Homeward), moved),
		"fenced on the way home":               stateWith(transferred(clustertest.Copying, clustertest.Homeward), fenced),
		"back home":                            stateWith(transferred(clustertest.Homeward), volumeInCloud("retained-0", "")),
		"back home, and the disk was given up": stateWith(transferred(clustertest.Homeward)),
	} {
		var text strings.Builder
		for _, b := range s.blockers(cluster.KubeconfigRef{}) {
			fmt.Fprintf(&text, "%s (%s): %s\nway out: %s\nloss: %s\n", b.Name, b.State, b.Detail, b.WayOut, b.Loss)
		}
		cases[name] = text.String()
	}
	golden.Compare(t, "blockers", cases)
}

func TestPlanDiscard(t *testing.T) {
	for name, row := range map[string]struct {
		phase        v1alpha1.TransferPhase
		abort        bool
		noController bool
		want         []string
	}{
		"a copy is aborted first":          {phase: v1alpha1.TransferFinalizing, want: []string{"abort db-0", "wait db-0"}},
		"it may still commit":              {phase: v1alpha1.TransferFinalizing, abort: true, want: []string{"wait db-0"}},
		"a committed transfer must finish": {phase: v1alpha1.TransferSwitching, want: []string{"wait db-0"}},
		"an abort does not wait for the peer": {phase: v1alpha1.TransferAborting, abort: true,
			want: []string{"give up target-0", "wait db-0"}},
		"only volumes of transfers go": {phase: v1alpha1.TransferCompleted, want: []string{"give up moved", "give up target-0"}},
		"without a controller nothing ends": {phase: v1alpha1.TransferCopying, noController: true,
			want: []string{"abort db-0", "give up moved", "give up target-0"}},
	} {
		t.Run(name, func(t *testing.T) {
			transfer := clustertest.Transferred(func(t *v1alpha1.VolumeTransfer) {
				t.Status.Phase = row.phase
				t.Spec.Abort = row.abort
			})

			plan := stateWith(transfer, volumeInCloud("moved", "earlier"), volumeInCloud("target-0", ""),
				volumeInCloud("of-class-spillway", "")).planDiscard(!row.noController)
			var got []string
			for _, t := range plan.abort {
				got = append(got, "abort "+t.Name)
			}

			for _, pv := range plan.giveUp {
				got = append(got, "give up "+pv.Name)
			}

			for _, name := range plan.waiting {
				got = append(got, "wait "+name)
			}

			if diff := cmp.Diff(row.want, got); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

// A disk that is in use again must never be offered for deletion.
func TestRetained_OmitsReusedDisks(t *testing.T) {
	cleared := clustertest.Transferred(func(t *v1alpha1.VolumeTransfer) { t.Status.Volumes[0].RetainedVolume = "" })
	back := clustertest.Transferred(clustertest.Homeward, func(t *v1alpha1.VolumeTransfer) {
		t.Name = "back"
		t.Spec.Reverts = "db-0"
		t.Spec.Method = v1alpha1.TransferDiscardWrites
		t.Status.Phase = v1alpha1.TransferSwitching
	})

	for _, all := range [][]v1alpha1.VolumeTransfer{{*cleared}, {*clustertest.Transferred(), *back}} {
		if disks := Retained(cluster.KubeconfigRef{}, all); len(disks) > 0 {
			t.Errorf("retained: %v", disks)
		}
	}
}

func TestTwinBlocker_NamesTheOriginal(t *testing.T) {
	b := twinBlocker(&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop-1", Name: "transfer-0-target",
		Annotations: map[string]string{v1alpha1.AnnotationOriginNamespace: "shop", v1alpha1.AnnotationOriginName: "data-db-0"}}})
	if b.Name != "shop-1/transfer-0-target" || !strings.Contains(b.Detail, `"shop/data-db-0"`) {
		t.Errorf("%s: %s", b.Name, b.Detail)
	}
}
