package volumes

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func testSnapshot() *Snapshot {
	s := &Snapshot{Classes: []*storagev1.StorageClass{
		{ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner},
		{ObjectMeta: metav1.ObjectMeta{Name: "nfs"}, Provisioner: "nfs.csi.k8s.io"},
	}}
	for name, labels := range map[string]map[string]string{
		"pv-home": {v1alpha1.LabelPeer: ""}, "pv-west": {v1alpha1.LabelPeer: "west"},
		"pv-east": {v1alpha1.LabelPeer: "east"}, "pv-nfs": nil,
	} {
		s.PVs = append(s.PVs, &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}})
	}

	spillway := new("spillway")
	nfs := new("nfs")
	clone := func(source string) corev1.PersistentVolumeClaimSpec {
		return corev1.PersistentVolumeClaimSpec{StorageClassName: spillway,
			DataSource: &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: source}}
	}
	for name, spec := range map[string]corev1.PersistentVolumeClaimSpec{
		"new": {StorageClassName: spillway}, "no-class": {}, "empty-class": {StorageClassName: new("")},
		"typo": {StorageClassName: new("spilway")},
		"nfs":  {StorageClassName: nfs}, "nfs-bound": {StorageClassName: nfs, VolumeName: "pv-nfs"},
		"home": {StorageClassName: spillway, VolumeName: "pv-home"}, "west": {StorageClassName: spillway, VolumeName: "pv-west"},
		"east":   {StorageClassName: new("deleted"), VolumeName: "pv-east"},
		"static": {StorageClassName: spillway, VolumeName: "pv-nfs"}, "binding": {StorageClassName: spillway, VolumeName: "pv-missing"},
		"clone-west": clone("west"), "clone-home": clone("home"), "clone-nfs": clone("nfs"), "clone-new": clone("new"),
		"clone-missing": clone("missing"),
		"restore": {StorageClassName: spillway,
			DataSourceRef: &corev1.TypedObjectReference{APIGroup: new("snapshot.storage.k8s.io"), Kind: "VolumeSnapshot", Name: "s"}},
	} {
		s.PVCs = append(s.PVCs, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}, Spec: spec})
	}

	return s
}

func podWith(pvcs ...string) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"}}
	for _, name := range pvcs {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}})
	}
	return pod
}

func TestCheck(t *testing.T) {
	for name, row := range map[string]struct {
		pvcs          string
		want          Constraint
		peer, message string
	}{
		"no PVC":                       {"", None, "", ""},
		"unbound, of Spillway's class": {"new", None, "", ""},
		"of an ordinary class": {"nfs", CannotFollow, "",
			"PVC nfs cannot follow the pod to a peer, because its StorageClass nfs does not"},
		"bound without node affinity":           {"nfs-bound", CannotFollow, "", "PVC nfs-bound cannot follow"},
		"no class and no default":               {"no-class", CannotFollow, "", "has no StorageClass"},
		"the empty class":                       {"empty-class", CannotFollow, "", "has no StorageClass"},
		"a class that does not exist":           {"typo", CannotFollow, "", "spilway does not exist"},
		"Spillway's class, but a static volume": {"static", CannotFollow, "", "did not provision its volume pv-nfs"},
		"bound at home":                         {"home", BoundAtHome, "", "PVC home has its volume at home"},
		"bound in a peer":                       {"west", BoundInPeer, "west", "in peer west"},
		"bound in a peer, class deleted":        {"east", BoundInPeer, "east", "in peer east"},
		"the volume is not in the cache":        {"binding", Unknown, "", "pv-missing"},
		"the PVC does not exist":                {"missing", Unknown, "", "PVC missing does not exist"},
		"a clone of a volume in a peer":         {"clone-west", CloneInPeer, "west", "clone of PVC west, whose volume is in peer west"},
		"a clone of a volume at home":           {"clone-home", CannotFollow, "", "whose volume is at home"},
		"a clone of an ordinary PVC":            {"clone-nfs", CannotFollow, "", "cannot provision"},
		"a clone of an unbound PVC":             {"clone-new", Unknown, "", "has no volume yet"},
		"a clone of a missing PVC":              {"clone-missing", Unknown, "", "which does not exist"},
		"a clone and its unbound source":        {"clone-new new", None, "", ""},
		"a snapshot":                            {"restore", CannotFollow, "", "VolumeSnapshot s"},
		"one that cannot follow among several":  {"new missing nfs west", CannotFollow, "", "PVC nfs "},
		"volumes in two peers":                  {"west east", CannotFollow, "", "in peer west, but PVC east has its volume in peer east"},
	} {
		t.Run(name, func(t *testing.T) {
			got := Check(testSnapshot(), podWith(strings.Fields(row.pvcs)...))
			if got.Constraint != row.want || got.Peer != row.peer || !strings.Contains(got.Message, row.message) ||
				(got.Advice == "") != (row.want == None) {
				t.Errorf("got %d, peer %q, %q; want %d, peer %q, %q", got.Constraint, got.Peer, got, row.want, row.peer, row.message)
			}
		})
	}
}

