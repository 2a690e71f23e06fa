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
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func configMap(namespace, name, data string) *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, UID: "cm-1"},
		Data: map[string]string{"data": data}}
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
	runPair(t, objs(LocalPod(withConfigMap("mesh")), configMap("shop", "mesh", "home's")), objs(atPeer), nil, func(env *testEnv) {
		maps := env.peer.CoreV1().ConfigMaps("shop-1f2e")
		copied, err := maps.Get(t.Context(), translate.FallbackName("mesh"), metav1.GetOptions{})
		if err != nil || copied.Data["data"] != "home's" {
			t.Fatalf("the copy: %v %v", copied, err)
		}
		if left, err := maps.Get(t.Context(), "mesh", metav1.GetOptions{}); err != nil || left.Data["data"] != "the provider's" {
			t.Errorf("the provider's own: %v %v", left, err)
		}
		if got := env.twin().Spec.Volumes[0].ConfigMap.Name; got != copied.Name {
			t.Errorf("the twin reads %s", got)
		}

		env.writes(env.peer)
		updated := configMap("shop", "mesh", "home's next")
		if _, err := env.home.CoreV1().ConfigMaps("shop").Update(t.Context(), updated, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}

		env.settle()
		if copied, err = maps.Get(t.Context(), copied.Name, metav1.GetOptions{}); err != nil || copied.Data["data"] != "home's next" {
			t.Errorf("a change is not copied: %v %v", copied, err)
		}

		env.remove(env.home, "pods", "shop", "web")
		env.remove(env.home, "configmaps", "shop", "mesh")
		env.advance(time.Minute)
		if list, err := maps.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 1 || list.Items[0].Name != "mesh" {
			t.Errorf("afterwards there are %v %v", list, err)
		}
	})
}

// Changes by the provider's admission are kept, and cause no repeated writes.
func TestPair_AdmissionChangesAreKept(t *testing.T) {
	admission := func(env *testEnv) {
		for _, verb := range []string{"create", "update"} {
			env.peer.PrependReactor(verb, "configmaps", func(a clienttesting.Action) (bool, runtime.Object, error) {
				// an UpdateAction has the same
				a.(clienttesting.CreateAction).GetObject().(*corev1.ConfigMap).Data["proxy"] = "proxy.cloud"
				return false, nil, nil
			})
		}
	}

	local := configMap("shop", "settings", "blue")
	local.Data["proxy"] = "proxy.home"
	runPair(t, objs(LocalPod(withConfigMap("settings")), local), nil, admission, func(env *testEnv) {
		env.advance(time.Minute)
		env.expectWrites("home's value is written once", nil, []string{"create configmaps shop-1f2e/settings", "create pods shop-1f2e/web"})
		next := configMap("shop", "settings", "red")
		next.Data["proxy"] = "proxy.home"
		if _, err := env.home.CoreV1().ConfigMaps("shop").Update(t.Context(), next, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}

		env.writes(env.home)
		env.advance(time.Minute)
		env.expectWrites("a change at home is copied", nil, []string{"update configmaps shop-1f2e/settings"})
	})
}

