//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Names of the loads that have an OffloadPolicy, and of their policies.
const (
	loadAlways = "always" // when: Always
	loadBurst  = "burst"  // when: Burst with after: 0s, as are the following
	loadLate   = "late"   // one pod that follows a wave
	loadJob    = "job"
)

const (
	firstWavePods = 60
	// The Job runs jobPods pods for jobPodDuration each, jobParallelism at a time. Home has capacity for jobPodsAtHome.
	jobPods           = 200
	jobParallelism    = 50
	jobPodsAtHome     = 10
	jobPodDuration    = "3s"
	burstPollInterval = 200 * time.Millisecond
)

// runBursts measures pods that the placer sends to the peer. It has clusters of its own, because the informers that a
// burst policy starts run until spillwayd exits, and would add to the cost of the other loads.
func (s *runner) runBursts(ctx context.Context) error {
	b := s.testbed
	out := &burstResult{Pods: s.options.maxPods(), ReadySeconds: map[string]map[int]float64{loadAlways: {}, loadBurst: {}}}
	if err := b.createPolicies(ctx); err != nil {
		return err
	}

	loads := []string{loadAlways, loadBurst}
	for _, load := range loads { // a warm-up
		if _, err := s.runJob(ctx, job{load, min(firstWavePods, out.Pods), 0}); err != nil {
			return err
		}
	}

	for round := 1; round <= s.options.rounds; round++ {
		for _, load := range loads {
			sample, err := s.runJobWithRetry(ctx, job{load, out.Pods, 0})
			if err != nil {
				return err
			}
			out.ReadySeconds[load][round] = sample.ReadySeconds
			out.OtherCores = max(out.OtherCores, sample.OtherCores)
			s.logger.printf("round %d of %d: %4d pods, %-8s  Ready after %6.2f s%s", round, s.options.rounds, out.Pods, load,
				sample.ReadySeconds, noiseSuffix(sample.OtherCores))
		}
		slices.Reverse(loads)
	}

	s.logger.printf("a second wave, and a Job")
	if err := b.measureSecondWave(ctx, out); err != nil {
		return err
	}

	s.result.Burst = out
	return b.measureJobs(ctx, out)
}

// createPolicies creates one policy for each load, and waits until they apply to new pods.
func (b *testbed) createPolicies(ctx context.Context) error {
	policies, err := peeringclient.NewPolicies(b.consumer.labCluster.Config())
	if err != nil {
		return fmt.Errorf("create a client for OffloadPolicies: %w", err)
	}

	for _, load := range []string{loadAlways, loadBurst, loadLate, loadJob} {
		spec := v1alpha1.OffloadPolicySpec{
			When: v1alpha1.OffloadAlways, PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{labelLoad: load}},
		}
		if load != loadAlways {
			spec.When = v1alpha1.OffloadBurst
			spec.Burst = &v1alpha1.Burst{After: &metav1.Duration{}}
		}

		policy := &v1alpha1.OffloadPolicy{ObjectMeta: metav1.ObjectMeta{Name: load}, Spec: spec}
		if _, err := policies(offloadedNamespace).Create(ctx, policy, metav1.CreateOptions{}); err != nil {
			return fmt.Errorf("create OffloadPolicy %s: %w", load, err)
		}
	}

	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: loadAlways, Labels: map[string]string{labelLoad: loadAlways}}, Spec: b.podSpec(placement{}),
	}
	pods := b.consumer.client.CoreV1().Pods(offloadedNamespace)
	dryRun := metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}

	err = wait.PollUntilContextTimeout(ctx, burstPollInterval, loadTimeout, true, func(ctx context.Context) (bool, error) {
		steered, err := pods.Create(ctx, pod, dryRun)
		// A new namespace has no ServiceAccount yet.
		return err == nil && steered.Annotations[v1alpha1.AnnotationPolicy] != "", nil
	})
	if err != nil {
		return fmt.Errorf("wait until the webhook applies OffloadPolicy %s: %w", loadAlways, err)
	}
	return nil
}

