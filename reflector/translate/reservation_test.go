package translate

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestReservationGate(t *testing.T) {
	local := webPod()
	local.Labels = map[string]string{v1alpha1.LabelReservation: "to-a"}
	if twin := Twin(local, Env{}); len(twin.Spec.SchedulingGates) > 0 || twin.Labels[v1alpha1.LabelReservation] != "to-a" {
		t.Errorf("without a confirmation, the twin has the gates %v and the labels %v", twin.Spec.SchedulingGates, twin.Labels)
	}

	local.Annotations = map[string]string{v1alpha1.AnnotationReservationTime: "2026-01-01T00:00:00Z"}
	twin := Twin(local, Env{})
	if patch, _, _ := Drift(local, twin, Env{}); len(twin.Spec.SchedulingGates) != 1 || patch != nil {
		t.Errorf("with a confirmation, the twin has the gates %v and gets the patch %s", twin.Spec.SchedulingGates, patch)
	}

	local.Labels = nil
	if patch, _, _ := Drift(local, twin, Env{}); !strings.Contains(string(patch), `"schedulingGates":[{"$patch":"delete"`) {
		t.Errorf("after the transfer, the twin gets the patch %s", patch)
	}
}
