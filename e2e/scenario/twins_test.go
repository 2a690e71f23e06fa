//go:build linux

package scenario

import (
	"context"
	"fmt"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// TestTwinDeletedByProvider deletes twins in the provider. A bare pod with restartPolicy Always gets a new twin and keeps
// its UID, and one with Never fails with DisruptionTarget. A Job that ignores disruptions counts no failure.
func TestTwinDeletedByProvider(t *testing.T) {
	s := newScenario(t)
	s.createPod(s.remotePod("always"))
	s.createPod(s.remotePod("never", restartNever))
	s.createRemoteJob("work", 1, 1, time.Hour)
	always, alwaysTwin := s.awaitRunning("always")
	_, neverTwin := s.awaitRunning("never")
	worker := s.awaitSingleJobPod("work")
	_, workerTwin := s.awaitRunning(worker)

	for _, twin := range []*corev1.Pod{alwaysTwin, neverTwin, workerTwin} {
		s.must(s.provider.Kube.CoreV1().Pods(twin.Namespace).Delete(s.ctx, twin.Name, metav1.DeleteOptions{}))
	}
	s.eventually(shortTimeout, "the twin is recreated", func(ctx context.Context) error {
		twin, err := s.getTwin(ctx, always.UID)
		if err != nil {
			return err
		}
		if twin.UID == alwaysTwin.UID {
			return fmt.Errorf("the old twin still exists: deletionTimestamp %v", twin.DeletionTimestamp)
		}
		return checkReady(twin)
	})
	current, _ := s.awaitRunning("always")
	if current.UID != always.UID {
		t.Errorf("the local pod's UID changed from %s to %s", always.UID, current.UID)
	}
	s.eventually(shortTimeout, "pod never is Failed", func(ctx context.Context) error { return s.checkDisrupted(ctx, "never") })
	s.eventually(shortTimeout, "the Job creates a replacement", func(ctx context.Context) error {
		pods, err := s.listJobPods(ctx, "work")
		if err != nil {
			return err
		}
		for i := range pods {
			if pods[i].Name != worker && checkReady(&pods[i]) == nil {
				return nil
			}
		}
		return fmt.Errorf("none of %d pods is a running replacement", len(pods))
	})
	job, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Get(s.ctx, "work", getOptions())
	s.must(err)
	if job.Status.Failed > 0 {
		t.Errorf("the Job has counted %d failures", job.Status.Failed)
	}
}

// checkDisrupted returns an error unless a pod is Failed with DisruptionTarget.
func (s *scenario) checkDisrupted(ctx context.Context, name string) error {
	pod, err := s.getPod(ctx, name)
	if err != nil {
		return err
	}
	c := findCondition(pod, corev1.DisruptionTarget)
	if pod.Status.Phase != corev1.PodFailed || c == nil || c.Status != corev1.ConditionTrue || c.Reason != "DeletionByProvider" {
		return fmt.Errorf("pod %s is %s with DisruptionTarget %v", name, pod.Status.Phase, c)
	}
	return nil
}

// createRemoteJob creates a Job on the virtual node. Each pod runs for duration, or forever if that is 0.
func (s *scenario) createRemoteJob(name string, completions, parallelism int32, duration time.Duration) {
	s.Helper()
	spec := remoteSpec()
	annotations := runFor(duration)
	spec.RestartPolicy = corev1.RestartPolicyNever
	if duration == 0 {
		annotations = nil
	}

	_, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Create(s.ctx, &batchv1.Job{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: s.ns},
		Spec: batchv1.JobSpec{
			Completions: &completions, Parallelism: &parallelism,
			PodFailurePolicy: &batchv1.PodFailurePolicy{Rules: []batchv1.PodFailurePolicyRule{{Action: batchv1.PodFailurePolicyActionIgnore,
				OnPodConditions: []batchv1.PodFailurePolicyOnPodConditionsPattern{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue}},
			}}},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Annotations: annotations}, Spec: spec},
		},
	}, metav1.CreateOptions{})
	s.must(err)
}

func (s *scenario) listJobPods(ctx context.Context, job string) ([]corev1.Pod, error) {
	list, err := s.consumer.Kube.CoreV1().Pods(s.ns).List(ctx, metav1.ListOptions{LabelSelector: batchv1.JobNameLabel + "=" + job})
	if err != nil {
		return nil, err
	}
	return list.Items, nil
}

