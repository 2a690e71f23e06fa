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
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/informer/informertest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

const large = 100 << 10

func largeSecret(namespace, name string) *corev1.Secret {
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: namespace}, Data: map[string][]byte{"key": make([]byte, large)}}
}

// cachedBytes returns the serialized size of what home's cache of a kind holds.
func cachedBytes[T informer.Object](l *testEnv, k kind) int {
	return bytesIn(l.pair.home.copiers[k].(*typedCopier[T]))
}

func bytesIn[T informer.Object](l *typedCopier[T]) (size int) {
	for _, o := range l.local.List() {
		size += cost(o) - objectOverhead
	}
	return size
}

func TestPair_CachesHoldOnlyWhatIsOffloaded(t *testing.T) {
	text := map[string]string{"text": strings.Repeat("x", large)}
	atHome := objs(localPod(withSecrets("used")), largeSecret("shop", "used"), largeSecret("shop", "unused"), largeSecret("closed", "other"),
		&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "data", Namespace: "closed"}, Data: text},
		&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "annotated", Namespace: "shop", Annotations: text}},
		&corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "annotated", Namespace: "closed", Annotations: text}},
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "annotated", Namespace: "closed", Annotations: text}})
	runPair(t, atHome, nil, nil, func(l *testEnv) {
		largeObjects := func() int {
			return (cachedBytes[*corev1.Secret](l, kindSecret) + cachedBytes[*corev1.ConfigMap](l, kindConfigMap) +
				cachedBytes[*corev1.Service](l, kindService) + bytesIn(l.pair.home.volumes.pvcs.typedCopier)) / large
		}
		l.expectPeerWrites("start", "create secrets shop-1f2e/used", "create pods shop-1f2e/web")
		if n := largeObjects(); n != 1 {
			t.Errorf("%d large objects are cached, want the Secret of the pod", n)
		}
		l.remove(l.home, "pods", "shop", "web")
		l.settle()
		if n, used := largeObjects(), l.pair.home.budget.used+l.pair.budget.used; n != 0 || used != 0 {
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
		if _, known := home.Outside(); !known {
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
	second := localPod(withSecrets("second"), func(pod *corev1.Pod) { pod.Name, pod.UID = "second", "local-2" })
	elsewhere := localPod(withSecrets("key"), func(pod *corev1.Pod) { pod.Namespace, pod.UID = "blog", "local-3" })
	blog := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "blog", Labels: map[string]string{"leave": "yes"}}}
	prepare := func(l *testEnv) {
		l.pair.home.budget.perNamespace = 3 * large // one Secret and its copy
		l.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e", "blog": "blog-1f2e"} })
	}
	atHome := objs(blog, localPod(withSecrets("first")), largeSecret("shop", "first"), largeSecret("shop", "second"), largeSecret("blog", "key"))
	runPair(t, atHome, nil, prepare, func(l *testEnv) {
		l.writes(l.peer)
		for _, pod := range objs(second, elsewhere) {
			if err := l.home.Tracker().Add(pod); err != nil {
				t.Fatal(err)
			}
		}
		l.settle()
		l.expectPeerWrites("beyond the limit", "create secrets blog-1f2e/key", "create pods blog-1f2e/web")
		pod, _ := l.pair.Pod("shop", "second")
		if c := translate.Condition(pod.Status.Conditions, v1alpha1.PodConditionOffloaded); c == nil || c.Reason != reasonTooLarge {
			t.Errorf("the waiting pod says %v", c)
		}
		l.remove(l.home, "pods", "shop", "web")
		l.advance(rejectedRetryInterval + time.Second)
		l.expectPeerWrites("the budget has capacity", "delete pods shop-1f2e/web", "delete secrets shop-1f2e/first", "create secrets shop-1f2e/second", "create pods shop-1f2e/second")
	})
}

func TestPair_PeerBudget(t *testing.T) {
	var flood []runtime.Object
	for i := range 10 {
		secret := largeSecret("shop-1f2e", fmt.Sprint("flood-", i))
		secret.Labels = map[string]string{v1alpha1.LabelOrigin: "consumer-1"}
		flood = append(flood, secret)
	}
	runPair(t, objs(localPod()), flood, func(l *testEnv) { l.pair.budget.total = 5 * large }, func(l *testEnv) {
		if l.pair.Err() == nil || l.pair.Wanted() != nil || l.pair.budget.used != 0 {
			t.Errorf("error %v, wanted %v, %d bytes held", l.pair.Err(), l.pair.Wanted(), l.pair.budget.used)
		}
		l.expectPeerWrites("suspended")
		l.expectAccess("suspended", nil, map[string]bool{"shop": true})
		for _, o := range flood {
			l.remove(l.peer, "secrets", "shop-1f2e", o.(metav1.Object).GetName())
		}
		l.advance(suspendDuration)
		l.expectPeerWrites("resumed", "create pods shop-1f2e/web")
		if err := l.pair.Err(); err != nil {
			t.Error(err)
		}
	})
}

func largePodNamed(namespace, name string) *corev1.Pod {
	return localPod(func(pod *corev1.Pod) {
		pod.Namespace, pod.Name, pod.UID = namespace, name, types.UID(namespace+name)
		pod.Spec.Containers[0].Args = []string{strings.Repeat("x", large)}
	})
}

// waitingReasons counts the pods of a namespace by the reason of their condition Offloaded, and those that are cached in full.
func (l *testEnv) waitingReasons(namespace string) map[string]int {
	counts := map[string]int{}
	for _, pod := range l.pair.pods.Index(cache.NamespaceIndex, namespace) {
		if c := translate.Condition(pod.Status.Conditions, v1alpha1.PodConditionOffloaded); c != nil && l.pair.twinOf(pod) == nil {
			counts[c.Reason]++
		}
		if cost(pod) > large {
			counts["cached"]++
		}
	}
	return counts
}

// Large pods of one namespace neither fill the cache nor suspend the peer, and start when the budget has capacity.
func TestPair_LargePods(t *testing.T) {
	atHome := objs(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}}, largePodNamed("shop", "first"))
	prepare := func(l *testEnv) { l.pair.home.budget.perNamespace, l.pair.budget.total = 4*large, 5*large }
	runPair(t, atHome, nil, prepare, func(l *testEnv) {
		l.expectPeerWrites("start", "create pods shop-1f2e/first")
		for i := range 10 {
			for _, namespace := range []string{"shop", "closed"} {
				if err := l.home.Tracker().Add(largePodNamed(namespace, fmt.Sprint("pod-", i))); err != nil {
					t.Fatal(err)
				}
			}
		}
		l.advance(time.Minute)
		l.expectPeerWrites("beyond the limit")
		for namespace, want := range map[string]map[string]int{"shop": {reasonTooLarge: 10, "cached": 1}, "closed": {reasonNotAllowed: 10}} {
			if got := l.waitingReasons(namespace); !maps.Equal(got, want) {
				t.Errorf("pods of %s: %v, want %v", namespace, got, want)
			}
		}
		for i := range 9 {
			l.remove(l.home, "pods", "shop", fmt.Sprint("pod-", i))
		}
		l.remove(l.home, "pods", "shop", "first")
		l.advance(2 * rejectedRetryInterval)
		l.expectPeerWrites("the budget has capacity", "delete pods shop-1f2e/first", "create pods shop-1f2e/pod-9")
		if twin, _ := l.pair.namespace("shop").twins.Get("shop-1f2e", "pod-9"); twin == nil || cost(twin) < large {
			t.Error("the twin is not created from the whole pod")
		}
		l.remove(l.home, "pods", "shop", "pod-9")
		l.settle()
		if used := l.pair.home.budget.used; used != 0 {
			t.Errorf("%d bytes are still reserved", used)
		}
	})
}

