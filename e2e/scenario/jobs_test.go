//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/eviction"
)

// TestJobPodEvicted verifies that an evicted Job pod in a peer behaves like one at home: it is deleted and the Job
// replaces it. A finalizer keeps such a pod until the Job controller has counted its terminal phase.
func TestJobPodEvicted(t *testing.T) {
	s := newScenario(t)
	s.createRemoteJob("away", 1, 1, 0)
	name := s.awaitSingleJobPod("away")
	pod, twin := s.awaitRunning(name)
	if len(pod.Finalizers) == 0 {
		t.Fatalf("pod %s has no finalizer, so the test would prove nothing", name)
	}

	s.must(eviction.Evict(s.ctx, s.consumer.Kube, pod, nil))
	s.eventually(shortTimeout, "the pod and its twin are gone", func(ctx context.Context) error {
		return errors.Join(s.checkPodGone(ctx, name), s.checkTwinGone(ctx, twin))
	})

	s.eventually(shortTimeout, "a replacement runs", func(ctx context.Context) error {
		pods, err := s.listJobPods(ctx, "away")
		if err != nil || len(pods) != 1 {
			return errors.Join(err, fmt.Errorf("found %d pods", len(pods)))
		}
		return checkReady(&pods[0])
	})

	job, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Get(s.ctx, "away", getOptions())
	s.must(err)
	for _, c := range job.Status.Conditions {
		if c.Type == batchv1.JobFailed && c.Status == corev1.ConditionTrue {
			t.Errorf("the Job has failed: %s", c.Message)
		}
	}
}
