package reflector

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const gpuNode = "far.gpu"

// honorNodeSelector makes the fake API server at home apply the spec.nodeName selector to lists and watches of pods.
func honorNodeSelector(env *testEnv) {
	env.home.PrependReactor("list", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
		node, selected := a.(clienttesting.ListAction).GetListRestrictions().Fields.RequiresExactMatch("spec.nodeName")
		_, o, err := clienttesting.ObjectReaction(env.home.Tracker())(a)
		if list, ok := o.(*corev1.PodList); ok && selected {
			list.Items = slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool { return pod.Spec.NodeName != node })
		}
		return true, o, err
	})

	unfiltered := env.home.WatchReactionChain[0]
	env.home.PrependWatchReactor("pods", func(a clienttesting.Action) (bool, watch.Interface, error) {
		node, selected := a.(clienttesting.WatchAction).GetWatchRestrictions().Fields.RequiresExactMatch("spec.nodeName")
		handled, w, err := unfiltered.React(a)
		if err != nil || !selected {
			return handled, w, err
		}
		return true, informertest.FilterWatch(w, func(e watch.Event) (watch.Event, bool) {
			return e, e.Object.(*corev1.Pod).Spec.NodeName == node
		}), nil
	})
}

// withGPUPool returns a prepare function that gives the peer the pools cpu, on its first node, and gpu.
func withGPUPool(gpu Pool) func(*testEnv) {
	return func(env *testEnv) {
		honorNodeSelector(env)
		gpu.Name = "gpu"
		env.setState(func(s *State) { s.Pools = map[string]Pool{"far": {Name: "cpu"}, gpuNode: gpu} })
	}
}

func onGPUNode(pod *corev1.Pod) { pod.Spec.NodeName = gpuNode }

func twinOnGPUNode(twin *corev1.Pod) { twin.Labels[v1alpha1.LabelNode] = gpuNode }

func podNamed(name string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Name = name
		pod.UID = types.UID(name)
	}
}

func usesSettings(pod *corev1.Pod) {
	pod.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{
		LocalObjectReference: corev1.LocalObjectReference{Name: "settings"},
	}}}
}

func poolSettings() *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "settings", Namespace: "shop", UID: "cm-1"}}
}

func offloadedReason(pod *corev1.Pod) string {
	if c := translate.Condition(pod.Status.Conditions, v1alpha1.PodConditionOffloaded); c != nil {
		return c.Reason
	}
	return ""
}

// Adding a pool writes nothing. Its pods get twins with its terms.
func TestPair_AddPool(t *testing.T) {
	old := LocalPod(podNamed("old"), Running)
	runPair(t, objs(old), objs(TwinOf(LocalPod(podNamed("old")), Running)), honorNodeSelector, func(env *testEnv) {
		env.writes(env.home)
		if _, synced := env.pair.PodsOn(gpuNode); synced {
			t.Error("an unknown node has synced")
		}

		env.setState(func(s *State) {
			s.Terms = Terms{PriorityClass: "first", Nodes: map[string]string{"kind": "cpu"}}
			s.Pools = map[string]Pool{"far": {Name: "cpu"}, gpuNode: {Name: "gpu", StartsWithin: time.Minute, Terms: nodepool.Terms{
				PriorityClass: "scale-up", NodeSelector: map[string]string{"gpu": "a100"}, Taints: []string{"nvidia.com/gpu"},
			}}}
		})

		env.settle()
		env.expectWrites("pools added", nil, nil)
		env.add(LocalPod(onGPUNode))
		env.advance(time.Hour)
		env.expectWrites("a pod in the pool", nil, []string{"create pods shop-1f2e/web"})

		twin := env.twin()
		got := fmt.Sprintln(twin.Labels[v1alpha1.LabelNode], twin.Labels[v1alpha1.LabelPool], twin.Spec.PriorityClassName,
			twin.Spec.NodeSelector, len(twin.Spec.Tolerations), twin.Spec.Affinity == nil)
		if want := "far.gpu gpu scale-up map[gpu:a100] 1 true\n"; got != want {
			t.Errorf("twin has %q, want %q", got, want)
		}

		all, _ := env.pair.Pods()
		if on, synced := env.pair.PodsOn(gpuNode); len(all) != 2 || len(on) != 1 || on[0].Name != "web" || !synced {
			t.Errorf("%d pods, of which %d are on %s; synced: %v", len(all), len(on), gpuNode, synced)
		}
	})
}

