package pods

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

func withAnnotation(key string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		if pod.Annotations == nil {
			pod.Annotations = map[string]string{}
		}
		pod.Annotations[key] = "x"
	}
}

func withPVC(pod *corev1.Pod) {
	pod.Spec.Volumes = []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
		PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
}

func TestIsReplaceable(t *testing.T) {
	for name, row := range map[string]struct {
		pod  *corev1.Pod
		want bool
	}{
		"of a ReplicaSet":           {LocalPod(OwnedByReplicaSet), true},
		"without a controller":      {LocalPod(), false},
		"with a volume at the peer": {LocalPod(OwnedByReplicaSet, withPVC), false},
		"sent there by a Migration": {LocalPod(OwnedByReplicaSet, withAnnotation(v1alpha1.AnnotationPlacement)), false},
		"sent there by bursting": {LocalPod(OwnedByReplicaSet, withAnnotation(v1alpha1.AnnotationPlacement),
			withAnnotation(v1alpha1.AnnotationBurst)), true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := isReplaceable(row.pod); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

// A pod that was never scheduled is not displaced.
func TestIsDisplaced(t *testing.T) {
	refused := LocalPod(func(pod *corev1.Pod) {
		pod.Status.Conditions = []corev1.PodCondition{{Type: "spillway.dev/Offloaded", Status: corev1.ConditionFalse,
			Reason: v1alpha1.ReasonTwinRefused}}
	})
	for name, row := range map[string]struct {
		local, twin *corev1.Pod
		gone, want  bool
	}{
		"its first twin finds no node": {LocalPod(), TwinOf(LocalPod(), Unschedulable), false, false},
		"its next twin finds no node": {LocalPod(),
			TwinOf(LocalPod(), withAnnotation(v1alpha1.AnnotationRescheduleCount), Unschedulable), false, true},
		"its next twin is about to be scheduled": {LocalPod(),
			TwinOf(LocalPod(), withAnnotation(v1alpha1.AnnotationRescheduleCount)), false, false},
		"its next twin runs": {LocalPod(),
			TwinOf(LocalPod(), withAnnotation(v1alpha1.AnnotationRescheduleCount), Running), false, false},
		"its first twin is refused":                {refused, nil, false, false},
		"its next twin is refused, over the quota": {refused, nil, true, true},
		"its next twin is not created yet":         {LocalPod(Running), nil, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := isDisplaced(row.local, row.twin, row.gone); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

func TestDisruptedOwners(t *testing.T) {
	now := time.Unix(1000, 0)
	podOf := func(kind string, created time.Duration) *corev1.Pod {
		apiVersion := map[string]string{"ReplicaSet": "apps/v1", "StatefulSet": "apps/v1", "Job": "batch/v1"}[kind]
		return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{CreationTimestamp: metav1.NewTime(now.Add(created)),
			OwnerReferences: []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, UID: types.UID(kind), Controller: new(true)}}}}
	}

	var d disruptedOwners
	d.record(podOf("ReplicaSet", -time.Hour), now)
	d.record(podOf("Job", -time.Hour), now)
	for i, pod := range []*corev1.Pod{podOf("ReplicaSet", time.Second), podOf("ReplicaSet", 2*replacementWindow), podOf("Job", time.Second),
		podOf("StatefulSet", time.Second), {}} {
		if got := d.isReplacement(pod); got != (i == 0) {
			t.Errorf("pod %d: isReplacement is %t", i, got)
		}
	}
}
