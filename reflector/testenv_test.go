package reflector

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/internal/runtime/informer/informertest"
)

// testEnv is a Home with one Pair between two fake API servers, in a synctest bubble. The servers ignore watch
// selectors, grace periods and preconditions.
type testEnv struct {
	*testing.T
	home, peer  *fake.Clientset
	events      *record.FakeRecorder
	pair        *Pair
	state       State // the last state that was passed to the pair
	rules       testRules
	actionsSeen map[*fake.Clientset]int // how many actions writes has returned
}

// setState changes the state of the peer.
func (env *testEnv) setState(change func(*State)) {
	change(&env.state)
	env.pair.Set(env.state)
}

// runPair calls prepare, starts the Home and the Pair, lets them settle, and runs test.
func runPair(t *testing.T, atHome, atPeer []runtime.Object, prepare func(*testEnv), test func(*testEnv)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		allowed := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{"leave": "yes"}}}
		env := &testEnv{
			T: t, home: informertest.NewClientset(append(atHome, allowed)...), peer: informertest.NewClientset(atPeer...),
			events: record.NewFakeRecorder(100), actionsSeen: map[*fake.Clientset]int{},
		}
		created := 0
		env.peer.PrependReactor("create", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
			created++
			o := a.(clienttesting.CreateAction).GetObject().(metav1.Object)
			o.SetUID(types.UID(fmt.Sprintf("made-%d", created)))
			return false, nil, nil
		})

		home := NewHome(HomeConfig{
			Client: env.home, Origin: "consumer-1", VolumeNamespace: "spillway-system", Events: env.events, Log: zaptest.NewLogger(t),
			Rules: &env.rules,
		})
		env.pair = home.Attach(PairConfig{Node: "far", Peer: "west", Remote: env.peer})
		env.setState(func(s *State) { s.Namespaces = map[string]string{"shop": "shop-1f2e"} })
		if prepare != nil {
			prepare(env)
		}

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { home.Run(ctx) })
		running.Go(func() { env.pair.Run(ctx) })
		defer running.Wait()
		defer cancel()

		env.settle()
		test(env)
	})
}

// settle advances the clock by one second.
func (env *testEnv) settle() { env.advance(time.Second) }

// advance advances the clock and waits until all goroutines are blocked.
func (env *testEnv) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// writes returns the writes to a server since the last call, as "verb resource namespace/name".
func (env *testEnv) writes(server *fake.Clientset) []string {
	all := server.Actions()
	var out []string
	for _, a := range all[env.actionsSeen[server]:] {
		switch a.GetVerb() {
		case "get", "list", "watch":
			continue
		}

		name := ""
		switch a := a.(type) {
		case clienttesting.CreateAction:
			name = a.GetObject().(metav1.Object).GetName()
		case clienttesting.PatchAction:
			name = a.GetName()
		case clienttesting.DeleteAction:
			name = a.GetName()
		}

		resource := a.GetResource().Resource
		if a.GetSubresource() != "" {
			resource += "/" + a.GetSubresource()
		}
		out = append(out, fmt.Sprintf("%s %s %s/%s", a.GetVerb(), resource, a.GetNamespace(), name))
	}

	env.actionsSeen[server] = len(all)
	return out
}

