package reflector

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/internal/pods"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// A pod whose twin is drained and stays unschedulable is evicted at home after the timeout. A bare pod stays.
func TestPair_DisplacedPodIsEvicted(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*corev1.Pod)
		want   []string
	}{
		"a pod of a ReplicaSet":    {OwnedByReplicaSet, []string{"create pods/eviction shop/web"}},
		"a pod without controller": {func(*corev1.Pod) {}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			evicts := func(env *testEnv) {
				env.home.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					return a.GetSubresource() == "eviction", nil, nil // keep the pod; the test checks only the request
				})
			}

			local := LocalPod(Running, row.change)
			runPair(t, objs(local), objs(TwinOf(LocalPod(), Running)), evicts, func(env *testEnv) {
				env.remove(env.peer, "pods", "shop-1f2e", "web")
				env.settle()
				env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){Unschedulable}))
				env.settle()
				env.writes(env.home)
				env.writes(env.peer)
				env.advance(pods.RescheduleTimeout - 5*time.Second)
				env.expectWrites("before the timeout", nil, nil)
				env.advance(6 * time.Second)

				evictions := env.writes(env.home)
				if len(evictions) > 1 {
					evictions = evictions[:1] // the eviction is repeated until the pod is gone
				}
				if strings.Join(evictions, ",") != strings.Join(row.want, ",") {
					env.Errorf("writes at home %v, want %v", evictions, row.want)
				}
				if c := translate.Condition(env.localPod().Status.Conditions, "spillway.dev/Offloaded"); c == nil ||
					!strings.Contains(c.Message, "no capacity") {
					env.Errorf("the pod does not say why it waits: %v", c)
				}
			})
		})
	}
}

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

// A pod that the provider's admission forbids is evicted, and its template is kept off the node. A pod that can run
// nowhere else stays and reports the reason.
func TestPair_PermanentRejection(t *testing.T) {
	template := func(pod *corev1.Pod) { pod.Labels = map[string]string{"pod-template-hash": "abc"} }
	pinned := func(pod *corev1.Pod) { pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "west"} }
	job := func(pod *corev1.Pod) { pod.OwnerReferences[0].Kind = "Job" }
	for name, row := range map[string]struct {
		pod          *corev1.Pod
		message      string
		wantRejected bool
		wantEvicted  bool
	}{
		"by pod security": {LocalPod(OwnedByReplicaSet, template),
			`violates PodSecurity "baseline:latest": host namespaces`, true, true},
		"and a Job controls it": {LocalPod(OwnedByReplicaSet, template, job),
			`violates PodSecurity "baseline:latest": host namespaces`, true, false},
		"by a quota": {LocalPod(OwnedByReplicaSet, template), "exceeded quota: spillway", false, false},
		"and is for this peer": {LocalPod(OwnedByReplicaSet, template, pinned),
			`violates PodSecurity "baseline:latest": host namespaces`, false, false},
		"and it has no controller": {LocalPod(template), `violates PodSecurity "baseline:latest": host namespaces`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			evicted := false
			refuses := func(env *testEnv) {
				env.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
					return true, nil, apierrors.NewForbidden(schema.GroupResource{Resource: "pods"}, "web", errors.New(row.message))
				})
				env.home.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					evicted = evicted || a.GetSubresource() == "eviction"
					return a.GetSubresource() == "eviction", nil, nil
				})
			}

			runPair(t, objs(row.pod), nil, refuses, func(env *testEnv) {
				if c := translate.Condition(env.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded); c == nil ||
					!strings.Contains(c.Message, row.message) {
					t.Errorf("unexpected condition %v", c)
				}
				if rejected, _ := env.pair.home.RejectedTemplates("far"); len(rejected) > 0 {
					t.Errorf("template rejected after one refusal, which may be transient: %v", rejected)
				}

				env.advance(core.RejectedRetryInterval)
				rejected, _ := env.pair.home.RejectedTemplates("far")
				if row.wantRejected != (len(rejected) == 1 &&
					rejected[0] == Template{Namespace: "shop", Label: "pod-template-hash", Value: "abc"}) {
					t.Errorf("rejected templates: %v", rejected)
				}

				env.advance(2 * pods.RescheduleTimeout)
				if evicted != row.wantEvicted {
					t.Errorf("evicted: %v", evicted)
				}

				env.advance(pods.RejectionTTL)
				if rejected, _ := env.pair.home.RejectedTemplates("far"); !row.wantRejected && len(rejected) > 0 {
					t.Errorf("still rejected: %v", rejected)
				}
			})
		})
	}
}
