package reflector

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/internal/pods"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func largeSecret(namespace, name string) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: namespace},
		Data: map[string][]byte{"key": make([]byte, Large)}}
}

func TestPair_CachesHoldOnlyWhatIsOffloaded(t *testing.T) {
	text := map[string]string{"text": strings.Repeat("x", Large)}
	atHome := objs(LocalPod(withSecrets("used")), largeSecret("shop", "used"), largeSecret("shop", "unused"),
		largeSecret("closed", "other"),
		&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "data", Namespace: "closed"}, Data: text},
		&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "annotated", Namespace: "shop", Annotations: text}},
		&corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "annotated", Namespace: "closed", Annotations: text}},
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "annotated", Namespace: "closed", Annotations: text}})

	runPair(t, atHome, nil, nil, func(env *testEnv) {
		largeObjects := func() int {
			return (cachedBytes[*corev1.Secret](env, core.KindSecret) + cachedBytes[*corev1.ConfigMap](env, core.KindConfigMap) +
				cachedBytes[*corev1.Service](env, core.KindService) + cachedBytes[*corev1.PersistentVolumeClaim](env, core.KindPVC)) / Large
		}
		env.expectPeerWrites("start", "create secrets shop-1f2e/used", "create pods shop-1f2e/web")
		if n := largeObjects(); n != 1 {
			t.Errorf("%d large objects are cached, want the Secret of the pod", n)
		}

		env.remove(env.home, "pods", "shop", "web")
		env.settle()
		n := largeObjects()
		used := env.pair.home.core.Budget.Used() + env.pair.core.Budget.Used()
		if n != 0 || used != 0 {
			t.Errorf("without the pod, %d large objects are cached and %d bytes reserved", n, used)
		}
	})
}

func TestHome_WithoutPeersWatchesNoObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := informertest.NewClientset(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "tenant"}})
		home := NewHome(HomeConfig{Client: server, Rules: &testRules{}, Log: zaptest.NewLogger(t)})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()

		running.Go(func() { home.Run(ctx) })
		synctest.Wait()
		if _, known := home.ExternalEndpoints(); !known {
			t.Error("the tunnel waits for watches that do not run")
		}

		synctest.Wait()
		for _, a := range server.Actions() {
			if r := a.GetResource().Resource; r != "namespaces" && !strings.HasPrefix(r, "persistentvolume") {
				t.Errorf("%s %s", a.GetVerb(), r)
			}
		}
	})
}

func TestPair_NamespaceBudget(t *testing.T) {
	second := LocalPod(withSecrets("second"), func(pod *corev1.Pod) {
		pod.Name = "second"
		pod.UID = "local-2"
	})
	elsewhere := LocalPod(withSecrets("key"), func(pod *corev1.Pod) {
		pod.Namespace = "blog"
		pod.UID = "local-3"
	})
	blog := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "blog", Labels: map[string]string{"leave": "yes"}}}
	prepare := func(env *testEnv) {
		env.pair.home.core.Budget.PerNamespace = 3 * Large // one Secret and its copy
		env.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e", "blog": "blog-1f2e"} })
	}
	atHome := objs(blog, LocalPod(withSecrets("first")), largeSecret("shop", "first"), largeSecret("shop", "second"),
		largeSecret("blog", "key"))
	runPair(t, atHome, nil, prepare, func(env *testEnv) {
		env.writes(env.peer)
		for _, pod := range objs(second, elsewhere) {
			if err := env.home.Tracker().Add(pod); err != nil {
				t.Fatal(err)
			}
		}

		env.settle()
		env.expectPeerWrites("beyond the limit", "create secrets blog-1f2e/key", "create pods blog-1f2e/web")
		pod, _ := env.pair.Pod("shop", "second")
		if c := translate.Condition(pod.Status.Conditions, v1alpha1.PodConditionOffloaded); c == nil || c.Reason != core.ReasonTooLarge {
			t.Errorf("unexpected condition of the waiting pod: %v", c)
		}

		env.remove(env.home, "pods", "shop", "web")
		env.advance(core.RejectedRetryInterval + time.Second)
		env.expectPeerWrites("the budget has capacity", "delete pods shop-1f2e/web", "delete secrets shop-1f2e/first",
			"create secrets shop-1f2e/second", "create pods shop-1f2e/second")
	})
}

func TestPair_PeerBudget(t *testing.T) {
	var flood []runtime.Object
	for i := range 10 {
		secret := largeSecret("shop-1f2e", fmt.Sprint("flood-", i))
		secret.Labels = map[string]string{v1alpha1.LabelOrigin: "consumer-1"}
		flood = append(flood, secret)
	}

	runPair(t, objs(LocalPod()), flood, func(env *testEnv) { env.pair.core.Budget.Total = 5 * Large }, func(env *testEnv) {
		if env.pair.Err() == nil || env.pair.Wanted() != nil || env.pair.core.Budget.Used() != 0 {
			t.Errorf("error %v, wanted %v, %d bytes held", env.pair.Err(), env.pair.Wanted(), env.pair.core.Budget.Used())
		}

		env.expectPeerWrites("suspended")
		env.expectAccess("suspended", nil, map[string]bool{"shop": true})
		for _, o := range flood {
			env.remove(env.peer, "secrets", "shop-1f2e", o.(metav1.Object).GetName())
		}

		env.advance(core.SuspendDuration)
		env.expectPeerWrites("resumed", "create pods shop-1f2e/web")
		if err := env.pair.Err(); err != nil {
			t.Error(err)
		}
	})
}

