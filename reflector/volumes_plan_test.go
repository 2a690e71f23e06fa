package reflector

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPlanVolume(t *testing.T) {
	annotated := pendingPVC("far")
	annotated.Annotations[v1alpha1.KeyRemoteClass] = "precious"
	backing := pendingPVC("n1")
	backing.Name, backing.Spec.StorageClassName = "pvc-c0", new("disk")
	cloneFrom := func(peer string) *cloneSource {
		return &cloneSource{&corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: peer}}}, backing}
	}
	immediate := volumeClass(nil)
	immediate.VolumeBindingMode = nil
	unbound := pendingPVC("n1")
	unbound.Spec.StorageClassName, unbound.CreationTimestamp = new("disk"), metav1.Now()
	disk := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "disk"}, Provisioner: "example.com/disk"}
	manual := volumeClass(nil)
	manual.Provisioner = "kubernetes.io/no-provisioner"
	source := &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{
		Capacity:               gigabytes(5),
		PersistentVolumeSource: corev1.PersistentVolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: "/disk"}},
	}}
	for name, row := range map[string]struct {
		input provisionInput
		want  volumeStepKind
		peer  string // of the volume
		class string // at the peer
	}{
		"no pod yet":          {provisionInput{pvc: pendingPVC(""), class: volumeClass(nil)}, volumeNone, "", ""},
		"binds at once":       {provisionInput{pvc: pendingPVC(""), class: immediate}, volumeReport, "", ""},
		"the node is gone":    {provisionInput{pvc: pendingPVC("far"), class: volumeClass(nil)}, volumeReschedule, "", ""},
		"scheduled to a peer": {provisionInput{pvc: pendingPVC("far"), class: volumeClass(nil), node: newNode("far", "west")}, volumeCreate, "west", ""},
		"a clone at home": {provisionInput{pvc: pendingPVC("n1"), class: volumeClass(nil), node: newNode("n1", ""), backingNamespace: "sys", clone: cloneFrom("")},
			volumeCreateBacking, "", ""},
		"a clone of a volume at home, scheduled to a peer": {provisionInput{pvc: pendingPVC("far"), class: volumeClass(nil), node: newNode("far", "west"), clone: cloneFrom("")},
			volumeReschedule, "", ""},
		"a clone of a volume in another peer": {provisionInput{pvc: pendingPVC("far"), class: volumeClass(nil), node: newNode("far", "west"), clone: cloneFrom("south")},
			volumeCreate, "south", "disk"},
		"a clone that names another class": {provisionInput{pvc: annotated, class: volumeClass(nil), node: newNode("far", "west"), clone: cloneFrom("west")},
			volumeReport, "", ""},
		"the class names one": {provisionInput{pvc: pendingPVC("far"), class: volumeClass(map[string]string{v1alpha1.KeyRemoteClass: "fast"}), node: newNode("far", "west")},
			volumeCreate, "west", "fast"},
		"a policy names one": {provisionInput{policyClass: "cheap", pvc: pendingPVC("far"), class: volumeClass(map[string]string{v1alpha1.KeyRemoteClass: "fast"}), node: newNode("far", "west")},
			volumeCreate, "west", "cheap"},
		"the PVC names one": {provisionInput{pvc: annotated, class: volumeClass(map[string]string{v1alpha1.KeyRemoteClass: "fast"}), node: newNode("far", "west")},
			volumeCreate, "west", "precious"},
		"scheduled at home, no class there": {provisionInput{pvc: pendingPVC("n1"), class: volumeClass(nil), node: newNode("n1", ""), backingNamespace: "sys"}, volumeReport, "", ""},
		"scheduled at home, disks are provisioned manually": {provisionInput{pvc: pendingPVC("n1"), class: volumeClass(nil), node: newNode("n1", ""), backingNamespace: "sys", localClass: manual},
			volumeReport, "", ""},
		"scheduled at home": {provisionInput{pvc: pendingPVC("n1"), class: volumeClass(nil), node: newNode("n1", ""), backingNamespace: "sys", localClass: disk},
			volumeCreateBacking, "", ""},
		"at home, not bound": {provisionInput{pvc: pendingPVC("n1"), class: volumeClass(nil), node: newNode("n1", ""), backingNamespace: "sys", localClass: disk, backing: unbound},
			volumeNone, "", ""},
		"at home, bound": {provisionInput{pvc: pendingPVC("n1"), class: volumeClass(nil), node: newNode("n1", ""), backingNamespace: "sys", localClass: disk, backing: unbound, backingVolume: source},
			volumeCreate, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := planVolume(row.input)
			if got.kind != row.want {
				t.Fatalf("step %s %s, want %s", got.kind, got.message, row.want)
			}
			if got.kind == volumeCreateBacking && (got.backing.Name != "pvc-c1" || got.backing.Namespace != "sys" || *got.backing.Spec.StorageClassName != "disk") {
				t.Errorf("the backing PVC: %+v", got.backing)
			}
			if got.kind == volumeCreateBacking && row.input.clone != nil && (got.backing.Spec.DataSource == nil || got.backing.Spec.DataSource.Name != "pvc-c0") {
				t.Errorf("the backing PVC is no clone: %+v", got.backing.Spec)
			}
			if got.kind != volumeCreate {
				return
			}
			if ref := claimRef(got.pv); got.pv.Name != "pvc-c1" || ref.UID != "c1" || peerOf(got.pv) != row.peer || classOf(got.pv) != row.class {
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

func TestPlanResize(t *testing.T) {
	claim := func(requested, capacity int64) *corev1.PersistentVolumeClaim {
		c := pendingPVC("")
		c.Spec.Resources.Requests = gigabytes(requested)
		c.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: gigabytes(capacity)}
		return c
	}
	volume := func(peer string, capacity int64) *corev1.PersistentVolume {
		return &corev1.PersistentVolume{
			ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: peer}},
			Spec:       corev1.PersistentVolumeSpec{Capacity: gigabytes(capacity)},
		}
	}
	csi := volume("", 2)
	csi.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: "disks.example.com"}
	for name, row := range map[string]struct {
		claim   *corev1.PersistentVolumeClaim
		pv      *corev1.PersistentVolume
		backing *corev1.PersistentVolumeClaim
		want    resizeStep
	}{
		"unchanged":                                    {claim(1, 1), volume("west", 1), claim(1, 1), resizeNone},
		"not bound":                                    {pendingPVC("far"), volume("west", 1), nil, resizeNone},
		"more, the peer works on it":                   {claim(2, 1), volume("west", 1), claim(2, 1), resizeNone},
		"more, no twin is known":                       {claim(2, 1), volume("west", 1), nil, resizeNone},
		"more, the peer has it":                        {claim(2, 1), volume("west", 1), claim(2, 2), resizeVolume},
		"the volume has it":                            {claim(2, 1), volume("west", 2), claim(2, 2), resizePVCStatus},
		"all have it":                                  {claim(2, 2), volume("west", 2), claim(2, 2), resizeNone},
		"at home: resize the backing PVC":              {claim(2, 1), volume("", 1), claim(1, 1), resizeBacking},
		"at home: the backing PVC is being resized":    {claim(2, 1), volume("", 1), claim(2, 1), resizeNone},
		"at home: the kubelet expands the file system": {claim(2, 1), csi, claim(2, 1), resizeNone},
		"larger than asked for at once":                {claim(1, 5), volume("", 5), claim(1, 5), resizeNone},
	} {
		t.Run(name, func(t *testing.T) {
			if got := planResize(row.claim, row.pv, row.backing); got != row.want {
				t.Errorf("step %s, want %s", got, row.want)
			}
		})
	}
}
