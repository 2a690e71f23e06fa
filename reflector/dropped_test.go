package reflector

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/internal/pods"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func TestPair_DroppedFieldsAreReportedOnce(t *testing.T) {
	certificates := func(n int) func(*corev1.Pod) {
		return func(pod *corev1.Pod) {
			for i := range n {
				pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: fmt.Sprint("tls-", i), VolumeSource: corev1.VolumeSource{
					Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{{PodCertificate: &corev1.PodCertificateProjection{}}}},
				}})
			}
		}
	}

	withoutHostnameOverride := func(env *testEnv) {
		env.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			a.(clienttesting.CreateAction).GetObject().(*corev1.Pod).Spec.HostnameOverride = nil
			return false, nil, nil
		})
	}

	for name, tc := range map[string]struct {
		pod  *corev1.Pod
		want []string
	}{
		"ordinary pod": {LocalPod(), nil},
		"pod certificate": {LocalPod(certificates(1)),
			[]string{"Warning FieldsNotSupported far does not support spec.volumes[tls-0].projected.sources.podCertificate:"}},
		"many fields": {LocalPod(certificates(pods.MaxReportedFields + 2)), []string{"podCertificate and 2 more:"}},
		"feature gate disabled in the peer": {
			LocalPod(func(pod *corev1.Pod) { pod.Spec.HostnameOverride = new("db") }),
			[]string{"Warning FieldsDroppedByProvider far dropped spec.hostnameOverride:"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(tc.pod), nil, withoutHostnameOverride, func(env *testEnv) {
				env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){Running}))
				env.advance(time.Hour)
				if got := len(env.events.Events); got != len(tc.want) {
					env.Fatalf("got %d Events, want %d", got, len(tc.want))
				}

				for _, want := range tc.want {
					if got := <-env.events.Events; !strings.Contains(got, want) {
						env.Errorf("got Event %q, want %q", got, want)
					}
				}
			})
		})
	}
}

// A peer that would drop an essential field gets no twin until it is upgraded.
func TestPair_EssentialFields(t *testing.T) {
	var upgraded atomic.Bool
	oldPeer := func(env *testEnv) {
		env.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			create := a.(clienttesting.CreateActionImpl)
			pod := create.Object.(*corev1.Pod)
			if !upgraded.Load() {
				pod.Spec.HostUsers = nil
			}
			return len(create.CreateOptions.DryRun) > 0, pod, nil
		})
	}

	runPair(t, objs(LocalPod(func(pod *corev1.Pod) { pod.Spec.HostUsers = new(false) })), nil, oldPeer, func(env *testEnv) {
		if _, err := env.peer.CoreV1().Pods("shop-1f2e").Get(env.Context(), "web", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			env.Fatalf("getting the twin returned %v, want NotFound", err)
		}

		const want = "far: the pod would run without spec.hostUsers:"
		c := translate.Condition(env.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
		if c == nil || c.Reason != v1alpha1.ReasonTwinRefused || !strings.HasPrefix(c.Message, want) {
			env.Errorf("got condition %v, want %s: %s", c, v1alpha1.ReasonTwinRefused, want)
		}
		if got := <-env.events.Events; !strings.HasPrefix(got, "Warning "+v1alpha1.ReasonTwinRefused+" "+want) {
			env.Errorf("got Event %q, want %q", got, want)
		}

		upgraded.Store(true)
		env.advance(2 * core.RejectedRetryInterval)
		if env.twin().Spec.HostUsers == nil {
			env.Error("the twin has no user namespace")
		}
	})
}

// The pod reports a pending resize until the peer accepts it.
func TestPair_RefusedResize(t *testing.T) {
	requesting := func(cpu string) func(*corev1.Pod) {
		return func(pod *corev1.Pod) {
			pod.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
		}
	}

	for want, refusal := range map[string]error{
		"exceeded quota": apierrors.NewForbidden(corev1.Resource("pods"), "web", errors.New("exceeded quota")),
		"cannot resize pods in place": apierrors.NewGenericServerResponse(http.StatusNotFound, "",
			schema.GroupResource{}, "", "", 0, false),
	} {
		t.Run(want, func(t *testing.T) {
			var accepts atomic.Bool
			refusing := func(env *testEnv) {
				env.peer.PrependReactor("patch", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					return a.GetSubresource() == translate.SubresourceResize && !accepts.Load(), nil, refusal
				})
			}

			runPair(t, objs(LocalPod(requesting("1"))), nil, refusing, func(env *testEnv) {
				pending := func() *corev1.PodCondition {
					return translate.Condition(env.localPod().Status.Conditions, corev1.PodResizePending)
				}
				env.update(env.peer, "pods", Modify(env.twin(), []func(*corev1.Pod){Running}))
				env.settle()
				env.update(env.home, "pods", Modify(env.localPod(), []func(*corev1.Pod){requesting("2")}))
				env.settle()
				if c := pending(); c == nil || c.Status != corev1.ConditionTrue || c.Reason != corev1.PodReasonDeferred {
					env.Errorf("got condition %v, want a deferred resize", c)
				}
				if len(env.events.Events) == 0 {
					env.Fatal("got no Event")
				}

				if got := <-env.events.Events; !strings.Contains(got, want) {
					env.Errorf("got Event %q, want %q", got, want)
				}

				env.writes(env.home)
				env.advance(3 * core.RejectedRetryInterval)
				if got := env.writes(env.home); len(got) > 0 {
					env.Errorf("retries wrote at home: %v", got)
				}

				accepts.Store(true)
				env.advance(2 * core.RejectedRetryInterval)
				if cpu := env.twin().Spec.Containers[0].Resources.Requests.Cpu(); cpu.Value() != 2 || pending() != nil {
					env.Errorf("the twin requests %v CPUs, and the pod has the condition %v", cpu, pending())
				}
			})
		})
	}
}
