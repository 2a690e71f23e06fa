//go:build linux

package soak

import (
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/invariants"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxJobDuration lets the Jobs finish while the faults last.
const maxJobDuration = 6 * time.Second

const jobSpec = `spec:
  backoffLimit: %d
  template:
    metadata: {annotations: {` + lab.RunForAnnotation + `: %s}}
    spec: {restartPolicy: Never, containers: [{name: app, image: app}]}`

func (r *round) setUpBatch() error {
	spec := "spec: {when: Always, peers: [{name: " + r.peer + "}]}"
	if err := errors.Join(r.batch.create(), r.batch.apply(policies, policyName, spec)); err != nil {
		return err
	}
	return r.batch.awaitCondition(policies, policyName, v1alpha1.ConditionReady)
}

// startJobs returns when a Job without retries and a Job with one have twins.
func (r *round) startJobs() error {
	const count = 2
	for retries := range count {
		spec := fmt.Sprintf(jobSpec, retries, r.random.between(maxJobDuration/2, maxJobDuration))
		if err := r.batch.apply(jobs, fmt.Sprint("job-", retries), spec); err != nil {
			return err
		}
	}

	if !r.await(stallTimeout, func() bool { return len(r.jobTwins()) >= count }) {
		return errors.New("the Jobs got no twins")
	}
	return nil
}

func (r *round) jobTwins() []*invariants.Pod {
	return slices.DeleteFunc(r.recorder.Objects().Twins, func(twin *invariants.Pod) bool {
		return twin.Annotations[v1alpha1.AnnotationOriginNamespace] != r.batch.name
	})
}

// collectFinishedTwins deletes the twins that have succeeded, as a provider does with the node that they ran on.
func (r *round) collectFinishedTwins() error {
	pause(r.ctx, maxJobDuration+2*time.Second)
	return inParallel(r.jobTwins(), func(twin *invariants.Pod) error {
		if twin.Status.Phase != corev1.PodSucceeded {
			return nil
		}
		return ignoreNotFound(r.clusters[twin.Cluster].Kube.CoreV1().Pods(twin.Namespace).Delete(r.ctx, twin.Name, metav1.DeleteOptions{}))
	})
}
