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

func withConfigMap(name string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{
			ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}}})
	}
}

// If the provider has its own object of the same name, the copy gets the fallback name and the twin references that.
// The provider's object is not modified.
func TestPair_FallbackName(t *testing.T) {
	atPeer := configMap("shop-1f2e", "mesh", "the provider's")
	runPair(t, objs(localPod(withConfigMap("mesh")), configMap("shop", "mesh", "home's")), objs(atPeer), nil, func(l *testEnv) {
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
		updated := configMap("shop", "mesh", "home's next")
		if _, err := l.home.CoreV1().ConfigMaps("shop").Update(t.Context(), updated, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		l.settle()
		if copied, err = maps.Get(t.Context(), copied.Name, metav1.GetOptions{}); err != nil || copied.Data["data"] != "home's next" {
			t.Errorf("a change is not copied: %v %v", copied, err)
		}
		l.remove(l.home, "pods", "shop", "web")
		l.remove(l.home, "configmaps", "shop", "mesh")
		l.advance(time.Minute)
		if list, err := maps.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 1 || list.Items[0].Name != "mesh" {
			t.Errorf("afterwards there are %v %v", list, err)
		}
	})
}

// Changes by the provider's admission are kept, and cause no repeated writes.
func TestPair_AdmissionChangesAreKept(t *testing.T) {
	admission := func(l *testEnv) {
		for _, verb := range []string{"create", "update"} {
			l.peer.PrependReactor(verb, "configmaps", func(a clienttesting.Action) (bool, runtime.Object, error) {
				a.(clienttesting.CreateAction).GetObject().(*corev1.ConfigMap).Data["proxy"] = "proxy.cloud" // an UpdateAction has the same
				return false, nil, nil
			})
		}
	}
	local := configMap("shop", "settings", "blue")
	local.Data["proxy"] = "proxy.home"
	runPair(t, objs(localPod(withConfigMap("settings")), local), nil, admission, func(l *testEnv) {
		l.advance(time.Minute)
		l.expectWrites("home's value is written once", nil, []string{"create configmaps shop-1f2e/settings", "create pods shop-1f2e/web"})
		next := configMap("shop", "settings", "red")
		next.Data["proxy"] = "proxy.home"
		if _, err := l.home.CoreV1().ConfigMaps("shop").Update(t.Context(), next, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		l.writes(l.home)
		l.advance(time.Minute)
		l.expectWrites("a change at home is copied", nil, []string{"update configmaps shop-1f2e/settings"})
	})
}

// A pod reports why a referenced object is not copied, even if the cause is neither a rejection nor an outage.
func TestPair_PodReportsCopyFailure(t *testing.T) {
	var recovered atomic.Bool
	webhook := func(l *testEnv) {
		l.peer.PrependReactor("create", "configmaps", func(clienttesting.Action) (bool, runtime.Object, error) {
			if recovered.Load() {
				return false, nil, nil
			}
			return true, nil, apierrors.NewInternalError(errors.New(`failed calling webhook "policy.example": no endpoints`))
		})
	}
	runPair(t, objs(localPod(withConfigMap("settings")), configMap("shop", "settings", "blue")), nil, webhook, func(l *testEnv) {
		l.advance(15 * time.Second)
		c := translate.Condition(l.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
		if c == nil || c.Reason != reasonDelayed || !strings.Contains(c.Message, "policy.example") {
			t.Fatalf("the pod says %v", c)
		}
		recovered.Store(true)
		l.advance(time.Minute)
		if l.twin() == nil {
			t.Error("it does not start when the webhook is back")
		}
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
		wantEvicted        bool
	}{
		"by pod security":          {localPod(ownedByReplicaSet, template), `violates PodSecurity "baseline:latest": host namespaces`, true, true},
		"and a Job controls it":    {localPod(ownedByReplicaSet, template, job), `violates PodSecurity "baseline:latest": host namespaces`, true, false},
		"by a quota":               {localPod(ownedByReplicaSet, template), "exceeded quota: spillway", false, false},
		"and is for this peer":     {localPod(ownedByReplicaSet, template, pinned), `violates PodSecurity "baseline:latest": host namespaces`, false, false},
		"and it has no controller": {localPod(template), `violates PodSecurity "baseline:latest": host namespaces`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			evicted := false
			refuses := func(l *testEnv) {
				l.peer.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) {
					return true, nil, apierrors.NewForbidden(schema.GroupResource{Resource: "pods"}, "web", errors.New(row.message))
				})
				l.home.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					evicted = evicted || a.GetSubresource() == "eviction"
					return a.GetSubresource() == "eviction", nil, nil
				})
			}
			runPair(t, objs(row.pod), nil, refuses, func(l *testEnv) {
				if c := translate.Condition(l.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded); c == nil || !strings.Contains(c.Message, row.message) {
					t.Errorf("the pod says %v", c)
				}
				if rejected, _ := l.pair.home.Unwelcome("far"); len(rejected) > 0 {
					t.Errorf("template rejected after one refusal, which may be transient: %v", rejected)
				}
				l.advance(rejectedRetryInterval)
				rejected, _ := l.pair.home.Unwelcome("far")
				if row.wantRejected != (len(rejected) == 1 && rejected[0] == Template{"shop", "pod-template-hash", "abc"}) {
					t.Errorf("rejected templates: %v", rejected)
				}
				l.advance(2 * rescheduleTimeout)
				if evicted != row.wantEvicted {
					t.Errorf("evicted: %v", evicted)
				}
				l.advance(rejectionTTL)
				if rejected, _ := l.pair.home.Unwelcome("far"); !row.wantRejected && len(rejected) > 0 {
					t.Errorf("still rejected: %v", rejected)
				}
			})
		})
	}
}
