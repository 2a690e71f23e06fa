package volumes

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

func TestPlanResize(t *testing.T) {
	pvc := func(requested, capacity int64) *corev1.PersistentVolumeClaim {
		c := PendingPVC("")
		c.Spec.Resources.Requests = Gigabytes(requested)
		c.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: Gigabytes(capacity)}
		return c
	}

	volume := func(peer string, capacity int64) *corev1.PersistentVolume {
		return &corev1.PersistentVolume{
			ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: peer}},
			Spec:       corev1.PersistentVolumeSpec{Capacity: Gigabytes(capacity)},
		}
	}

	csi := volume("", 2)
	csi.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: "disks.example.com"}
	for name, row := range map[string]struct {
		pvc     *corev1.PersistentVolumeClaim
		pv      *corev1.PersistentVolume
		backing *corev1.PersistentVolumeClaim
		want    resizeStep
	}{
		"unchanged":                                    {pvc(1, 1), volume("west", 1), pvc(1, 1), resizeNone},
		"not bound":                                    {PendingPVC("far"), volume("west", 1), nil, resizeNone},
		"expanding, the peer works on it":              {pvc(2, 1), volume("west", 1), pvc(2, 1), resizeNone},
		"expanding, no twin is known":                  {pvc(2, 1), volume("west", 1), nil, resizeNone},
		"expanding, the peer has it":                   {pvc(2, 1), volume("west", 1), pvc(2, 2), resizeVolume},
		"the volume has it":                            {pvc(2, 1), volume("west", 2), pvc(2, 2), resizePVCStatus},
		"all have it":                                  {pvc(2, 2), volume("west", 2), pvc(2, 2), resizeNone},
		"at home: resize the backing PVC":              {pvc(2, 1), volume("", 1), pvc(1, 1), resizeBacking},
		"at home: the backing PVC is being resized":    {pvc(2, 1), volume("", 1), pvc(2, 1), resizeNone},
		"at home: the kubelet expands the file system": {pvc(2, 1), csi, pvc(2, 1), resizeNone},
		"larger than asked for at once":                {pvc(1, 5), volume("", 5), pvc(1, 5), resizeNone},
	} {
		t.Run(name, func(t *testing.T) {
			if got := planResize(row.pvc, row.pv, row.backing); got != row.want {
				t.Errorf("step %s, want %s", got, row.want)
			}
		})
	}
}