// measureSecondWave measures one pod that is created as soon as a wave is Ready, and a plain pod for comparison.
func (b *testbed) measureSecondWave(ctx context.Context, out *burstResult) error {
	var plain, late time.Duration
	err := b.settle(ctx)
	if err != nil {
		return err
	}
	if plain, err = b.startLoad(ctx, loadPlain, 1); err != nil {
		return err
	}
	if _, err = b.startLoad(ctx, loadBurst, firstWavePods); err != nil {
		return err
	}
	if late, err = b.startLoad(ctx, loadLate, 1); err != nil {
		return err
	}

	out.PlainPodSeconds = plain.Seconds()
	out.SecondWaveSeconds = late.Seconds()
	for _, load := range []string{loadPlain, loadLate} {
		if err := b.deleteDeployments(ctx, load); err != nil {
			return err
		}
	}

	_, err = b.deleteLoad(ctx, loadBurst) // last, because it waits for the token Secrets of all loads
	return err
}

// measureJobs runs a Job in the provider alone, and then in the consumer, where most of its pods have to overflow.
func (b *testbed) measureJobs(ctx context.Context, out *burstResult) error {
	nodes, err := b.consumer.client.CoreV1().Nodes().List(ctx, metav1.ListOptions{
		LabelSelector: "!" + v1alpha1.LabelPeer, FieldSelector: "spec.unschedulable=false",
	})
	if err != nil {
		return fmt.Errorf("list the consumer's nodes: %w", err)
	}

	home := &nodes.Items[0]
	spec := b.podSpec(placement{})
	spec.RestartPolicy = corev1.RestartPolicyNever
	cpu := home.Status.Allocatable.Cpu().MilliValue() * 2 / (2*jobPodsAtHome + 1) // leaves half a pod for DaemonSets
	spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = *resource.NewMilliQuantity(cpu, resource.DecimalSI)
	if out.PlainJobSeconds, err = b.runJobToCompletion(ctx, placement{cluster: b.provider, namespace: plainNamespace}, spec); err != nil {
		return err
	}

	// One node is all that the pods may use at home.
	spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{
			{MatchFields: []corev1.NodeSelectorRequirement{
				{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{home.Name}},
			}},
			{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: v1alpha1.LabelPeer, Operator: corev1.NodeSelectorOpExists}}},
		},
	}}}

	if out.JobSeconds, err = b.runJobToCompletion(ctx, placement{cluster: b.consumer, namespace: offloadedNamespace}, spec); err != nil {
		return err
	}

	inPeer, err := b.consumer.client.CoreV1().Pods(offloadedNamespace).List(ctx, metav1.ListOptions{
		LabelSelector: batchv1.JobNameLabel + "=" + loadJob, FieldSelector: "spec.nodeName=" + b.node,
	})
	if err != nil {
		return fmt.Errorf("list the Job's pods: %w", err)
	}

	out.JobPodsInPeer = len(inPeer.Items)
	return nil
}

// runJobToCompletion returns the seconds until all pods of a new Job have succeeded. It does not delete them.
func (b *testbed) runJobToCompletion(ctx context.Context, p placement, spec corev1.PodSpec) (float64, error) {
	if err := b.settle(ctx); err != nil {
		return 0, err
	}

	jobs := p.cluster.client.BatchV1().Jobs(p.namespace)
	start := time.Now()
	_, err := jobs.Create(ctx, &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: loadJob}, Spec: batchv1.JobSpec{
		Completions: new(int32(jobPods)), Parallelism: new(int32(jobParallelism)),
		Template: corev1.PodTemplateSpec{Spec: spec, ObjectMeta: metav1.ObjectMeta{
			Labels: map[string]string{labelLoad: loadJob}, Annotations: map[string]string{lab.RunForAnnotation: jobPodDuration},
		}},
	}}, metav1.CreateOptions{})
	if err != nil {
		return 0, fmt.Errorf("create a Job in %s: %w", p.namespace, err)
	}

	err = wait.PollUntilContextTimeout(ctx, burstPollInterval, loadTimeout, false, func(ctx context.Context) (bool, error) {
		job, err := jobs.Get(ctx, loadJob, metav1.GetOptions{})
		return err == nil && job.Status.Succeeded >= jobPods, err
	})
	if err != nil {
		return 0, fmt.Errorf("wait for the Job in %s: %w", p.namespace, err)
	}
	return time.Since(start).Seconds(), nil
}
