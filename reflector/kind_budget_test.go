package reflector

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

func TestMinAvailable(t *testing.T) {
	for name, row := range map[string]struct {
		desired, current, expected, inPeer, want int32
	}{
		"all four are at the peer, one may be evicted": {3, 4, 4, 4, 3},
		"one of them has terminated":                   {3, 3, 4, 3, 3},
		"half of them are at home":                     {3, 4, 4, 2, 1},
		"those at home suffice":                        {2, 4, 4, 2, 0},
		"no disruption is ever allowed":                {1, 1, 1, 1, 0},
		"home has not counted the last one yet":        {3, 3, 4, 4, 3},
	} {
		t.Run(name, func(t *testing.T) {
			status := policyv1.PodDisruptionBudgetStatus{DesiredHealthy: row.desired, CurrentHealthy: row.current, ExpectedPods: row.expected}
			if got := max(0, minAvailable(&status, 0, row.inPeer)); got != row.want {
				t.Errorf("minAvailable is %d, want %d", got, row.want)
			}
		})
	}
}

// A PodDisruptionBudget is copied to a peer that honors them. Its minAvailable rises at once and falls after a delay.
func TestPair_PodDisruptionBudget(t *testing.T) {
	budget := func(desired, current int32) *policyv1.PodDisruptionBudget {
		return &policyv1.PodDisruptionBudget{
			ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "shop", UID: "pdb-1"},
			Spec:       policyv1.PodDisruptionBudgetSpec{MaxUnavailable: ptr.To(intstr.FromInt32(1)), Selector: &metav1.LabelSelector{}},
			Status:     policyv1.PodDisruptionBudgetStatus{DesiredHealthy: desired, CurrentHealthy: current, ExpectedPods: desired + 1},
		}
	}
	second := func(pod *corev1.Pod) { pod.Name, pod.UID = "web-2", "local-2" }
	atHome := objs(budget(1, 2), localPod(running), localPod(running, second))
	runPair(t, atHome, objs(twinOf(localPod(), running), twinOf(localPod(second), running)), nil, func(l *testEnv) {
		put := func(b *policyv1.PodDisruptionBudget) {
			l.Helper()
			if _, err := l.home.PolicyV1().PodDisruptionBudgets("shop").Update(t.Context(), b, metav1.UpdateOptions{}); err != nil {
				l.Fatal(err)
			}
			l.settle()
		}
		expectMinAvailable := func(what string, want int) {
			l.Helper()
			list, err := l.peer.PolicyV1().PodDisruptionBudgets("shop-1f2e").List(t.Context(), metav1.ListOptions{})
			if err != nil {
				l.Fatal(err)
			}
			got := 0
			for _, b := range list.Items {
				got += b.Spec.MinAvailable.IntValue()
			}
			if got != want {
				l.Errorf("%s: minAvailable is %d, want %d", what, got, want)
			}
		}
		expectMinAvailable("the peer honors no budgets", 0)
		l.setState(func(s *State) { s.Terms = Terms{Budgets: true} })
		l.settle()
		expectMinAvailable("it does now", 1)
		put(budget(2, 2))
		expectMinAvailable("home wants more", 2)
		put(budget(1, 2))
		expectMinAvailable("home has just asked for less", 2)
		l.advance(2 * decreaseDelay)
		expectMinAvailable("home wants less", 1)
		l.setState(func(s *State) { s.Terms = Terms{} })
		l.advance(2 * time.Second)
		expectMinAvailable("the peer no longer honors budgets", 0)
	})
}