// After a restart, a large pod of a closed namespace is listed as a stub. Its twin keeps its Secret while it is loaded.
func TestPair_StubWithTwinKeepsItsSecret(t *testing.T) {
	pod := modify(largePodNamed("closed", "web"), []func(*corev1.Pod){withSecrets("key")})
	secret, copied := secretNamed("key"), secretNamed("key")
	secret.Namespace, copied.Namespace, copied.Labels = "closed", "shop-1f2e", map[string]string{v1alpha1.LabelOrigin: "consumer-1"}
	var unavailable atomic.Bool
	unavailable.Store(true)
	prepare := func(l *testEnv) {
		l.setState(func(s *State) { s.Namespaces = map[string]string{} })
		l.home.PrependReactor("get", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
			return unavailable.Load(), nil, errors.New("unavailable")
		})
	}
	runPair(t, objs(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "closed"}}, pod, secret), objs(twinOf(pod), copied), prepare, func(l *testEnv) {
		l.setState(func(s *State) { s.Namespaces = map[string]string{"closed": "shop-1f2e"} })
		l.advance(10 * time.Second)
		l.expectPeerWrites("while the pod is loaded")
		unavailable.Store(false)
		l.advance(time.Minute)
		if now, _ := l.pair.Pod("closed", "web"); isStub(now) || !l.pair.namespace("closed").copies[kindSecret].Has("key") {
			t.Errorf("the pod is a stub: %t; writes at the peer: %v", isStub(now), l.writes(l.peer))
		}
	})
}