// While one node's pods are unknown, nothing is deleted or reported.
func TestPair_WaitsForEveryNode(t *testing.T) {
	var reachable atomic.Bool
	prepare := func(env *testEnv) {
		withGPUPool(Pool{})(env)
		env.home.PrependReactor("list", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			selector := a.(clienttesting.ListAction).GetListRestrictions().Fields.String()
			return !reachable.Load() && strings.Contains(selector, gpuNode), nil, errors.New("unavailable")
		})
	}

	copied := translate.ConfigMap(poolSettings(), translate.Env{Origin: "consumer-1", RemoteNamespace: "shop-1f2e"})
	atHome := objs(LocalPod(onGPUNode, usesSettings, Running), poolSettings())
	runPair(t, atHome, objs(TwinOf(LocalPod(usesSettings), twinOnGPUNode, Running), copied), prepare, func(env *testEnv) {
		env.advance(time.Minute)
		if _, known := env.pair.Access(); known {
			t.Error("Access is known")
		}

		reachable.Store(true)
		env.advance(time.Minute)
		if _, known := env.pair.Access(); !known {
			t.Error("Access is not known")
		}
		env.expectPeerWrites("the twin and its ConfigMap stay")
	})
}

// A namespace that is open towards one pool gets its copies, but no twin on another.
func TestPair_RulesByNode(t *testing.T) {
	prepare := func(env *testEnv) {
		withGPUPool(Pool{})(env)
		env.rules.closedNode = "far"
	}
	runPair(t, objs(LocalPod(), LocalPod(podNamed("train"), onGPUNode, usesSettings), poolSettings()), nil, prepare, func(env *testEnv) {
		env.expectPeerWrites("start", "create configmaps shop-1f2e/settings", "create pods shop-1f2e/train")
		if got := offloadedReason(env.localPod()); got != core.ReasonNotAllowed {
			t.Errorf("the pod on the closed node has reason %q", got)
		}
		if got := env.pair.Wanted(); !slices.Equal(got, []string{"shop"}) {
			t.Errorf("wanted %v", got)
		}
	})
}

// Custom endpoints on any node of the peer are copied. Without a tunnel, those in other peers would be dropped.
func TestPair_EndpointsInPool(t *testing.T) {
	slice := func(name, node string) *discoveryv1.EndpointSlice {
		return &discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "shop", UID: types.UID(name), Labels: map[string]string{
				discoveryv1.LabelServiceName: "web", discoveryv1.LabelManagedBy: "by-hand",
			}},
			AddressType: discoveryv1.AddressTypeIPv4,
			Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{"10.101.0.7"}, NodeName: &node}},
		}
	}

	runPair(t, objs(slice("first", "far"), slice("second", gpuNode)), nil, withGPUPool(Pool{}), func(env *testEnv) {
		env.expectPeerWrites("both nodes are in this peer", "create endpointslices shop-1f2e/first", "create endpointslices shop-1f2e/second")
	})
}

// A node that is dropped from the state keeps its twins and copies until its last pod is gone.
func TestPair_DropNode(t *testing.T) {
	runPair(t, objs(LocalPod(onGPUNode, usesSettings), poolSettings()), nil, withGPUPool(Pool{}), func(env *testEnv) {
		env.writes(env.peer)
		env.setState(func(s *State) { s.Pools = nil })
		env.advance(time.Hour)
		env.expectPeerWrites("the node has a pod")
		env.remove(env.home, "pods", "shop", "web")
		env.advance(time.Hour)
		env.expectPeerWrites("the node is empty", "delete pods shop-1f2e/web", "delete configmaps shop-1f2e/settings")
		if _, watched := env.pair.PodsOn(gpuNode); watched {
			t.Error("the node is still watched")
		}
	})
}

