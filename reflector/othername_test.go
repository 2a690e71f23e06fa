package reflector

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func configMap(namespace, name, data string) *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, UID: "cm-1"}, Data: map[string]string{"data": data}}
}

func reading(name string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{
			ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}}})
	}
}

// TestLoop_TakenName: where the provider has an object of the same name in each namespace, the copy has another, and the twin refers to it. That
// of the provider is left alone.
func TestLoop_TakenName(t *testing.T) {
	atPeer := configMap("shop-1f2e", "mesh", "the provider's")
	runLoop(t, objects(localPod(reading("mesh")), configMap("shop", "mesh", "home's")), objects(atPeer), nil, func(l *loop) {
		maps := l.peer.CoreV1().ConfigMaps("shop-1f2e")
		copied, err := maps.Get(t.Context(), translate.OtherName("mesh"), metav1.GetOptions{})
		if err != nil || copied.Data["data"] != "home's" {
			t.Fatalf("the copy: %v %v", copied, err)
		}
		if left, err := maps.Get(t.Context(), "mesh", metav1.GetOptions{}); err != nil || left.Data["data"] != "the provider's" {
			t.Errorf("the provider's own: %v %v", left, err)
		}
		if got := l.twin().Spec.Volumes[0].ConfigMap.Name; got != copied.Name {
			t.Errorf("the twin reads %s", got)
		}
		l.writes(l.peer)
		changed := configMap("shop", "mesh", "home's next")
		if _, err := l.home.CoreV1().ConfigMaps("shop").Update(t.Context(), changed, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		l.settle()
		if copied, err = maps.Get(t.Context(), copied.Name, metav1.GetOptions{}); err != nil || copied.Data["data"] != "home's next" {
			t.Errorf("a change does not follow: %v %v", copied, err)
		}
		l.remove(l.home, "pods", "shop", "web")
		l.remove(l.home, "configmaps", "shop", "mesh")
		l.pass(time.Minute)
		if list, err := maps.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 1 || list.Items[0].Name != "mesh" {
			t.Errorf("afterwards there are %v %v", list, err)
		}
	})
}

// TestLoop_Decided: what the provider's admission makes of an object stays, and is not written again and again.
func TestLoop_Decided(t *testing.T) {
	admission := func(l *loop) {
		for _, verb := range []string{"create", "update"} {
			l.peer.PrependReactor(verb, "configmaps", func(a clienttesting.Action) (bool, runtime.Object, error) {
				a.(clienttesting.CreateAction).GetObject().(*corev1.ConfigMap).Data["proxy"] = "proxy.cloud" // an UpdateAction has the same
				return false, nil, nil
			})
		}
	}
	local := configMap("shop", "settings", "blue")
	local.Data["proxy"] = "proxy.home"
	runLoop(t, objects(localPod(reading("settings")), local), nil, admission, func(l *loop) {
		l.pass(time.Minute)
		l.wrote("home's value is written once", nil, []string{"create configmaps shop-1f2e/settings", "create pods shop-1f2e/web"})
		next := configMap("shop", "settings", "red")
		next.Data["proxy"] = "proxy.home"
		if _, err := l.home.CoreV1().ConfigMaps("shop").Update(t.Context(), next, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		l.writes(l.home)
		l.pass(time.Minute)
		l.wrote("a change at home follows", nil, []string{"update configmaps shop-1f2e/settings"})
	})
}

// TestLoop_ObjectThatDoesNotFollow: a pod says why what it needs does not reach the peer, also when that is neither a refusal nor an outage.
func TestLoop_ObjectThatDoesNotFollow(t *testing.T) {
	var back atomic.Bool
	webhook := func(l *loop) {
		l.peer.PrependReactor("create", "configmaps", func(clienttesting.Action) (bool, runtime.Object, error) {
			if back.Load() {
				return false, nil, nil
			}
			return true, nil, apierrors.NewInternalError(errors.New(`failed calling webhook "policy.example": no endpoints`))
		})
	}
	runLoop(t, objects(localPod(reading("settings")), configMap("shop", "settings", "blue")), nil, webhook, func(l *loop) {
		l.pass(15 * time.Second)
		c := translate.Condition(l.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
		if c == nil || c.Reason != reasonDelayed || !strings.Contains(c.Message, "policy.example") {
			t.Fatalf("the pod says %v", c)
		}
		back.Store(true)
		l.pass(time.Minute)
		if l.twin() == nil {
			t.Error("it does not start when the webhook is back")
		}
	})
}

// TestLoop_RefusedForGood: a pod that the provider's rules forbid goes back to the scheduler, and others like it are kept off. One that may run
// nowhere else stays and says why.
func TestLoop_RefusedForGood(t *testing.T) {
	template := func(pod *corev1.Pod) { pod.Labels = map[string]string{"pod-template-hash": "abc"} }
	pinned := func(pod *corev1.Pod) { pod.Spec.NodeSelector = map[string]string{v1alpha1.LabelPeer: "west"} }
	job := func(pod *corev1.Pod) { pod.OwnerReferences[0].Kind = "Job" }
	for name, row := range map[string]struct {
		pod   *corev1.Pod
		says  string
		keep  bool // others off
		leave bool
	}{
		"by pod security":          {localPod(controlled, template), `violates PodSecurity "baseline:latest": host namespaces`, true, true},
		"and a Job has made it":    {localPod(controlled, template, job), `violates PodSecurity "baseline:latest": host namespaces`, true, false},
		"by a quota":               {localPod(controlled, template), "exceeded quota: spillway", false, false},
		"and is for this peer":     {localPod(controlled, template, pinned), `violates PodSecurity "baseline:latest": host namespaces`, false, false},
		"and nobody makes another": {localPod(template), `violates PodSecurity "baseline:latest": host namespaces`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			evicted := false
			refuses := func(l *loop) {
				l.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
					return true, nil, apierrors.NewForbidden(schema.GroupResource{Resource: "pods"}, "web", errors.New(row.says))
				})
				l.home.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					evicted = evicted || a.GetSubresource() == "eviction"
					return a.GetSubresource() == "eviction", nil, nil
				})
			}
			runLoop(t, objects(row.pod), nil, refuses, func(l *loop) {
				if c := translate.Condition(l.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded); c == nil || !strings.Contains(c.Message, row.says) {
					t.Errorf("the pod says %v", c)
				}
				if kept, _ := l.pair.home.Unwelcome("far"); len(kept) > 0 {
					t.Errorf("kept off after one refusal, which may pass: %v", kept)
				}
				l.pass(retryRefused)
				kept, _ := l.pair.home.Unwelcome("far")
				if row.keep != (len(kept) == 1 && kept[0] == Template{"shop", "pod-template-hash", "abc"}) {
					t.Errorf("kept off: %v", kept)
				}
				l.pass(2 * placeless)
				if evicted != row.leave {
					t.Errorf("evicted: %v", evicted)
				}
				l.pass(unwelcomeFor)
				if kept, _ := l.pair.home.Unwelcome("far"); !row.keep && len(kept) > 0 {
					t.Errorf("still kept off: %v", kept)
				}
			})
		})
	}
}
