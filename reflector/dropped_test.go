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
	withoutHostnameOverride := func(l *testEnv) {
		l.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			a.(clienttesting.CreateAction).GetObject().(*corev1.Pod).Spec.HostnameOverride = nil
			return false, nil, nil
		})
	}
	for name, tc := range map[string]struct {
		pod  *corev1.Pod
		want []string
	}{
		"ordinary pod":    {localPod(), nil},
		"pod certificate": {localPod(certificates(1)), []string{"Warning FieldsNotSupported far does not support spec.volumes[tls-0].projected.sources.podCertificate:"}},
		"many fields":     {localPod(certificates(maxReportedFields + 2)), []string{"podCertificate and 2 more:"}},
		"feature gate disabled in the peer": {
			localPod(func(pod *corev1.Pod) { pod.Spec.HostnameOverride = new("db") }), []string{"Warning FieldsDroppedByProvider far dropped spec.hostnameOverride:"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(tc.pod), nil, withoutHostnameOverride, func(l *testEnv) {
				l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){running}))
				l.advance(time.Hour)
				if got := len(l.events.Events); got != len(tc.want) {
					l.Fatalf("got %d Events, want %d", got, len(tc.want))
				}
				for _, want := range tc.want {
					if got := <-l.events.Events; !strings.Contains(got, want) {
						l.Errorf("got Event %q, want %q", got, want)
					}
				}
			})
		})
	}
}

// A peer that would drop an essential field gets no twin until it is upgraded.
func TestPair_EssentialFields(t *testing.T) {
	var upgraded atomic.Bool
	oldPeer := func(l *testEnv) {
		l.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			create := a.(clienttesting.CreateActionImpl)
			pod := create.Object.(*corev1.Pod)
			if !upgraded.Load() {
				pod.Spec.HostUsers = nil
			}
			return len(create.CreateOptions.DryRun) > 0, pod, nil
		})
	}
	runPair(t, objs(localPod(func(pod *corev1.Pod) { pod.Spec.HostUsers = new(false) })), nil, oldPeer, func(l *testEnv) {
		if _, err := l.peer.CoreV1().Pods("shop-1f2e").Get(l.Context(), "web", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			l.Fatalf("getting the twin returned %v, want NotFound", err)
		}
		const want = "far: the pod would run without spec.hostUsers:"
		c := translate.Condition(l.localPod().Status.Conditions, v1alpha1.PodConditionOffloaded)
		if c == nil || c.Reason != reasonRefused || !strings.HasPrefix(c.Message, want) {
			l.Errorf("got condition %v, want %s: %s", c, reasonRefused, want)
		}
		if got := <-l.events.Events; !strings.HasPrefix(got, "Warning "+reasonRefused+" "+want) {
			l.Errorf("got Event %q, want %q", got, want)
		}
		upgraded.Store(true)
		l.advance(2 * rejectedRetryInterval)
		if l.twin().Spec.HostUsers == nil {
			l.Error("the twin has no user namespace")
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
		"exceeded quota":              apierrors.NewForbidden(corev1.Resource("pods"), "web", errors.New("exceeded quota")),
		"cannot resize pods in place": apierrors.NewGenericServerResponse(http.StatusNotFound, "", schema.GroupResource{}, "", "", 0, false),
	} {
		t.Run(want, func(t *testing.T) {
			var accepts atomic.Bool
			refusing := func(l *testEnv) {
				l.peer.PrependReactor("patch", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
					return a.GetSubresource() == translate.SubresourceResize && !accepts.Load(), nil, refusal
				})
			}
			runPair(t, objs(localPod(requesting("1"))), nil, refusing, func(l *testEnv) {
				pending := func() *corev1.PodCondition {
					return translate.Condition(l.localPod().Status.Conditions, corev1.PodResizePending)
				}
				l.update(l.peer, "pods", modify(l.twin(), []func(*corev1.Pod){running}))
				l.settle()
				l.update(l.home, "pods", modify(l.localPod(), []func(*corev1.Pod){requesting("2")}))
				l.settle()
				if c := pending(); c == nil || c.Status != corev1.ConditionTrue || c.Reason != corev1.PodReasonDeferred {
					l.Errorf("got condition %v, want a deferred resize", c)
				}
				if len(l.events.Events) == 0 {
					l.Fatal("got no Event")
				}
				if got := <-l.events.Events; !strings.Contains(got, want) {
					l.Errorf("got Event %q, want %q", got, want)
				}
				l.writes(l.home)
				l.advance(3 * rejectedRetryInterval)
				if got := l.writes(l.home); len(got) > 0 {
					l.Errorf("retries wrote at home: %v", got)
				}
				accepts.Store(true)
				l.advance(2 * rejectedRetryInterval)
				if cpu := l.twin().Spec.Containers[0].Resources.Requests.Cpu(); cpu.Value() != 2 || pending() != nil {
					l.Errorf("the twin requests %v CPUs, and the pod has the condition %v", cpu, pending())
				}
			})
		})
	}
}

func TestCheckResizeSupported_DeletedTwin(t *testing.T) {
	if err := checkResizeSupported(translate.SubresourceResize, apierrors.NewNotFound(corev1.Resource("pods"), "web")); !apierrors.IsNotFound(err) {
		t.Errorf("got %v, want NotFound", err)
	}
}
