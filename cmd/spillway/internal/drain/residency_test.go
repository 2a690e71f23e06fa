package drain

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestDrain_Residency(t *testing.T) {
	for selector, stranded := range map[string]int{"region=us": 0, "region=eu": 2} {
		d := &drainer{home: clustertest.NewWithResidency(t, selector).Open(t, "home"), snapshot: newSnapshot(func(pods []corev1.Pod) {
			pods[0].Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "keys"}} // its replacement runs at home
		})}
		d.snapshot.otherNodes = []corev1.Node{{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelPeer: "edge"}}}}
		if err := d.readPolicies(t.Context()); err != nil {
			t.Fatal(err)
		}
		if plan := planDrain(d.snapshot); len(plan.stranded) != stranded ||
			stranded > 0 && !strings.Contains(plan.stranded[0].Reason, "may not use peer edge") {
			t.Errorf("%s: stranded pods are %+v, want %d", selector, plan.stranded, stranded)
		}
	}
}
