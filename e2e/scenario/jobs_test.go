//go:build linux

package scenario

import (
	"context"
	"errors"
	"fmt"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/eviction"
)

// TestJobPodEvicted: Kubernetes keeps a pod of a Job until the Job has counted how it ended. One that is evicted while it runs in a peer ends as
// one at home: it goes, and the Job makes another.
func TestJobPodEvicted(t *testing.T) {
	s := begin(t)
	s.job("away", 1, 1, 0)
	name := s.onlyPodOf("away")
	pod, twin := s.running(name)
	if len(pod.Finalizers) == 0 {
		t.Fatalf("pod %s has no finalizer: this shows nothing", name)
	}
	s.check(eviction.Evict(s.ctx, s.consumer.Kube, pod, nil))
	s.eventually(soon, "it is gone", func(ctx context.Context) error { return errors.Join(s.gone(ctx, name), s.twinGone(ctx, twin)) })
	s.eventually(soon, "another runs", func(ctx context.Context) error {
		pods, err := s.podsOf(ctx, "away")
		if err != nil || len(pods) != 1 {
			return errors.Join(err, fmt.Errorf("there are %d pods", len(pods)))
		}
		return ready(&pods[0])
	})
	job, err := s.consumer.Kube.BatchV1().Jobs(s.ns).Get(s.ctx, "away", getOptions())
	s.check(err)
	for _, c := range job.Status.Conditions {
		if c.Type == batchv1.JobFailed && c.Status == corev1.ConditionTrue {
			t.Errorf("the Job has failed: %s", c.Message)
		}
	}
}
