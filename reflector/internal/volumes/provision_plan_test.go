package volumes

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

func TestPlanVolume(t *testing.T) {
	annotated := PendingPVC("far")
	annotated.Annotations[v1alpha1.KeyRemoteClass] = "precious"
	backing := PendingPVC("n1")
	backing.Name = "pvc-c0"
	backing.Spec.StorageClassName = new("disk")

	cloneFrom := func(peer string) *cloneSource {
		return &cloneSource{&corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: peer}}}, backing}
	}
	immediate := VolumeClass(nil)
	immediate.VolumeBindingMode = nil

	unbound := PendingPVC("n1")
	unbound.Spec.StorageClassName = new("disk")
	unbound.CreationTimestamp = metav1.Now()
	disk := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "disk"}, Provisioner: "example.com/disk"}
	manual := VolumeClass(nil)
	manual.Provisioner = "kubernetes.io/no-provisioner"

	source := &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{
		Capacity:               Gigabytes(5),
		PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/disk"}},
	}}
	for name, row := range map[string]struct {
		input provisionInput
		want  volumeStepKind
		peer  string // of the volume
		class string // at the peer
	}{
		"no pod yet":       {provisionInput{pvc: PendingPVC(""), class: VolumeClass(nil)}, volumeNone, "", ""},
		"binds at once":    {provisionInput{pvc: PendingPVC(""), class: immediate}, volumeReport, "", ""},
		"the node is gone": {provisionInput{pvc: PendingPVC("far"), class: VolumeClass(nil)}, volumeReschedule, "", ""},
		"scheduled to a peer": {provisionInput{pvc: PendingPVC("far"), class: VolumeClass(nil), node: NewNode("far", "west")},
			volumeCreate, "west", ""},
		"a clone at home": {provisionInput{pvc: PendingPVC("n1"), class: VolumeClass(nil), node: NewNode("n1", ""),
			backingNamespace: "sys", clone: cloneFrom("")},
			volumeCreateBacking, "", ""},
		"a clone of a volume at home, scheduled to a peer": {provisionInput{pvc: PendingPVC("far"),
			class: VolumeClass(nil), node: NewNode("far", "west"), clone: cloneFrom("")},
			volumeReschedule, "", ""},
		"a clone of a volume in another peer": {provisionInput{pvc: PendingPVC("far"), class: VolumeClass(nil),
			node: NewNode("far", "west"), clone: cloneFrom("south")},
			volumeCreate, "south", "disk"},
		"a clone that names another class": {provisionInput{pvc: annotated, class: VolumeClass(nil),
			node: NewNode("far", "west"), clone: cloneFrom("west")},
			volumeReport, "", ""},
		"the class names one": {provisionInput{pvc: PendingPVC("far"),
			class: VolumeClass(map[string]string{v1alpha1.KeyRemoteClass: "fast"}), node: NewNode("far", "west")},
			volumeCreate, "west", "fast"},
		"a policy names one": {provisionInput{policyClass: "cheap", pvc: PendingPVC("far"),
			class: VolumeClass(map[string]string{v1alpha1.KeyRemoteClass: "fast"}), node: NewNode("far", "west")},
			volumeCreate, "west", "cheap"},
		"the PVC names one": {provisionInput{pvc: annotated,
			class: VolumeClass(map[string]string{v1alpha1.KeyRemoteClass: "fast"}), node: NewNode("far", "west")},
			volumeCreate, "west", "precious"},
		"scheduled at home, no class there": {provisionInput{pvc: PendingPVC("n1"), class: VolumeClass(nil),
			node: NewNode("n1", ""), backingNamespace: "sys"}, volumeReport, "", ""},
		"scheduled at home, disks are provisioned manually": {provisionInput{pvc: PendingPVC("n1"),
			class: VolumeClass(nil), node: NewNode("n1", ""), backingNamespace: "sys", localClass: manual},
			volumeReport, "", ""},
		"scheduled at home": {provisionInput{pvc: PendingPVC("n1"), class: VolumeClass(nil), node: NewNode("n1", ""),
			backingNamespace: "sys", localClass: disk},
			volumeCreateBacking, "", ""},
		"at home, not bound": {provisionInput{pvc: PendingPVC("n1"), class: VolumeClass(nil), node: NewNode("n1", ""),
			backingNamespace: "sys", localClass: disk, backing: unbound},
			volumeNone, "", ""},
		"at home, bound": {provisionInput{pvc: PendingPVC("n1"), class: VolumeClass(nil), node: NewNode("n1", ""),
			backingNamespace: "sys", localClass: disk, backing: unbound, backingVolume: source},
			volumeCreate, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := planVolume(row.input)
			if got.kind != row.want {
				t.Fatalf("step %s %s, want %s", got.kind, got.message, row.want)
			}
			if got.kind == volumeCreateBacking &&
				(got.backing.Name != "pvc-c1" || got.backing.Namespace != "sys" || *got.backing.Spec.StorageClassName != "disk") {
				t.Errorf("the backing PVC: %+v", got.backing)
			}
			if got.kind == volumeCreateBacking && row.input.clone != nil &&
				(got.backing.Spec.DataSource == nil || got.backing.Spec.DataSource.Name != "pvc-c0") {
				t.Errorf("the backing PVC is no clone: %+v", got.backing.Spec)
			}

			if got.kind != volumeCreate {
				return
			}
			if ref := claimRef(got.pv); got.pv.Name != "pvc-c1" || ref.UID != "c1" || peerOf(got.pv) != row.peer ||
				classOf(got.pv) != row.class {
				t.Errorf("volume %+v", got.pv)
			}

			op := corev1.NodeSelectorOpIn
			if row.peer == "" {
				op = corev1.NodeSelectorOpDoesNotExist
				if got.pv.Spec.HostPath == nil {
					t.Errorf("the volume at home is not its source: %+v", got.pv.Spec)
				}
			}

			requirements := got.pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions
			if len(requirements) != 1 || requirements[0].Key != v1alpha1.LabelPeer || requirements[0].Operator != op {
				t.Errorf("nodes: %v", requirements)
			}
		})
	}
}
