package reflector

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	. "github.com/spillway-dev/spillway/reflector/internal/reflectortest"
)

const (
	homeID    int64 = 1000680000
	homeLevel       = "s0:c26,c15"
)

// admittedByOpenShift sets what the SCC restricted-v2 takes from the namespace at home.
func admittedByOpenShift(pod *corev1.Pod) {
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, "openshift.io/scc", "restricted-v2")
	pod.Spec.SecurityContext = &corev1.PodSecurityContext{FSGroup: new(homeID), SELinuxOptions: &corev1.SELinuxOptions{Level: homeLevel}}
	pod.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{RunAsUser: new(homeID), RunAsNonRoot: new(true)}
}

// openShiftHome annotates home's namespace, and makes the peer reject pods that set one of the given fields, as an SCC
// does.
func openShiftHome(rejected ...string) func(*testEnv) {
	return func(env *testEnv) {
		env.update(env.home, "namespaces", &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{
			Name: "shop", Labels: map[string]string{"leave": "yes"},
			Annotations: map[string]string{"openshift.io/sa.scc.uid-range": "1000680000/10000", "openshift.io/sa.scc.mcs": homeLevel},
		}})
		admit := func(body []byte) (bool, runtime.Object, error) {
			denied := slices.ContainsFunc(rejected, func(field string) bool { return strings.Contains(string(body), field) })
			return denied, nil, apierrors.NewForbidden(corev1.Resource("pods"), "web",
				errors.New("unable to validate against any security context constraint"))
		}

		env.peer.PrependReactor("create", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			body, err := json.Marshal(a.(clienttesting.CreateAction).GetObject())
			if err != nil {
				return true, nil, err
			}
			return admit(body)
		})

		env.peer.PrependReactor("patch", "pods", func(a clienttesting.Action) (bool, runtime.Object, error) {
			return admit(a.(clienttesting.PatchAction).GetPatch())
		})
	}
}

func TestOpenShift_SecurityContextOfTwin(t *testing.T) {
	for name, tc := range map[string]struct {
		rejected []string
		creates  int
		id       *int64
		seLinux  *corev1.SELinuxOptions
	}{
		"plain Kubernetes":  {creates: 1, id: new(homeID), seLinux: &corev1.SELinuxOptions{Level: homeLevel}},
		"SCC nonroot-v2":    {rejected: []string{"seLinuxOptions"}, creates: 2, id: new(homeID)},
		"SCC restricted-v2": {rejected: []string{"seLinuxOptions", "runAsUser", "fsGroup"}, creates: 3},
	} {
		t.Run(name, func(t *testing.T) {
			runPair(t, objs(LocalPod(admittedByOpenShift)), nil, openShiftHome(tc.rejected...), func(env *testEnv) {
				env.advance(time.Hour)
				env.expectWrites("the twin is created", nil, slices.Repeat([]string{"create pods shop-1f2e/web"}, tc.creates))
				local := env.localPod()
				local.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{
					Name: "debug", Image: "debug", SecurityContext: local.Spec.Containers[0].SecurityContext,
				}}}
				env.update(env.home, "pods", local)
				env.settle()

				spec := env.twin().Spec
				if len(spec.EphemeralContainers) != 1 {
					env.Fatalf("the twin has %d ephemeral containers, want 1", len(spec.EphemeralContainers))
				}
				container := &corev1.SecurityContext{RunAsUser: tc.id, RunAsNonRoot: new(true)}
				want := []any{&corev1.PodSecurityContext{FSGroup: tc.id, SELinuxOptions: tc.seLinux}, container, container}
				got := []any{spec.SecurityContext, spec.Containers[0].SecurityContext, spec.EphemeralContainers[0].SecurityContext}
				if diff := cmp.Diff(want, got); diff != "" {
					env.Errorf("security contexts (-want +got):\n%s", diff)
				}
				if len(env.events.Events) > 0 {
					env.Errorf("unexpected Event %q", <-env.events.Events)
				}
			})
		})
	}
}

func TestOpenShift_ExplicitUserIsNotReplaced(t *testing.T) {
	local := LocalPod(admittedByOpenShift)
	local.Spec.Containers[0].SecurityContext.RunAsUser = new(int64(70))
	runPair(t, objs(local), nil, openShiftHome("runAsUser"), func(env *testEnv) {
		if c := env.localPod().Status.Conditions; len(c) != 1 || c[0].Reason != v1alpha1.ReasonTwinRefused ||
			!strings.Contains(c[0].Message, "security context constraint") {
			env.Errorf("conditions: %v, want the provider's rejection", c)
		}
	})
}

func TestOpenShift_RunningTwinIsNotWritten(t *testing.T) {
	for name, change := range map[string]func(*corev1.Pod){
		"created by an earlier version": func(twin *corev1.Pod) {
			twin.Annotations["openshift.io/scc"] = "restricted-v2"
			twin.ManagedFields = []metav1.ManagedFieldsEntry{{
				Manager: core.FieldManager, FieldsV1: metav1.NewFieldsV1(`{"f:metadata":{"f:annotations":{"f:openshift.io/scc":{}}}}`),
			}}
		},
		"with the provider's values": func(twin *corev1.Pod) {
			twin.Annotations["openshift.io/scc"] = "restricted"
			twin.Spec.Containers[0].SecurityContext.RunAsUser = new(homeID + 50000)
		},
	} {
		t.Run(name, func(t *testing.T) {
			twin := TwinOf(LocalPod(admittedByOpenShift), Running, change)
			runPair(t, objs(LocalPod(admittedByOpenShift, Running)), objs(twin), openShiftHome(), func(env *testEnv) {
				env.advance(time.Hour)
				env.expectWrites("after a restart", nil, nil)
			})
		})
	}
}
