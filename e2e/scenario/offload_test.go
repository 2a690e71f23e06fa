//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func listOptions() metav1.ListOptions { return metav1.ListOptions{} }

func backgroundDeleteOptions() metav1.DeleteOptions {
	policy := metav1.DeletePropagationBackground
	return metav1.DeleteOptions{PropagationPolicy: &policy}
}

// TestOffloadOnlyWhereAllowed verifies that a pod is offloaded only if its namespace allows it and it tolerates the
// taint, and that DaemonSet pods never are.
func TestOffloadOnlyWhereAllowed(t *testing.T) {
	s := newScenario(t)
	t.Run("NamespaceNotEnabled", func(t *testing.T) { s.withT(t).testNamespaceNotEnabled() })
	t.Run("TaintKeepsPodsOff", func(t *testing.T) { s.withT(t).testTaintKeepsPodsOff() })
	t.Run("DaemonSetStaysHome", func(t *testing.T) { s.withT(t).testDaemonSetStaysHome() })
}

// withT returns a copy of the scenario for a subtest.
func (s *scenario) withT(t *testing.T) *scenario {
	sub := *s
	sub.TB = t
	return &sub
}

func (s *scenario) testNamespaceNotEnabled() {
	s.ns = s.createNamespace(false)
	s.createPod(s.remotePod("polite"))
	s.eventually(shortTimeout, "the scheduler keeps a pod at home", s.unschedulableCheck("polite"))
	s.createPod(s.remotePod("web", func(pod *corev1.Pod) { pod.Spec.NodeName = nodeName })) // bypasses the scheduler
	s.eventually(shortTimeout, "the refusal is reported", func(ctx context.Context) error {
		if err := s.checkNotOffloaded(ctx, "web", "OffloadNotAllowed"); err != nil {
			return err
		}
		return s.checkHasEvent(ctx, "web", "OffloadNotAllowed")
	})
	twins, err := s.listTwins(s.ctx)
	s.must(err)
	if len(twins) > 0 {
		s.Errorf("a pod that must not be offloaded has a twin in %s", twins[0].Namespace)
	}
	if remote, err := s.findTenantNamespace(s.ctx, s.ns); err == nil {
		s.Errorf("the provider has namespace %s for a pod that must not be offloaded", remote)
	}

	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%q}}}`, v1alpha1.LabelOffload, v1alpha1.OffloadEnabled)
	_, err = s.consumer.Kube.CoreV1().Namespaces().Patch(s.ctx, s.ns, types.MergePatchType, patch, metav1.PatchOptions{})
	s.must(err)
	s.awaitRunning("polite") // on its own, the scheduler would retry only after minutes
	local, _ := s.awaitRunning("web")
	if c := findCondition(local, "spillway.dev/Offloaded"); c != nil {
		s.Errorf("a running pod still reports %s: %s", c.Reason, c.Message)
	}
}

// unschedulableCheck returns a condition that holds once the scheduler has marked a pod as Unschedulable.
func (s *scenario) unschedulableCheck(name string) func(context.Context) error {
	return func(ctx context.Context) error {
		pod, err := s.getPod(ctx, name)
		if err != nil {
			return err
		}
		if c := findCondition(pod, corev1.PodScheduled); c == nil || c.Reason != corev1.PodReasonUnschedulable {
			return fmt.Errorf("pod on node %q: %s", pod.Spec.NodeName, describeConditions(pod))
		}
		return nil
	}
}

func (s *scenario) testTaintKeepsPodsOff() {
	s.createPod(s.remotePod("stranger", func(pod *corev1.Pod) { pod.Spec.Tolerations = nil }))
	s.eventually(shortTimeout, "the pod is unschedulable", s.unschedulableCheck("stranger"))
	s.deletePod("stranger", forceDeleteOptions())
}

func (s *scenario) testDaemonSetStaysHome() {
	labels := map[string]string{"app": "agent"}
	spec := remoteSpec()
	spec.NodeSelector = nil
	spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}

	_, err := s.consumer.Kube.AppsV1().DaemonSets(s.ns).Create(s.ctx, &appsv1.DaemonSet{
		ObjectMeta: metav1.ObjectMeta{Name: "agent", Namespace: s.ns},
		Spec: appsv1.DaemonSetSpec{
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
		},
	}, metav1.CreateOptions{})
	s.must(err)

	var refused string
	s.eventually(shortTimeout, "the DaemonSet runs only on the four real nodes", func(ctx context.Context) error {
		pods, err := s.listPods(ctx)
		if err != nil {
			return err
		}

		running := 0
		for i := range pods {
			if pods[i].Spec.NodeName == nodeName {
				refused = pods[i].Name
			} else if checkReady(&pods[i]) == nil {
				running++
			}
		}

		if running != 4 || refused == "" {
			return fmt.Errorf("%d run, on the virtual node: %q", running, refused)
		}
		return s.checkNotOffloaded(ctx, refused, "OffloadNotAllowed")
	})

	twins, err := s.listTwins(s.ctx)
	s.must(err)
	if len(twins) > 0 {
		s.Errorf("a pod of a DaemonSet has a twin: %s", twins[0].Name)
	}

	s.must(s.consumer.Kube.AppsV1().DaemonSets(s.ns).Delete(s.ctx, "agent", backgroundDeleteOptions()))
	s.eventually(shortTimeout, "the DaemonSet's pods are deleted", s.checkEmpty)
}