// waitingReasons counts the pods of a namespace by the reason of their condition Offloaded, and those that are cached
// in full.
func (env *testEnv) waitingReasons(namespace string) map[string]int {
	counts := map[string]int{}
	for _, pod := range env.pair.core.Pods.Index(cache.NamespaceIndex, namespace) {
		if c := translate.Condition(pod.Status.Conditions, v1alpha1.PodConditionOffloaded); c != nil && env.pair.core.TwinOf(pod) == nil {
			counts[c.Reason]++
		}
		if core.Cost(pod) > Large {
			counts["cached"]++
		}
	}
	return counts
}

// Large pods of one namespace neither fill the cache nor suspend the peer, and start when the budget has capacity.
func TestPair_LargePods(t *testing.T) {
	atHome := objs(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}}, LargePodNamed("shop", "first"))
	prepare := func(env *testEnv) {
		env.pair.home.core.Budget.PerNamespace = 4 * Large
		env.pair.core.Budget.Total = 5 * Large
	}
	runPair(t, atHome, nil, prepare, func(env *testEnv) {
		env.expectPeerWrites("start", "create pods shop-1f2e/first")
		for i := range 10 {
			for _, namespace := range []string{"shop", "closed"} {
				if err := env.home.Tracker().Add(LargePodNamed(namespace, fmt.Sprint("pod-", i))); err != nil {
					t.Fatal(err)
				}
			}
		}

		env.advance(time.Minute)
		env.expectPeerWrites("beyond the limit")
		for namespace, want := range map[string]map[string]int{"shop": {core.ReasonTooLarge: 10, "cached": 1},
			"closed": {core.ReasonNotAllowed: 10}} {
			if got := env.waitingReasons(namespace); !maps.Equal(got, want) {
				t.Errorf("pods of %s: %v, want %v", namespace, got, want)
			}
		}

		for i := range 9 {
			env.remove(env.home, "pods", "shop", fmt.Sprint("pod-", i))
		}

		env.remove(env.home, "pods", "shop", "first")
		env.advance(2 * core.RejectedRetryInterval)
		env.expectPeerWrites("the budget has capacity", "delete pods shop-1f2e/first", "create pods shop-1f2e/pod-9")
		twin, err := env.peer.Tracker().Get(corev1.SchemeGroupVersion.WithResource("pods"), "shop-1f2e", "pod-9")
		if err != nil || core.Cost(twin) < Large {
			t.Error("the twin is not created from the whole pod")
		}

		env.remove(env.home, "pods", "shop", "pod-9")
		env.settle()
		if used := env.pair.home.core.Budget.Used(); used != 0 {
			t.Errorf("%d bytes are still reserved", used)
		}
	})
}

// After a restart, a large pod of a closed namespace is listed as a stub. Its twin keeps its Secret while it is loaded.
func TestPair_StubWithTwinKeepsItsSecret(t *testing.T) {
	pod := Modify(LargePodNamed("closed", "web"), []func(*corev1.Pod){withSecrets("key")})
	secret := secretNamed("key")
	copied := secretNamed("key")
	secret.Namespace = "closed"
	copied.Namespace = "shop-1f2e"
	copied.Labels = map[string]string{v1alpha1.LabelOrigin: "consumer-1"}

	var unavailable atomic.Bool
	unavailable.Store(true)
	prepare := func(env *testEnv) {
		env.setState(func(s *State) { s.Namespaces = map[string]string{} })
		env.home.PrependReactor("get", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return unavailable.Load(), nil, errors.New("unavailable")
		})
	}

	runPair(t, objs(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}}, pod, secret),
		objs(TwinOf(pod), copied), prepare, func(env *testEnv) {
			env.setState(func(s *State) { s.Namespaces = map[string]string{"closed": "shop-1f2e"} })
			env.advance(10 * time.Second)
			env.expectPeerWrites("while the pod is loaded")
			unavailable.Store(false)
			env.advance(time.Minute)
			if now, _ := env.pair.Pod("closed", "web"); core.IsStub(now) ||
				!env.pair.core.Namespace("closed").Copies[core.KindSecret].Has("key") {
				t.Errorf("the pod is a stub: %t; writes at the peer: %v", core.IsStub(now), env.writes(env.peer))
			}
		})
}

// Many small pods are limited by their twins.
func TestPair_TwinsCountAgainstTheirNamespace(t *testing.T) {
	prepare := func(env *testEnv) { env.pair.home.core.Budget.PerNamespace = pods.TwinCost(LocalPod()) * 3 / 2 }
	runPair(t, objs(LocalPod()), nil, prepare, func(env *testEnv) {
		env.expectPeerWrites("start", "create pods shop-1f2e/web")
		if err := env.home.Tracker().Add(LocalPod(func(pod *corev1.Pod) {
			pod.Name = "second"
			pod.UID = "local-2"
		})); err != nil {
			t.Fatal(err)
		}

		env.settle()
		env.expectPeerWrites("beyond the limit")
		env.remove(env.home, "pods", "shop", "web")
		env.advance(2 * core.RejectedRetryInterval)
		env.expectPeerWrites("the budget has capacity", "delete pods shop-1f2e/web", "create pods shop-1f2e/second")
	})
}

// cachedBytes returns the serialized size of what home's cache of a kind holds.
func cachedBytes[T informer.Object](env *testEnv, k core.Kind) (size int) {
	for _, o := range env.pair.home.core.Copiers[k].(interface{ List() []T }).List() {
		size += core.Cost(o) - core.ObjectOverhead
	}
	return size
}