func (s *scenario) awaitSingleJobPod(job string) (name string) {
	s.Helper()
	s.eventually(shortTimeout, "Job "+job+" has a pod", func(ctx context.Context) error {
		pods, err := s.listJobPods(ctx, job)
		if err == nil && len(pods) != 1 {
			return fmt.Errorf("it has %d", len(pods))
		}
		if err == nil {
			name = pods[0].Name
		}
		return err
	})
	return name
}

// TestOrphans verifies that a twin is deleted if and only if its local pod is known to be gone.
func TestOrphans(t *testing.T) {
	s := newScenario(t)
	s.createPod(s.remotePod("kept"))
	s.createPod(s.remotePod("orphan"))
	_, kept := s.awaitRunning("kept")
	_, orphan := s.awaitRunning("orphan")
	twins := s.provider.Kube.CoreV1().Pods(kept.Namespace)

	// While spillwayd is down, delete a local pod and create two fake twins, one of them for another consumer.
	s.must(s.consumer.spillwayd.Kill())
	s.deletePod("orphan", forceDeleteOptions())
	fake := s.fakeTwin("invented", s.consumer.id)
	foreign := s.fakeTwin("strangers", "another-consumer")
	for _, pod := range []*corev1.Pod{fake, foreign} {
		_, err := twins.Create(s.ctx, pod, metav1.CreateOptions{})
		s.must(err)
	}
	s.must(s.consumer.spillwayd.Restart())
	for _, name := range []string{"orphan", "invented"} {
		s.eventually(shortTimeout, "twin "+name+" is deleted", func(ctx context.Context) error {
			if _, err := twins.Get(ctx, name, getOptions()); !apierrors.IsNotFound(err) {
				return fmt.Errorf("it still exists: %v", err)
			}
			return nil
		})
	}
	_ = orphan

	// An outage of the consumer's API server does not mean that its pods are gone.
	s.must(s.consumer.Kill(s.ctx, lab.APIServer))
	framework.Consistently(s, 4*time.Second, "the twin remains while the consumer's API server is down", func(ctx context.Context) error {
		return s.checkTwinUntouched(ctx, kept)
	})
	s.must(s.consumer.Restart(s.ctx, lab.APIServer))
	s.ensureSpillwaydRunning(s.consumer)
	s.createPod(s.remotePod("canary")) // once it runs, spillwayd has relisted all pods
	s.eventually(longTimeout, "a new pod runs", func(ctx context.Context) error {
		pod, err := s.getPod(ctx, "canary")
		if err != nil {
			return err
		}
		return checkReady(pod)
	})
	s.must(s.checkTwinUntouched(s.ctx, kept))
	if _, err := twins.Get(s.ctx, "strangers", getOptions()); err != nil {
		t.Errorf("a twin of another consumer: %v", err)
	}
	s.must(twins.Delete(s.ctx, "strangers", forceDeleteOptions()))
}

// checkTwinUntouched returns an error if a twin was deleted or replaced, or is not Ready.
func (s *scenario) checkTwinUntouched(ctx context.Context, twin *corev1.Pod) error {
	current, err := s.provider.Kube.CoreV1().Pods(twin.Namespace).Get(ctx, twin.Name, getOptions())
	if err != nil {
		return err
	}
	if current.UID != twin.UID {
		return fmt.Errorf("its UID changed from %s to %s", twin.UID, current.UID)
	}
	return checkReady(current)
}

// fakeTwin returns a pod with the labels and annotations of a twin whose local pod never existed.
func (s *scenario) fakeTwin(name, origin string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Name:   name,
			Labels: map[string]string{v1alpha1.LabelOrigin: origin, v1alpha1.LabelNode: nodeName},
			Annotations: map[string]string{
				v1alpha1.AnnotationOriginUID: "00000000-0000-0000-0000-000000000000", v1alpha1.AnnotationOriginNamespace: s.ns,
			},
		},
		Spec: corev1.PodSpec{Containers: remoteSpec().Containers, PriorityClassName: v1alpha1.TenantPriorityClass,
			AutomountServiceAccountToken: new(false)},
	}
}

// ensureSpillwaydRunning restarts spillwayd if it has exited, as a Deployment would, and waits until it is the leader.
// spillwayd exits when its API server is down.
func (s *scenario) ensureSpillwaydRunning(cluster *testCluster) {
	s.Helper()
	if !cluster.spillwayd.Running() {
		s.must(cluster.spillwayd.Restart())
	}
	s.eventually(longTimeout, "spillwayd of cluster "+cluster.Name()+" is the leader", cluster.checkLeader)
}
