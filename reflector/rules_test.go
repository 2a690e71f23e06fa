package reflector

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

// The set of copied objects follows changes of the rules.
func TestPair_NamespaceRules(t *testing.T) {
	unused := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "unused", Namespace: "shop", UID: "cm-2"}}
	runPair(t, objs(unused, webService()), nil, nil, func(env *testEnv) {
		env.expectWrites("start", nil, []string{"create services shop-1f2e/web"})
		env.rules.change(env, func(r *testRules) { r.all = map[string]bool{"configmap": true} })
		env.expectWrites("all ConfigMaps", nil, []string{"create configmaps shop-1f2e/unused"})
		env.advance(time.Hour)
		env.expectWrites("an hour later", nil, nil)
		env.rules.change(env, func(r *testRules) {
			r.all = nil
			r.none = map[string]bool{"service": true}
		})
		if got := env.writes(env.peer); len(got) != 2 {
			t.Errorf("used ConfigMaps and no Services: %v", got)
		}

		env.rules.change(env, func(r *testRules) { r.none = nil })
		env.expectWrites("Services again", nil, []string{"create services shop-1f2e/web"})
	})
}

// A refused pod gets no twin, but keeps an existing one. A new twin gets the fields that the rules add.
func TestPair_PodRules(t *testing.T) {
	prepare := func(env *testEnv) { env.rules.pod.Refusal = "OffloadPolicy x keeps this pod at home" }
	runPair(t, objs(LocalPod()), nil, prepare, func(env *testEnv) {
		env.expectWrites("start", []string{"patch pods/status shop/web"}, nil)
		env.rules.change(env, func(r *testRules) {
			r.pod = PodRules{NodeSelector: map[string]string{"pool": "guests"}, RuntimeClassName: ptr.To("gvisor"),
				Tolerations: []corev1.Toleration{{Key: "guests", Operator: corev1.TolerationOpExists}}}
		})
		env.expectWrites("allowed", []string{"patch pods/status shop/web"}, []string{"create pods shop-1f2e/web"})

		twin, err := env.peer.CoreV1().Pods("shop-1f2e").Get(t.Context(), "web", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if s := twin.Spec; s.NodeSelector["pool"] != "guests" || *s.RuntimeClassName != "gvisor" || len(s.Tolerations) != 1 {
			t.Errorf("the twin is not patched: %+v", s)
		}

		env.rules.change(env, func(r *testRules) { r.pod = PodRules{Refusal: "no longer"} })
		env.advance(time.Hour)
		env.expectWrites("refused again", nil, nil)
	})
}

// A pod with a controller is removed when its peer has been unreachable for RecreateAfter. Its twin is deleted when the
// peer is back.
func TestPair_RecreateAfter(t *testing.T) {
	owned := func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", Controller: ptr.To(true)}}
	}
	prepare := func(env *testEnv) { env.rules.pod.RecreateAfter = 10 * time.Minute }
	runPair(t, objs(LocalPod(Running, owned)), objs(TwinOf(LocalPod(), Running)), prepare, func(env *testEnv) {
		env.writes(env.home)
		env.setState(func(s *State) {
			s.Lost = true
			s.Since = time.Now().Add(-time.Minute)
		})
		env.advance(9*time.Minute - 10*time.Second)
		env.expectWrites("held until then", []string{"patch pods shop/web"}, nil)
		env.advance(15 * time.Second)
		env.expectWrites("the time is up", []string{"delete pods shop/web"}, nil)
		env.advance(time.Hour)
		env.expectWrites("the outage goes on", nil, nil)
		env.setState(func(s *State) {
			s.Lost = false
			s.Since = time.Time{}
		})
		env.settle()
		env.expectWrites("the peer is back", nil, []string{"delete pods shop-1f2e/web"})
	})
}

// A bare pod is kept, because no controller would replace it.
func TestPair_RecreateNeedsAController(t *testing.T) {
	prepare := func(env *testEnv) { env.rules.pod.RecreateAfter = time.Minute }
	runPair(t, objs(LocalPod(Running)), objs(TwinOf(LocalPod(), Running)), prepare, func(env *testEnv) {
		env.writes(env.home)
		env.setState(func(s *State) {
			s.Lost = true
			s.Since = time.Now()
		})
		env.advance(time.Hour)
		env.expectWrites("an hour of outage", []string{"patch pods shop/web"}, nil)
		env.setState(func(s *State) {
			s.Lost = false
			s.Since = time.Time{}
		})
		env.settle()
		env.expectWrites("the peer is back", nil, nil)
	})
}
