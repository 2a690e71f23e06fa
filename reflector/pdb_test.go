package reflector

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/reflector/internal/objects"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// A PodDisruptionBudget is copied to a peer that honors them. Its minAvailable rises at once and falls after a delay.
func TestPair_PodDisruptionBudget(t *testing.T) {
	budget := func(desired, current int32) *policyv1.PodDisruptionBudget {
		return &policyv1.PodDisruptionBudget{
			ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "pdb-1"},
			Spec:       policyv1.PodDisruptionBudgetSpec{MaxUnavailable: ptr.To(intstr.FromInt32(1)), Selector: &metav1.LabelSelector{}},
			Status:     policyv1.PodDisruptionBudgetStatus{DesiredHealthy: desired, CurrentHealthy: current, ExpectedPods: desired + 1},
		}
	}

	second := func(pod *corev1.Pod) {
		pod.Name = "web-2"
		pod.UID = "local-2"
	}
	atHome := objs(budget(1, 2), LocalPod(Running), LocalPod(Running, second))
	runPair(t, atHome, objs(TwinOf(LocalPod(), Running), TwinOf(LocalPod(second), Running)), nil, func(env *testEnv) {
		put := func(b *policyv1.PodDisruptionBudget) {
			env.Helper()
			if _, err := env.home.PolicyV1().PodDisruptionBudgets("shop").Update(t.Context(), b, metav1.UpdateOptions{}); err != nil {
				env.Fatal(err)
			}
			env.settle()
		}

		expectMinAvailable := func(what string, want int) {
			env.Helper()
			list, err := env.peer.PolicyV1().PodDisruptionBudgets("shop-1f2e").List(t.Context(), metav1.ListOptions{})
			if err != nil {
				env.Fatal(err)
			}

			got := 0
			for _, b := range list.Items {
				got += b.Spec.MinAvailable.IntValue()
			}

			if got != want {
				env.Errorf("%s: minAvailable is %d, want %d", what, got, want)
			}
		}

		expectMinAvailable("the peer honors no budgets", 0)
		env.setState(func(s *State) { s.Terms = Terms{Budgets: true} })
		env.settle()
		expectMinAvailable("it does now", 1)
		put(budget(2, 2))
		expectMinAvailable("home wants more", 2)
		put(budget(1, 2))
		expectMinAvailable("home has just asked for less", 2)
		env.advance(2 * objects.DecreaseDelay)
		expectMinAvailable("home wants less", 1)
		env.setState(func(s *State) { s.Terms = Terms{} })
		env.advance(2 * time.Second)
		expectMinAvailable("the peer no longer honors budgets", 0)
	})
}
