package policy

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/volumes"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func testVolumes() *volumes.Snapshot {
	s := &volumes.Snapshot{Classes: []*storagev1.StorageClass{
		{ObjectMeta: metav1.ObjectMeta{Name: "spillway"}, Provisioner: v1alpha1.VolumeProvisioner},
		{ObjectMeta: metav1.ObjectMeta{Name: "shared"}},
	}}
	for name, peer := range map[string]string{"home": "", "west": "west"} {
		s.PVs = append(s.PVs, &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name,
			Labels: map[string]string{v1alpha1.LabelPeer: peer}}})
	}

	spillway := new("spillway")
	for name, spec := range map[string]corev1.PersistentVolumeClaimSpec{
		"uploads": {StorageClassName: new("shared")}, "data": {}, "new": {StorageClassName: spillway},
		"home": {StorageClassName: spillway, VolumeName: "home"}, "west": {StorageClassName: spillway, VolumeName: "west"},
		"clone": {StorageClassName: spillway, DataSource: &corev1.TypedLocalObjectReference{Kind: "PersistentVolumeClaim", Name: "west"}},
	} {
		s.PVCs = append(s.PVCs, &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec})
	}
	return s
}

func podMounting(pvc string) *corev1.Pod {
	source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: pvc}}
	if pvc == "ephemeral" {
		source = corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{VolumeClaimTemplate: &corev1.PersistentVolumeClaimTemplate{}}}
	}
	pod := &corev1.Pod{ObjectMeta: webPod(), Spec: corev1.PodSpec{Volumes: []corev1.Volume{{Name: pvc, VolumeSource: source}}}}
	pod.Namespace = ""
	return pod
}

func setWhen(when v1alpha1.OffloadWhen) Set {
	return NewSet([]*v1alpha1.OffloadPolicy{policyOf("p", v1alpha1.OffloadPolicySpec{When: when})}, nil).WithVolumes(testVolumes())
}

func TestSteer_Volumes(t *testing.T) {
	sets := []Set{
		setWhen(v1alpha1.OffloadAllowed), setWhen(v1alpha1.OffloadBurst), setWhen(v1alpha1.OffloadAlways), setWhen(v1alpha1.OffloadNever),
		withMigrations(migration("web", "", "west", v1alpha1.MigrationCompleted, 100)).WithVolumes(testVolumes()),
	}
	for pvc, want := range map[string]string{
		// Allowed, Burst, Always, Never, Migration
		"uploads":   "kept kept gated - kept",
		"data":      "kept kept gated - kept",
		"ephemeral": "kept kept - - -",
		"missing":   "gated gated gated - -",
		"clone":     "gated gated gated - -",
		"home":      "- - gated - kept",
		"west":      "- - - - -",
		"new":       "- - - - -",
	} {
		t.Run(pvc, func(t *testing.T) {
			var got []string
			for _, set := range sets {
				switch s, _ := set.Steer(podMounting(pvc)); {
				case s.Labels[v1alpha1.LabelKeptAtHome] != "":
					got = append(got, "kept")
					if len(s.Tolerations)+len(s.Gates) > 0 || s.Affinity != nil ||
						!strings.Contains(s.Annotations[v1alpha1.AnnotationPlacement], pvc) {
						t.Errorf("%s: a pod that is kept at home is steered: %+v", pvc, s)
					}
				case len(s.Gates) > 0:
					got = append(got, "gated")
				default:
					got = append(got, "-")
				}
			}

			if strings.Join(got, " ") != want {
				t.Errorf("%s: got %v, want %s", pvc, got, want)
			}
		})
	}
}

func TestOutdated_KeptByPVC(t *testing.T) {
	for pvc, want := range map[string]bool{"uploads": false, "missing": false, "new": true} {
		t.Run(pvc, func(t *testing.T) {
			pod := podMounting(pvc)
			pod.Labels = map[string]string{v1alpha1.LabelKeptAtHome: "true"}
			if got := setWhen(v1alpha1.OffloadAllowed).Outdated(pod); got != want {
				t.Errorf("%s: outdated is %t, want %t", pvc, got, want)
			}
		})
	}
}

// TestSteer_PodAffinity checks that a pod that may stay at home keeps its affinity, and is gated only if the affinity
// matches the pod itself.
func TestSteer_PodAffinity(t *testing.T) {
	for _, when := range []v1alpha1.OffloadWhen{v1alpha1.OffloadAllowed, v1alpha1.OffloadBurst} {
		for partner, gated := range map[string]bool{"cache": false, "web": true} {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": "web"}}}
			pod.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{
				{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": partner}}}}}}
			s, _ := setWhen(when).Steer(pod)
			if diff := cmp.Diff(pod.Spec.Affinity, s.Affinity); diff != "" || (len(s.Gates) > 0) != gated {
				t.Errorf("%s, with affinity to %s: gates %v, affinity (-want +got):\n%s", when, partner, s.Gates, diff)
			}
		}
	}
}
