package placeholders

import (
	"math/rand/v2"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func gatedPod() *corev1.Pod {
	return &corev1.Pod{Spec: corev1.PodSpec{SchedulingGates: []corev1.PodSchedulingGate{{Name: v1alpha1.GateReservation}}}}
}

func runProvider(in *input) {
	switch plan(*in) {
	case createJob:
		in.job = &batchv1.Job{}
	case nominatePlaceholder:
		in.placeholder.Status.NominatedNodeName = "node"
	case confirm:
		in.receiver.Annotations = map[string]string{v1alpha1.AnnotationReservedNode: "node"}
	case nominateSuccessor:
		in.successor.Status.NominatedNodeName = "node"
	case withdrawPlaceholder:
		in.placeholder.Status.NominatedNodeName = ""
	case ungateSuccessor:
		in.successor.Spec.SchedulingGates = nil
	case deleteJob:
		in.job = nil
	}
}

func runJobController(in *input) {
	if in.job == nil {
		in.placeholder = nil
	} else if in.placeholder == nil {
		in.placeholder = gatedPod()
	}
}

func runConsumer(in *input) {
	if in.receiver != nil && len(in.receiver.Annotations) > 0 {
		in.receiver = nil
	} else if in.receiver == nil && in.successor == nil {
		in.successor = gatedPod()
	}
}

func checkInvariants(t *testing.T, seed uint64, in input) {
	t.Helper()
	if in.receiver == nil && !isNominated(in.placeholder) && !isNominated(in.successor) {
		t.Fatalf("seed %d: the capacity is free", seed)
	}
	if in.successor != nil && !isGated(in.successor) && isNominated(in.placeholder) {
		t.Fatalf("seed %d: the successor competes with its placeholder", seed)
	}
}

func TestPlan_LeavesNoGap(t *testing.T) {
	actors := []func(*input){runProvider, runJobController, runConsumer}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		in := input{receiver: &corev1.Pod{Spec: corev1.PodSpec{NodeName: "node"}}}
		for range 200 {
			actors[random.IntN(len(actors))](&in)
			checkInvariants(t, seed, in)
		}

		if in.successor == nil || isGated(in.successor) || in.placeholder != nil {
			t.Fatalf("seed %d: the reservation ends as %+v", seed, in)
		}
	}
}

func TestPlan_SuccessorThatDoesNotInherit(t *testing.T) {
	placeholder := &corev1.Pod{Status: corev1.PodStatus{NominatedNodeName: "node"}}
	otherPool := gatedPod()
	otherPool.Labels = map[string]string{v1alpha1.LabelPool: "gpu"}

	for name, row := range map[string]struct {
		in   input
		want step
	}{
		"the placeholder has expired": {input{successor: gatedPod()}, ungateSuccessor},
		"it is in another pool":       {input{successor: otherPool, placeholder: placeholder}, withdrawPlaceholder},
		"it has a node":               {input{successor: &corev1.Pod{Spec: corev1.PodSpec{NodeName: "b"}}, placeholder: placeholder}, withdrawPlaceholder},
	} {
		t.Run(name, func(t *testing.T) {
			if got := plan(row.in); got != row.want {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}
