package migration

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/provider/placement"
)

// The selector of a pod that is kept at home comes from its template, so each replacement would be evicted too.
func TestStranded_NotPodsKeptAtHome(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Annotations:     map[string]string{v1alpha1.AnnotationPlacement: "why"},
		OwnerReferences: []metav1.OwnerReference{{Controller: new(true)}}}}
	m := &v1alpha1.Migration{Status: v1alpha1.MigrationStatus{Unpeered: []string{"west"}}}
	workloads := []placement.Workload{{Members: []placement.Member{{Pod: pod, Place: "west"}}}}
	if moves := Stranded(m, workloads); len(moves) != 1 {
		t.Errorf("%d moves for a pod that a Migration placed", len(moves))
	}

	pod.Labels = map[string]string{v1alpha1.LabelKeptAtHome: "true"}
	if moves := Stranded(m, workloads); len(moves) != 0 {
		t.Errorf("%d moves for a pod that is kept at home", len(moves))
	}
}
