package drain

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

func TestDrain_Residency(t *testing.T) {
	for selector, stranded := range map[string]int{"region=us": 0, "region=eu": 2} {
		t.Run(selector, func(t *testing.T) {
			d := &drainer{home: clustertest.NewWithResidency(t, selector).Open(t, "home"), snapshot: newSnapshot(func(pods []corev1.Pod) {
				pods[0].Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "keys"}} // its replacement runs at home
			})}
			d.snapshot.nodes = []*corev1.Node{virtualNode("edge")}
			live := d.home.Read(t.Context())
			d.snapshot.readPolicies(live)
			if live.Err() != nil {
				t.Fatal(live.Err())
			}
			if plan := planDrain(d.snapshot); len(plan.stranded) != stranded ||
				(stranded > 0 && !strings.Contains(plan.stranded[0].Reason, "may not use peer edge")) {
				t.Errorf("%s: stranded pods are %+v, want %d", selector, plan.stranded, stranded)
			}
		})
	}
}
