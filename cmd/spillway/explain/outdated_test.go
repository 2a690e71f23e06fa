package explain

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPodReport_OutdatedPlacement(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*podFacts)
		want   []string
	}{
		"a bare pod that is older than its policy": {
			func(f *podFacts) { f.setPolicy(v1alpha1.OffloadPolicySpec{When: v1alpha1.OffloadAlways}) },
			[]string{"was not applied when it was created", "it has no controller"},
		},
		"its Migration was deleted": {func(f *podFacts) {
			f.pod.OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Name: "db", Controller: new(true)}}
			f.pod.Annotations = map[string]string{v1alpha1.AnnotationPlacement: "Migration move sends it to edge"}
			f.pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "edge"}
		}, []string{"no longer exists", "delete pod"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := offloadedPodFacts()
			f.unbind()
			f.setUnschedulable("0/3 nodes are available")
			f.pod.OwnerReferences = nil
			f.pod.Spec.Tolerations = nil
			row.change(&f)

			advice := strings.Join(diagnosePod(f).advice, "\n")
			for _, want := range row.want {
				if !strings.Contains(advice, want) {
					t.Errorf("the advice lacks %q:\n%s", want, advice)
				}
			}
		})
	}
}