// A pod reports why a referenced object is not copied, even if the cause is neither a rejection nor an outage.
func TestPair_PodReportsCopyFailure(t *testing.T) {
	var recovered atomic.Bool
	webhook := func(env *testEnv) {
		env.peer.PrependReactor("create", "configmaps", func(clienttesting.Action) (bool, runtime.Object, error) {
			if recovered.Load() {
				return false, nil, nil
			}
			return true, nil, apierrors.NewInternalError(errors.New(`failed calling webhook "policy.example": no endpoints`))
		})
	}

	runPair(t, objs(LocalPod(withConfigMap("settings")), configMap("shop", "settings", "blue")), nil, webhook, func(env *testEnv) {
		env.advance(15 * time.Second)
		c := translate.Condition(env.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
		if c == nil || c.Reason != core.ReasonDelayed || !strings.Contains(c.Message, "policy.example") {
			t.Fatalf("unexpected condition %v", c)
		}

		recovered.Store(true)
		env.advance(time.Minute)
		if env.twin() == nil {
			t.Error("it does not start when the webhook is back")
		}
	})
}

// An annotation that an earlier version copied is removed with one write. The provider's own is kept.
func TestPair_ExistingCopiesLoseToolAnnotations(t *testing.T) {
	const key = "external-dns.kubernetes.io/hostname"
	for manager, wantWrites := range map[string][]string{
		core.FieldManager:  {"patch pods shop-1f2e/web", "update services shop-1f2e/web"},
		"kubectl-annotate": nil,
	} {
		t.Run(manager, func(t *testing.T) {
			pod := LocalPod(Running)
			twin := TwinOf(LocalPod(), Running)
			service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web", UID: "service-1"}}
			copied := translate.Service(service, translate.Env{Origin: "consumer-1", RemoteNamespace: "shop-1f2e"})
			for _, meta := range []*metav1.ObjectMeta{&pod.ObjectMeta, &twin.ObjectMeta, &service.ObjectMeta, &copied.ObjectMeta} {
				metav1.SetMetaDataAnnotation(meta, key, "web.example.org")
				meta.ManagedFields = []metav1.ManagedFieldsEntry{{
					Manager: manager, Operation: metav1.ManagedFieldsOperationUpdate, APIVersion: "v1", FieldsType: "FieldsV1",
					FieldsV1: metav1.NewFieldsV1(`{"f:metadata":{"f:annotations":{"f:` + key +
						`":{},"f:argocd.argoproj.io/sync-options":{}}}}`),
				}}
			}

			runPair(t, objs(pod, service), objs(twin, copied), nil, func(env *testEnv) {
				env.advance(time.Hour)
				if got := slices.Sorted(slices.Values(env.writes(env.peer))); !slices.Equal(got, wantWrites) {
					env.Errorf("writes: got %q, want %q", got, wantWrites)
				}

				stored, err := env.peer.CoreV1().Services("shop-1f2e").Get(env.Context(), "web", metav1.GetOptions{})
				if err != nil {
					env.Fatal(err)
				}

				for kind, got := range map[string]map[string]string{"Pod": env.twin().Annotations, "Service": stored.Annotations} {
					if (got[key] == "") != (manager == core.FieldManager) || got["argocd.argoproj.io/sync-options"] == "" {
						env.Errorf("annotations of the %s: %v", kind, got)
					}
				}
			})
		})
	}
}

// A provider that grants no permissions for a newer kind still runs pods. Once it grants them, the objects are copied.
func TestPair_OlderProvider(t *testing.T) {
	policy := &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "closed", Namespace: "shop", UID: "np-1"}}
	var older atomic.Bool
	older.Store(true)
	prepare := func(env *testEnv) {
		env.peer.PrependReactor("*", "networkpolicies", func(clienttesting.Action) (bool, runtime.Object, error) {
			return older.Load(), nil, apierrors.NewForbidden(networkingv1.Resource("networkpolicies"), "",
				fmt.Errorf("User \"consumer\" cannot list resource \"networkpolicies\""))
		})
	}

	runPair(t, objs(LocalPod(), policy), nil, prepare, func(env *testEnv) {
		env.advance(30 * time.Second)
		created := 0
		for _, w := range env.writes(env.peer) {
			if w == "create pods shop-1f2e/web" {
				created++
			}
		}

		if created != 1 {
			t.Errorf("the twin was created %d times", created)
		}

		env.advance(10 * time.Minute)
		if n := len(env.writes(env.peer)); n > 25 {
			t.Errorf("%d attempts at the policy in ten minutes", n)
		}

		older.Store(false)
		env.advance(2 * time.Minute)
		if got := env.writes(env.peer); len(got) != 1 || got[0] != "create networkpolicies shop-1f2e/closed" {
			t.Errorf("after the permission was granted: %v", got)
		}

		env.writes(env.home)
		env.advance(10 * time.Minute)
		env.expectWrites("at rest", nil, nil)
	})
}
