package reflector

import (
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/rules/removal"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/pods"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// PodDisruptionBudgets do not delay the deletion of such a pod.
func TestPair_NodeTainted(t *testing.T) {
	local := LocalPod(Running, OwnedByReplicaSet)
	runPair(t, objs(local), objs(TwinOf(LocalPod(), Running)), nil, func(env *testEnv) {
		env.settle()
		env.writes(env.home)
		env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){EvictedByTaint, func(twin *corev1.Pod) { twin.Spec.NodeName = "worker" }}))
		env.settle()

		// The fake API server removes the pod at once, so its twin is deleted too.
		got := env.writes(env.home)
		if want := []string{"patch pods/status shop/web", "delete pods shop/web"}; !slices.Equal(got, want) {
			t.Errorf("after the taint, the writes at home are %q, want %q", got, want)
		}
		env.expectPeerWrites("after the taint", "delete pods shop-1f2e/web")
	})
}

// A pod whose twin is drained and stays unschedulable waits until the placer takes it back.
func TestPair_DisplacedPod(t *testing.T) {
	runPair(t, objs(LocalPod(Running, OwnedByReplicaSet)), objs(TwinOf(LocalPod(), Running)), nil, func(env *testEnv) {
		env.remove(env.peer, "pods", "shop-1f2e", "web")
		env.settle()
		env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){Unschedulable}))
		env.settle()
		env.writes(env.home)
		env.writes(env.peer)

		env.advance(5 * time.Minute)
		env.expectWrites("without a take-back", nil, nil)
		if got := offloadedReason(env.localPod()); got != v1alpha1.ReasonTwinUnschedulable {
			t.Errorf("the pod waits with the reason %q", got)
		}

		env.requestTakeBack()
		env.advance(5 * time.Second)
		env.expectWrites("taken back", []string{"delete pods shop/web"}, []string{"delete pods shop-1f2e/web"})
		env.expectEvent("PlaceLost", "home has capacity")
	})
}

// A pod that the provider refuses stays and shows the message, because only the placer knows whether it fits elsewhere.
// Once it is taken back, a permanent rejection keeps its template off the node for longer than a quota does.
func TestPair_RefusedPod(t *testing.T) {
	for name, row := range map[string]struct {
		message, event string
		keptOff        time.Duration
	}{
		"by pod security": {`violates PodSecurity "baseline:latest": host namespaces`, "RefusedForGood", pods.RejectionTTL},
		"by a quota":      {"exceeded quota: spillway", "TakenBack", pods.TakeBackTTL},
	} {
		t.Run(name, func(t *testing.T) {
			local := LocalPod(OwnedByReplicaSet)
			local.Labels = map[string]string{"pod-template-hash": "abc"}
			runPair(t, objs(local), nil, func(env *testEnv) { refuseTwins(env, row.message) }, func(env *testEnv) {
				env.writes(env.home)
				env.advance(5 * time.Minute)
				if writes := env.writes(env.home); len(writes) > 0 {
					t.Errorf("writes at home without a take-back: %v", writes)
				}
				if c := podstatus.Condition(env.localPod(), v1alpha1.PodConditionOffloaded); c == nil || !strings.Contains(c.Message, row.message) {
					t.Errorf("unexpected condition %v", c)
				}
				env.expectKeptOff("without a take-back", 0)

				env.requestTakeBack()
				env.advance(row.keptOff - 10*time.Second)
				env.expectEvent(row.event, "home has capacity")
				env.expectKeptOff("after the take-back", 1)
				env.advance(20 * time.Second)
				env.expectKeptOff("in the end", 0)
			})
		})
	}
}

func (env *testEnv) expectKeptOff(when string, want int) {
	if templates, _ := env.pair.home.RejectedTemplates("far"); len(templates) != want {
		env.Errorf("%s, these templates are kept off the node: %v, want %d", when, templates, want)
	}
}

// A namespace that may no longer use a peer has no tenant namespace there.
func TestPair_TakeBackWithoutTenantNamespace(t *testing.T) {
	runPair(t, nil, nil, failOnCountedDeletion, func(env *testEnv) {
		env.setState(func(s *State) { s.Namespaces = map[string]string{} })
		env.settle()
		local := LocalPod(OwnedByJob)
		local.Status.Conditions = []corev1.PodCondition{
			{Type: v1alpha1.PodConditionOffloaded, Status: corev1.ConditionFalse, Reason: removal.ReasonNotAllowed},
		}
		env.add(local)

		env.requestTakeBack()
		env.advance(5 * time.Second)
		env.expectWrites("taken back", []string{"patch pods shop/web", "delete pods shop/web"}, nil)
	})
}