// A stub keeps the fields that policies and deletion depend on.
func TestPodStub(t *testing.T) {
	pod := largePodNamed("shop", "web")
	pod.Labels, pod.Finalizers = map[string]string{"app": "web"}, []string{"batch.kubernetes.io/job-tracking"}
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: strings.Repeat("x", large), Controller: new(true)}}
	if stub := podStub(pod, cost(pod)); !Idle(&stub) || stub.Labels["app"] != "web" || len(stub.Finalizers) != 1 || cost(&stub) > 2*objectOverhead {
		t.Errorf("stub: %+v", stub.ObjectMeta)
	}
}

// Many small pods are limited by their twins.
func TestPair_TwinsCountAgainstTheirNamespace(t *testing.T) {
	prepare := func(l *testEnv) { l.pair.home.budget.perNamespace = twinCost(localPod()) * 3 / 2 }
	runPair(t, objs(localPod()), nil, prepare, func(l *testEnv) {
		l.expectPeerWrites("start", "create pods shop-1f2e/web")
		if err := l.home.Tracker().Add(localPod(func(pod *corev1.Pod) { pod.Name, pod.UID = "second", "local-2" })); err != nil {
			t.Fatal(err)
		}
		l.settle()
		l.expectPeerWrites("beyond the limit")
		l.remove(l.home, "pods", "shop", "web")
		l.advance(2 * rejectedRetryInterval)
		l.expectPeerWrites("the budget has capacity", "delete pods shop-1f2e/web", "create pods shop-1f2e/second")
	})
}

// Full namespaces stop below the budget at which a peer is suspended, and leave capacity for small ones.
func TestSendBudget_SharedLimits(t *testing.T) {
	b, sent := newSendBudget(), map[string]int{}
	for _, node := range []string{"cloud", "edge", "lab", "spare"} {
		for namespace := range 8 {
			for i := 0; b.reserve(key{node, kindSecret, fmt.Sprint(node, namespace), fmt.Sprint(i)}, 1<<20); i++ {
				sent[node] += 1 << 20
			}
		}
		if sent[node] >= newPeerBudget().total {
			t.Errorf("%d MiB go to %s", sent[node]>>20, node)
		}
	}
	if b.used > memoryLimit()*9/16 {
		t.Errorf("%d MiB are reserved in total", b.used>>20)
	}
	if !b.reserve(key{"cloud", kindPod, "small", "web"}, 8<<10) {
		t.Error("a small namespace is refused")
	}
}
