package autoscaler

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The cluster autoscaler keeps the nodes of bare pods, of pods with local storage and of pods with other controllers.
func TestSafeToEvict(t *testing.T) {
	disk := []corev1.Volume{{Name: "tmp", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}}
	memory := []corev1.Volume{{Name: "tmp", VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{Medium: "Memory"}}}}
	for name, row := range map[string]struct {
		owner       string
		volumes     []corev1.Volume
		annotations map[string]string
		want        string
	}{
		"a ReplicaSet's pod":           {owner: "ReplicaSet", want: "true"},
		"a bare pod":                   {want: "false"},
		"a bare pod that may go":       {annotations: map[string]string{AnnotationSafeToEvict: "true"}, want: "true"},
		"a pod that must stay":         {owner: "Job", annotations: map[string]string{AnnotationSafeToEvict: "false"}, want: "false"},
		"a value without meaning":      {owner: "Job", annotations: map[string]string{AnnotationSafeToEvict: "no"}, want: "true"},
		"a Job with an emptyDir":       {owner: "Job", volumes: disk},
		"an emptyDir in memory":        {owner: "Job", volumes: memory, want: "true"},
		"an emptyDir that may be lost": {owner: "Job", volumes: disk, annotations: map[string]string{annotationSafeVolumes: "a,tmp"}, want: "true"},
		"a workflow's pod":             {owner: "Workflow"},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Annotations: row.annotations}, Spec: corev1.PodSpec{Volumes: row.volumes}}
			if row.owner != "" {
				pod.OwnerReferences = []metav1.OwnerReference{{Kind: row.owner, Controller: new(true)}}
			}
			if got := SafeToEvict(pod); got != row.want {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}
}

func TestDraining(t *testing.T) {
	now := time.Unix(2_000_000_000, 0)
	earlier := &metav1.Time{Time: now.Add(-time.Hour)}
	tainted := func(taint corev1.Taint) corev1.NodeSpec { return corev1.NodeSpec{Taints: []corev1.Taint{taint}} }
	for name, row := range map[string]struct {
		node corev1.Node
		want time.Time // zero if it is not draining
	}{
		"another taint": {node: corev1.Node{Spec: tainted(corev1.Taint{Key: "DeletionCandidateOfClusterAutoscaler", Value: "1"})}},
		"just cordoned": {corev1.Node{Spec: corev1.NodeSpec{Unschedulable: true}}, now},
		"cordoned earlier": {corev1.Node{Spec: corev1.NodeSpec{Unschedulable: true,
			Taints: []corev1.Taint{{Key: corev1.TaintNodeUnschedulable, TimeAdded: earlier}}}}, earlier.Time},
		"Karpenter waits for a replacement": {corev1.Node{Spec: tainted(corev1.Taint{Key: TaintDisrupted})}, now},
		"Karpenter drains": {corev1.Node{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: earlier},
			Spec: tainted(corev1.Taint{Key: TaintDisrupted})}, earlier.Time},
		"the cluster autoscaler drains": {corev1.Node{Spec: tainted(corev1.Taint{Key: TaintToBeDeleted, Value: fmt.Sprint(earlier.Unix())})},
			earlier.Time},
	} {
		t.Run(name, func(t *testing.T) {
			if IsDraining(&row.node) == row.want.IsZero() || (!row.want.IsZero() && !DrainingSince(&row.node, now).Equal(row.want)) {
				t.Errorf("%s: draining %t since %s, want since %s", name, IsDraining(&row.node), DrainingSince(&row.node, now), row.want)
			}
		})
	}
}
