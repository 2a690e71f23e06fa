package volumes

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCheck_Transfers(t *testing.T) {
	type change = func(*Snapshot, *corev1.PersistentVolumeClaim)
	annotate := func(key string) change {
		return func(_ *Snapshot, pvc *corev1.PersistentVolumeClaim) { pvc.Annotations = map[string]string{key: "t"} }
	}

	swapIn := func(peer string) change {
		return func(s *Snapshot, pvc *corev1.PersistentVolumeClaim) {
			pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: pvc.Spec.VolumeName,
				Annotations: map[string]string{v1alpha1.AnnotationTransferredBy: "t"}}}
			if peer != "" {
				pv.Labels = map[string]string{v1alpha1.LabelPeer: peer}
			}
			s.PVs = append([]*corev1.PersistentVolume{pv}, s.PVs...)
		}
	}

	during := func(phase v1alpha1.TransferPhase) change {
		return func(s *Snapshot, pvc *corev1.PersistentVolumeClaim) {
			transfer := &v1alpha1.VolumeTransfer{ObjectMeta: metav1.ObjectMeta{Name: "t"},
				Spec: v1alpha1.VolumeTransferSpec{Namespace: "shop", PVCs: []v1alpha1.TransferPVC{{Name: pvc.Name}}}}
			transfer.Status.Phase = phase
			s.VolumeTransfers = append(s.VolumeTransfers, transfer)
		}
	}

	lost := func(_ *Snapshot, pvc *corev1.PersistentVolumeClaim) { pvc.Status.Phase = corev1.ClaimLost }
	recreated := func(_ *Snapshot, pvc *corev1.PersistentVolumeClaim) { pvc.UID = "other" }
	hold := annotate(v1alpha1.AnnotationTransferHold)
	for name, row := range map[string]struct {
		pvcs     string // the changes apply to the last one
		changes  []change
		want     Constraint
		peer     string
		migrated bool
	}{
		"being copied":                 {"nfs-bound", []change{during(v1alpha1.TransferCopying)}, CannotFollow, "", false},
		"annotated":                    {"nfs west", []change{hold}, Held, "", false},
		"annotated after the swap":     {"nfs-bound", []change{swapIn("west"), hold}, Held, "", false},
		"Lost during a transfer":       {"nfs-bound", []change{during(v1alpha1.TransferFencing), lost}, Held, "", false},
		"Lost after a transfer":        {"nfs-bound", []change{during(v1alpha1.TransferAborted), lost}, CannotFollow, "", false},
		"another PVC of that name":     {"nfs-bound", []change{during(v1alpha1.TransferFencing), lost, recreated}, CannotFollow, "", false},
		"between the two volumes":      {"binding", []change{during(v1alpha1.TransferFinalizing)}, Held, "", false},
		"the cache has the old volume": {"west", []change{during(v1alpha1.TransferSwitching)}, Held, "", false},
		"swapped":                      {"nfs-bound", []change{during(v1alpha1.TransferSwitching), swapIn("west")}, BoundInPeer, "west", true},
		"beside another volume there":  {"west nfs-bound", []change{swapIn("west")}, BoundInPeer, "west", true},
		"beside one that stays":        {"nfs nfs-bound", []change{swapIn("west")}, CannotFollow, "", false},
		"brought home":                 {"west", []change{swapIn("")}, CannotFollow, "", true},
		"a new ordinal":                {"west", []change{annotate(v1alpha1.AnnotationOriginalClass)}, BoundInPeer, "west", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := testSnapshot()
			names := strings.Fields(row.pvcs)
			pvc, _ := s.PVC("shop", names[len(names)-1])
			for _, change := range row.changes {
				change(s, pvc)
			}

			got := Check(s, podWith(names...))
			if got.Constraint != row.want || got.Peer != row.peer || got.Migrated != row.migrated {
				t.Errorf("got %d, peer %q, migrated %t: %s", got.Constraint, got.Peer, got.Migrated, got)
			}
			if _, known := got.Place(); known == (row.want == Held) {
				t.Errorf("the place is known: %t", known)
			}
		})
	}
}
