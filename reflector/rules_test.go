package reflector

import (
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/residency"
)

// testRules are Rules that tests may change while the controllers run. Namespaces with the label leave=yes are open.
type testRules struct {
	mu        sync.Mutex
	all, none map[string]bool
	pod       PodRules
	class     string // never changed
	rule      residency.Rule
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

func (r *testRules) Pod(ns *corev1.Namespace, _ *corev1.Pod, _ string) PodRules {
	refusal := r.Namespace(ns).Refusal
	r.mu.Lock()
	defer r.mu.Unlock()
	rules := r.pod
	if refusal != "" {
		rules.Refusal = refusal
	}
	return rules
}

func (r *testRules) Grant(ns *corev1.Namespace, _ string) residency.Grant {
	rules := r.Namespace(ns)
	r.mu.Lock()
	defer r.mu.Unlock()
	return residency.Grant{Rule: r.rule, Pods: rules.Refusal == "", All: rules.All, None: rules.None}
}

func (r *testRules) StorageClass(string, string) string { return r.class }

func (r *testRules) change(l *testEnv, do func(*testRules)) {
	r.mu.Lock()
	do(r)
	r.mu.Unlock()
	l.pair.home.RulesChanged("shop")
	l.settle()
}

// The set of copied objects follows changes of the rules.
func TestPair_NamespaceRules(t *testing.T) {
	unused := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "unused", Namespace: "shop", UID: "cm-2"}}
	runPair(t, objs(unused, webService()), nil, nil, func(l *testEnv) {
		l.expectWrites("start", nil, []string{"create services shop-1f2e/web"})
		l.rules.change(l, func(r *testRules) { r.all = map[string]bool{"configmap": true} })
		l.expectWrites("all ConfigMaps", nil, []string{"create configmaps shop-1f2e/unused"})
		l.advance(time.Hour)
		l.expectWrites("an hour later", nil, nil)
		l.rules.change(l, func(r *testRules) { r.all, r.none = nil, map[string]bool{"service": true} })
		if got := l.writes(l.peer); len(got) != 2 {
			t.Errorf("used ConfigMaps and no Services: %v", got)
		}
		l.rules.change(l, func(r *testRules) { r.none = nil })
		l.expectWrites("Services again", nil, []string{"create services shop-1f2e/web"})
	})
}

// A refused pod gets no twin, but keeps an existing one. A new twin gets the fields that the rules add.
func TestPair_PodRules(t *testing.T) {
	prepare := func(l *testEnv) { l.rules.pod.Refusal = "OffloadPolicy x keeps this pod at home" }
	runPair(t, objs(localPod()), nil, prepare, func(l *testEnv) {
		l.expectWrites("start", []string{"patch pods/status shop/web"}, nil)
		l.rules.change(l, func(r *testRules) {
			r.pod = PodRules{NodeSelector: map[string]string{"pool": "guests"}, RuntimeClassName: ptr.To("gvisor"),
				Tolerations: []corev1.Toleration{{Key: "guests", Operator: corev1.TolerationOpExists}}}
		})
		l.expectWrites("allowed", []string{"patch pods/status shop/web"}, []string{"create pods shop-1f2e/web"})
		twin, err := l.peer.CoreV1().Pods("shop-1f2e").Get(t.Context(), "web", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if s := twin.Spec; s.NodeSelector["pool"] != "guests" || *s.RuntimeClassName != "gvisor" || len(s.Tolerations) != 1 {
			t.Errorf("the twin is not patched: %+v", s)
		}
		l.rules.change(l, func(r *testRules) { r.pod = PodRules{Refusal: "no longer"} })
		l.advance(time.Hour)
		l.expectWrites("refused again", nil, nil)
	})
}

// A pod with a controller is removed when its peer has been unreachable for RecreateAfter. Its twin is deleted when the
// peer is back.
func TestPair_RecreateAfter(t *testing.T) {
	owned := func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", Controller: ptr.To(true)}}
	}
	prepare := func(l *testEnv) { l.rules.pod.RecreateAfter = 10 * time.Minute }
	runPair(t, objs(localPod(running, owned)), objs(twinOf(localPod(), running)), prepare, func(l *testEnv) {
		l.writes(l.home)
		l.setState(func(s *State) { s.Lost, s.Since = true, time.Now().Add(-time.Minute) })
		l.advance(9*time.Minute - 10*time.Second)
		l.expectWrites("held until then", []string{"patch pods shop/web"}, nil)
		l.advance(15 * time.Second)
		l.expectWrites("the time is up", []string{"delete pods shop/web"}, nil)
		l.advance(time.Hour)
		l.expectWrites("the outage goes on", nil, nil)
		l.setState(func(s *State) { s.Lost, s.Since = false, time.Time{} })
		l.settle()
		l.expectWrites("the peer is back", nil, []string{"delete pods shop-1f2e/web"})
	})
}

// A bare pod is kept, because no controller would replace it.
func TestPair_RecreateNeedsAController(t *testing.T) {
	prepare := func(l *testEnv) { l.rules.pod.RecreateAfter = time.Minute }
	runPair(t, objs(localPod(running)), objs(twinOf(localPod(), running)), prepare, func(l *testEnv) {
		l.writes(l.home)
		l.setState(func(s *State) { s.Lost, s.Since = true, time.Now() })
		l.advance(time.Hour)
		l.expectWrites("an hour of outage", []string{"patch pods shop/web"}, nil)
		l.setState(func(s *State) { s.Lost, s.Since = false, time.Time{} })
		l.settle()
		l.expectWrites("the peer is back", nil, nil)
	})
}
