//go:build linux

package scenario

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// TestPodDeletion verifies that a deleted pod remains until its twin has terminated, however long that takes. A force
// delete removes the pod immediately, and the twin as soon as the provider is reachable.
func TestPodDeletion(t *testing.T) {
	s := newScenario(t)
	t.Run("IgnoresSIGTERM", func(t *testing.T) { s.withT(t).testIgnoresSIGTERM(4) })
	t.Run("FinalizerOnTwin", func(t *testing.T) { s.withT(t).testFinalizerOnTwin() })
	t.Run("ForceDelete", func(t *testing.T) { s.withT(t).testForceDelete() })
	t.Run("ForceDeleteDuringOutage", func(t *testing.T) { s.withT(t).testForceDeleteDuringOutage() })
}

// testIgnoresSIGTERM verifies that the local pod remains for the whole grace period if its container ignores SIGTERM.
func (s *scenario) testIgnoresSIGTERM(grace int64) {
	s.createPod(s.remotePod("stubborn", withGracePeriod(grace), func(pod *corev1.Pod) {
		pod.Annotations = map[string]string{"lab.spillway.dev/ignore-sigterm": ""}
		pod.Spec.Containers[0].Args = []string{"ignore-term"}
	}))
	_, twin := s.awaitRunning("stubborn")
	start := time.Now()
	s.deletePod("stubborn", metav1.DeleteOptions{})

	s.eventually(shortTimeout, "the local pod is deleted", func(ctx context.Context) error {
		err := s.checkPodGone(ctx, "stubborn")
		if err == nil {
			s.must(s.checkTwinTerminated(ctx, twin))
		}
		return err
	})

	elapsed := time.Since(start)
	earliest := time.Duration(grace-1) * time.Second
	if elapsed < earliest {
		s.Errorf("the pod was deleted after %s, but its grace period is %d s", elapsed, grace)
	}
	s.eventually(shortTimeout, "the twin is gone too", func(ctx context.Context) error { return s.checkTwinGone(ctx, twin) })
}

// checkTwinTerminated returns an error if a twin's containers may still be running.
func (s *scenario) checkTwinTerminated(ctx context.Context, twin *corev1.Pod) error {
	current, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Get(ctx, twin.Name, getOptions())
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if current.UID == twin.UID && current.Status.Phase != corev1.PodSucceeded && current.Status.Phase != corev1.PodFailed {
		return fmt.Errorf("its twin %s/%s is still %s", current.Namespace, current.Name, current.Status.Phase)
	}

	return nil
}

// testFinalizerOnTwin holds the twin well beyond its grace period, with no report that its containers have terminated.
func (s *scenario) testFinalizerOnTwin() {
	s.createPod(s.remotePod("held", withGracePeriod(1)))
	_, twin := s.awaitRunning("held")
	s.setTwinFinalizers(twin, "example.org/hold")
	s.deletePod("held", metav1.DeleteOptions{})

	s.eventually(shortTimeout, "the twin is terminating", func(ctx context.Context) error {
		current, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Get(ctx, twin.Name, getOptions())
		if err == nil && current.DeletionTimestamp == nil {
			return fmt.Errorf("it has no deletionTimestamp")
		}
		return err
	})

	framework.Consistently(s, 5*time.Second, "the local pod remains", func(ctx context.Context) error {
		_, err := s.getPod(ctx, "held")
		return err
	})
	s.setTwinFinalizers(twin)

	s.eventually(shortTimeout, "the pod and its twin are deleted", func(ctx context.Context) error {
		if err := s.checkTwinGone(ctx, twin); err != nil {
			return err
		}
		return s.checkPodGone(ctx, "held")
	})
}

func (s *scenario) setTwinFinalizers(twin *corev1.Pod, names ...string) {
	s.Helper()
	list := "null"
	if len(names) > 0 {
		list = fmt.Sprintf("[%q]", names[0])
	}
	_, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Patch(s.ctx, twin.Name, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"finalizers":%s}}`, list), metav1.PatchOptions{})
	s.must(err)
}

func (s *scenario) testForceDelete() {
	s.createPod(s.remotePod("forced"))
	_, twin := s.awaitRunning("forced")
	s.deletePod("forced", forceDeleteOptions())
	s.must(s.checkPodGone(s.ctx, "forced"))
	s.eventually(shortTimeout, "the twin is deleted", func(ctx context.Context) error { return s.checkTwinGone(ctx, twin) })
}

func (s *scenario) testForceDeleteDuringOutage() {
	s.createPod(s.remotePod("cut-off"))
	_, twin := s.awaitRunning("cut-off")
	s.Cleanup(func() { s.must(s.provider.Link().Restore()) })
	s.must(s.provider.Link().Cut(lab.Refuse))
	s.deletePod("cut-off", forceDeleteOptions())
	s.must(s.checkPodGone(s.ctx, "cut-off"))
	framework.Consistently(s, 2*time.Second, "the twin keeps running",
		func(ctx context.Context) error { return s.checkTwinUntouched(ctx, twin) })
	s.must(s.provider.Link().Restore())
	s.eventually(shortTimeout, "the twin is deleted once the provider is reachable",
		func(ctx context.Context) error { return s.checkTwinGone(ctx, twin) })
}

// TestPodDeletion_RealNodes repeats part of TestPodDeletion with real containers, which the provider's kubelet has to
// kill.
func TestPodDeletion_RealNodes(t *testing.T) {
	if missing := realnode.Preflight(); len(missing) > 0 {
		t.Skip(strings.Join(missing, "\n"))
	}

	t.Parallel()
	w, err := newFixture(t.Context(), []lab.ClusterOptions{{Name: east, Simulated: []lab.NodeGroup{{Count: 1}}}, {Name: west, Real: 1}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := w.lab.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	s := newScenarioOn(t, w)
	t.Run("IgnoresSIGTERM", func(t *testing.T) { s.withT(t).testIgnoresSIGTERM(6) })
	t.Run("ForceDelete", func(t *testing.T) { s.withT(t).testForceDelete() })
}
