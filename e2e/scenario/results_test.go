//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/internal/rules/twinresult"
	"github.com/spillway-dev/spillway/internal/runtime/eviction"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestResultCrossesOutage lets twins finish and removes them while the link is cut. Home's controller restarts, so no
// watch can deliver their results. The Job completes with one run, and the failed pod keeps its exit code.
func TestResultCrossesOutage(t *testing.T) {
	s := newScenario(t)
	s.createRemoteJob("work", 1, 1, 0)
	s.createPod(s.remotePod("fails", restartNever))
	s.createPod(s.remotePod("stays", restartNever))
	_, worker := s.awaitRunning(s.awaitSingleJobPod("work"))
	_, fails := s.awaitRunning("fails")
	_, stays := s.awaitRunning("stays")

	link := s.provider.Link()
	s.Cleanup(func() { s.must(link.Restore()) })
	s.must(link.Cut(lab.Refuse))
	s.finishTwin(worker, corev1.PodSucceeded, 0)
	s.finishTwin(fails, corev1.PodFailed, 3)
	s.finishTwin(stays, corev1.PodSucceeded, 0)
	s.drainFinishedTwin(worker)
	s.drainFinishedTwin(fails)
	s.must(s.consumer.spillwayd.Restart())
	s.must(link.Restore())

	s.awaitExit(worker.Name, corev1.PodSucceeded, 0)
	s.awaitExit("fails", corev1.PodFailed, 3)
	s.awaitExit("stays", corev1.PodSucceeded, 0)
	s.eventually(shortTimeout, "the Job is complete", func(ctx context.Context) error {
		job, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Get(ctx, "work", getOptions())
		if err == nil && (job.Status.CompletionTime == nil || job.Status.Failed > 0) {
			return fmt.Errorf("its status is %+v", job.Status)
		}
		return err
	})
	s.awaitSingleJobPod("work")

	s.eventually(shortTimeout, "the remaining twin needs no record", func(ctx context.Context) error {
		twin, err := s.getTwin(ctx, originUID(stays))
		if err == nil && metav1.HasAnnotation(twin.ObjectMeta, v1alpha1.AnnotationKeepResult) {
			return fmt.Errorf("its annotations are %v", twin.Annotations)
		}
		return err
	})
	s.eventually(longTimeout, "the node is Ready", func(ctx context.Context) error { return s.checkNodeReady(ctx, corev1.ConditionTrue) })
}

// finishTwin reports the exit of a twin's only container, as its kubelet would.
func (s *scenario) finishTwin(twin *corev1.Pod, phase corev1.PodPhase, exitCode int32) {
	s.Helper()
	patch := fmt.Appendf(nil, `{"status":{"phase":%q,"containerStatuses":[{"name":%q,"state":{"terminated":{"exitCode":%d}}}]}}`,
		phase, twin.Spec.Containers[0].Name, exitCode)
	_, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Patch(s.ctx, twin.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	s.must(err)
}

// drainFinishedTwin evicts a twin, which must be gone at once, and waits for its record.
func (s *scenario) drainFinishedTwin(twin *corev1.Pod) {
	s.Helper()
	s.must(eviction.Evict(s.ctx, s.provider.Kube, twin, nil))
	s.must(s.checkTwinGone(s.ctx, twin))

	uid := originUID(twin)
	s.eventually(shortTimeout, "the result of "+twin.Name+" is recorded", func(ctx context.Context) error {
		cm, err := s.provider.Kube.CoreV1().ConfigMaps(twin.Namespace).Get(ctx, twinresult.ConfigMapName(uid), getOptions())
		if err == nil && cm.Data[string(uid)] == "" {
			return fmt.Errorf("the records are %v", cm.Data)
		}
		return err
	})
}

// awaitExit waits until a pod reports the exit of its only container, and no disruption.
func (s *scenario) awaitExit(name string, phase corev1.PodPhase, exitCode int32) {
	s.Helper()
	s.eventually(longTimeout, "pod "+name+" reports its result", func(ctx context.Context) error {
		pod, err := s.getPod(ctx, name)
		if err != nil {
			return err
		}

		exit := pod.Status.ContainerStatuses[0].State.Terminated
		if pod.Status.Phase != phase || exit == nil || exit.ExitCode != exitCode || isConditionTrue(pod, corev1.DisruptionTarget) {
			return fmt.Errorf("it is %s with the exit %v and %s", pod.Status.Phase, exit, describeConditions(pod))
		}
		return nil
	})
}