func TestCheck_TerminatingPVC(t *testing.T) {
	s := testSnapshot()
	pvc, _ := s.PVC("shop", "nfs")
	pvc.DeletionTimestamp = &metav1.Time{}
	if got := Check(s, podWith("nfs")); got.Constraint != Unknown {
		t.Errorf("got %d, but the recreated PVC may have another class", got.Constraint)
	}
}

func TestCheck_NewestDefaultClass(t *testing.T) {
	for newest, want := range []Constraint{None, CannotFollow} {
		s := testSnapshot()
		for _, class := range s.Classes {
			class.Annotations = map[string]string{AnnotationDefaultClass: "true"}
		}
		s.Classes[newest].CreationTimestamp = metav1.NewTime(time.Unix(1, 0))
		if got := Check(s, podWith("no-class")); got.Constraint != want {
			t.Errorf("with the default %s: got %d, want %d", s.Classes[newest].Name, got.Constraint, want)
		}
	}
}

func TestCheck_AllowedTopologies(t *testing.T) {
	s := testSnapshot()
	s.Classes[0].AllowedTopologies = []corev1.TopologySelectorTerm{
		{MatchLabelExpressions: []corev1.TopologySelectorLabelRequirement{{Key: v1alpha1.LabelPeer, Values: []string{"east"}}}},
		{MatchLabelExpressions: []corev1.TopologySelectorLabelRequirement{{Key: "rack", Values: []string{"a", "b"}}}},
	}

	for _, row := range []struct {
		pvc, key, value string
		want            bool
	}{
		{"new", v1alpha1.LabelPeer, "east", true},
		{"new", "rack", "b", true},
		{"new", v1alpha1.LabelPeer, "west", false},
		{"west", v1alpha1.LabelPeer, "west", true}, // already provisioned
	} {
		t.Run(row.pvc+" on "+row.value, func(t *testing.T) {
			if got := Check(s, podWith(row.pvc)).AllowsNode(map[string]string{row.key: row.value}); got != row.want {
				t.Errorf("PVC %s on a node with %s=%s: got %v", row.pvc, row.key, row.value, got)
			}
		})
	}
}

func TestCheck_Ephemeral(t *testing.T) {
	ephemeral := func(class string) *corev1.Pod {
		pod := podWith()
		pod.Name = "web"
		pod.UID = "uid"
		pod.Spec.Volumes = []corev1.Volume{{Name: "scratch", VolumeSource: corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{
			VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{Spec: corev1.PersistentVolumeClaimSpec{StorageClassName: &class}}}}}}
		return pod
	}

	s := testSnapshot()
	if got := Check(s, ephemeral("nfs")); got.Constraint != OrdinaryEphemeral ||
		!strings.Contains(got.Message, "ephemeral volume scratch") {
		t.Errorf("an ordinary class: got %d, %q", got.Constraint, got)
	}

	for _, inPeer := range []string{"west", "clone-west"} {
		pod := ephemeral("nfs")
		pod.Spec.Volumes = append(pod.Spec.Volumes, podWith(inPeer).Spec.Volumes...)
		if got := Check(s, pod); got.Peer != "west" || got.HomeOnly() {
			t.Errorf("an ordinary class together with PVC %s: got peer %q, %q", inPeer, got.Peer, got)
		}
	}

	pvc := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web-scratch",
			OwnerReferences: []metav1.OwnerReference{{UID: "earlier", Controller: new(true)}}},
		Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "pv-west"},
	}

	s.PVCs = append(s.PVCs, pvc)
	if got := Check(s, ephemeral("spillway")); got.Constraint != None || len(got.Unbound) != 1 {
		t.Errorf("with the PVC of an earlier pod: got %d with %d unbound PVCs", got.Constraint, len(got.Unbound))
	}

	pvc.OwnerReferences[0].UID = "uid"
	if got := Check(s, ephemeral("spillway")); got.Peer != "west" || len(got.Unbound) != 0 {
		t.Errorf("with its own PVC: got peer %q with %d unbound PVCs", got.Peer, len(got.Unbound))
	}
}
