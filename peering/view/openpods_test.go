package view

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestOpenPodIPs_Volumes(t *testing.T) {
	pvc := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}
	ephemeral := corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{}}
	peering := &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{OpenPodNamespaces: []v1alpha1.OpenPodNamespace{{Name: "store"}}}}

	for name, row := range map[string]struct {
		volume corev1.VolumeSource
		policy string // that has steered the pod
		open   bool
	}{
		"an emptyDir": {corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}, "", true},
		"a database that is older than its policy": {pvc, "", false},
		"a PVC that was provisioned at home":       {pvc, "burst", false},
		"an ephemeral volume of an unknown class":  {ephemeral, "", false},
		"an ephemeral volume that can follow":      {ephemeral, "burst", true},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{
				ObjectMeta: metav1.ObjectMeta{Namespace: "store", Name: "db-0", Annotations: map[string]string{v1alpha1.AnnotationPolicy: row.policy}},
				Spec:       corev1.PodSpec{Volumes: []corev1.Volume{{Name: "data", VolumeSource: row.volume}}},
				Status:     corev1.PodStatus{PodIPs: []corev1.PodIP{{IP: "10.1.0.5"}}},
			}

			for range 2 { // an informer may trim an object twice
				trimLocalPod(pod)
				if got := openPodIPs(peering, input{localPods: []*corev1.Pod{pod}}); (len(got) == 1) != row.open {
					t.Errorf("open addresses: %v, want open: %t", got, row.open)
				}
			}
		})
	}
}