func TestPair_RemovedPool(t *testing.T) {
	t.Run("a running pod keeps its twin", func(t *testing.T) {
		local := LocalPod(onGPUNode, OwnedByReplicaSet, Running)
		runPair(t, objs(local), objs(TwinOf(LocalPod(), twinOnGPUNode, Running)), withGPUPool(Pool{Removed: true}), func(env *testEnv) {
			env.advance(time.Minute)
			env.expectPeerWrites("in a removed pool")
			if got := offloadedReason(env.localPod()); got != "" {
				t.Errorf("reason %q", got)
			}
		})
	})

	t.Run("a new pod waits until it is taken back", func(t *testing.T) {
		runPair(t, objs(LocalPod(onGPUNode, OwnedByReplicaSet)), nil, withGPUPool(Pool{Removed: true}), func(env *testEnv) {
			env.advance(time.Minute)
			env.expectPeerWrites("in a removed pool")
			if got := offloadedReason(env.localPod()); got != core.ReasonPoolRemoved {
				t.Errorf("reason %q", got)
			}

			env.requestTakeBack()
			env.advance(5 * time.Second)
			env.expectEvent(core.ReasonPoolRemoved, "home has capacity")
		})
	})
}

func TestPair_PoolIsOfferedAgain(t *testing.T) {
	runPair(t, objs(LocalPod(onGPUNode)), nil, withGPUPool(Pool{Removed: true}), func(env *testEnv) {
		env.setState(func(s *State) { s.Pools = map[string]Pool{gpuNode: {Name: "gpu"}} })
		env.settle()
		env.expectPeerWrites("offered again", "create pods shop-1f2e/web")
	})
}

// refuseTwins makes the peer reject pods with a message.
func refuseTwins(env *testEnv, message string) {
	env.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, nil, apierrors.NewForbidden(corev1.Resource("pods"), "web", errors.New(message))
	})
}

// A template is kept off the node that rejects it.
func TestPair_RejectionByNode(t *testing.T) {
	local := LocalPod(onGPUNode, OwnedByReplicaSet)
	local.Labels = map[string]string{"pod-template-hash": "abc"}
	prepare := func(env *testEnv) {
		withGPUPool(Pool{})(env)
		refuseTwins(env, "denied by policy")
	}

	runPair(t, objs(local), nil, prepare, func(env *testEnv) {
		env.advance(core.RejectedRetryInterval)
		env.expectEvent(v1alpha1.ReasonTwinRefused, gpuNode+": ")
		env.requestTakeBack()
		own, _ := env.pair.home.RejectedTemplates(gpuNode)
		first, _ := env.pair.home.RejectedTemplates("far")
		if len(own) != 1 || len(first) != 0 {
			t.Errorf("rejected on the pod's node: %v, on the first: %v", own, first)
		}
	})
}

// When the offer grows, as many refused pods are retried as fit into it.
func TestPair_OfferGrows(t *testing.T) {
	offer := func(env *testEnv, cpus string) {
		env.setState(func(s *State) {
			s.Offers = map[string]corev1.ResourceList{"far": {corev1.ResourceCPU: resource.MustParse(cpus)}}
		})
	}

	oneCPU := func(pod *corev1.Pod) {
		pod.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
	}
	atHome := objs(LocalPod(oneCPU, Running))
	for i := range 5 {
		atHome = append(atHome, LocalPod(podNamed(fmt.Sprint("waiting-", i)), oneCPU))
	}

	prepare := func(env *testEnv) {
		offer(env, "2")
		refuseTwins(env, "exceeded quota: spillway, requested: cpu=1")
	}
	runPair(t, atHome, objs(TwinOf(LocalPod(oneCPU), Running)), prepare, func(env *testEnv) {
		env.writes(env.peer)
		offer(env, "2")
		env.advance(5 * time.Second)
		env.expectPeerWrites("the same offer")
		offer(env, "3")
		env.advance(5 * time.Second)
		if got := env.writes(env.peer); len(got) != 2 {
			t.Errorf("with 2 CPUs free: %v", got)
		}
	})
}