// expectWrites fails the test unless exactly these writes happened since the last call.
func (env *testEnv) expectWrites(what string, home, peer []string) {
	env.Helper()
	if diff := cmp.Diff(home, env.writes(env.home)); diff != "" {
		env.Errorf("%s: writes at home (-want +got):\n%s", what, diff)
	}
	if diff := cmp.Diff(peer, env.writes(env.peer)); diff != "" {
		env.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

// expectPeerWrites is expectWrites for the peer alone, in any order. A delete counts once, because it is repeated if
// its key is queued again before the watch reports it.
func (env *testEnv) expectPeerWrites(what string, want ...string) {
	env.Helper()
	got := slices.CompactFunc(slices.Sorted(slices.Values(env.writes(env.peer))),
		func(a, b string) bool { return a == b && strings.HasPrefix(a, "delete ") })
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), got); diff != "" {
		env.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

// expectExactPeerWrites fails the test unless exactly these writes went to the peer, in any order.
func (env *testEnv) expectExactPeerWrites(what string, want ...string) {
	env.Helper()
	got := env.writes(env.peer)
	slices.Sort(got)
	slices.Sort(want)
	if diff := cmp.Diff(want, got); diff != "" {
		env.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

// expectDistinctWrites is expectWrites for writes that may be sent twice, because a second event arrives before the
// watch reports the first write. A real server rejects the duplicate.
func (env *testEnv) expectDistinctWrites(what string, home, peer []string) {
	env.Helper()
	if diff := cmp.Diff(home, slices.Compact(env.writes(env.home))); diff != "" {
		env.Errorf("%s: writes at home (-want +got):\n%s", what, diff)
	}
	if diff := cmp.Diff(peer, slices.Compact(env.writes(env.peer))); diff != "" {
		env.Errorf("%s: writes at the peer (-want +got):\n%s", what, diff)
	}
}

// expectEvent drains the Events that were recorded, and fails the test unless one contains all parts.
func (env *testEnv) expectEvent(parts ...string) {
	env.Helper()
	var all []string
	for len(env.events.Events) > 0 {
		all = append(all, <-env.events.Events)
	}
	if !slices.ContainsFunc(all, func(e string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(e, part) })
	}) {
		env.Errorf("no Event contains %q: %q", parts, all)
	}
}

func (env *testEnv) add(objects ...runtime.Object) {
	env.Helper()
	for _, o := range objects {
		if err := env.home.Tracker().Add(o); err != nil {
			env.Fatal(err)
		}
	}
	env.settle()
}

// update changes an object without recording an action, as another client would.
func (env *testEnv) update(server *fake.Clientset, resource string, o metav1.Object) {
	env.Helper()
	gvr := corev1.SchemeGroupVersion.WithResource(resource)
	o.SetResourceVersion(o.GetResourceVersion() + "1")
	if err := server.Tracker().Update(gvr, o.(runtime.Object), o.GetNamespace()); err != nil {
		env.Fatal(err)
	}
}

func (env *testEnv) remove(server *fake.Clientset, resource, namespace, name string) {
	env.Helper()
	if err := server.Tracker().Delete(corev1.SchemeGroupVersion.WithResource(resource), namespace, name); err != nil {
		env.Fatal(err)
	}
}

func (env *testEnv) localPod() *corev1.Pod {
	env.Helper()
	pod, err := env.home.CoreV1().Pods("shop").Get(env.Context(), "web", metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}
	return pod
}

func (env *testEnv) twin() *corev1.Pod {
	env.Helper()
	pod, err := env.peer.CoreV1().Pods("shop-1f2e").Get(env.Context(), "web", metav1.GetOptions{})
	if err != nil {
		env.Fatal(err)
	}
	return pod
}

func (env *testEnv) twins() []corev1.Pod {
	env.Helper()
	list, err := env.peer.CoreV1().Pods("shop-1f2e").List(env.Context(), metav1.ListOptions{})
	if err != nil {
		env.Fatal(err)
	}
	return list.Items
}

func objs(list ...runtime.Object) []runtime.Object { return list }

// testRules are Rules that tests may change while the controllers run. Namespaces with the label leave=yes are open.
type testRules struct {
	mu         sync.Mutex
	all, none  map[string]bool
	pod        PodRules
	class      string // never changed
	rule       residency.Rule
	closedNode string // a node on which no pod may run; never changed
}

func (r *testRules) Synced() bool { return true }

func (r *testRules) Namespace(ns *corev1.Namespace) NamespaceRules {
	r.mu.Lock()
	defer r.mu.Unlock()
	rules := NamespaceRules{All: r.all, None: r.none}
	if ns.Labels["leave"] != "yes" {
		rules.Refusal = "label the namespace"
	}
	return rules
}

func (r *testRules) Pod(ns *corev1.Namespace, _ *corev1.Pod, node string) PodRules {
	refusal := r.Namespace(ns).Refusal
	if node == r.closedNode {
		refusal = "no policy selects " + node
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	rules := r.pod
	if refusal != "" {
		rules.Refusal = refusal
	}
	return rules
}

func (r *testRules) Grant(ns *corev1.Namespace, node string) residency.Grant {
	rules := r.Namespace(ns)
	r.mu.Lock()
	defer r.mu.Unlock()
	return residency.Grant{Rule: r.rule, Pods: rules.Refusal == "" && node != r.closedNode, All: rules.All, None: rules.None}
}

func (r *testRules) StorageClass(string, string) string { return r.class }

func (r *testRules) change(env *testEnv, do func(*testRules)) {
	r.mu.Lock()
	do(r)
	r.mu.Unlock()
	env.pair.home.RulesChanged("shop")
	env.settle()
}
