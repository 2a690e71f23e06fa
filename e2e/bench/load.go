//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Names of the loads.
const (
	loadPlain    = "plain"
	loadFloor    = "floor"
	loadSpillway = "spillway"
	loadOverhead = "overhead" // plain objects in the consumer, the provider and a control at once
)

// The wait for a load's pods to become Ready or be deleted is limited to loadTimeout, plus timeoutPerPod for each pod.
const (
	loadTimeout   = 5 * time.Minute
	timeoutPerPod = 75 * time.Millisecond
)

// maxConcurrentRequests limits the requests that create or delete the objects of a load.
const maxConcurrentRequests = 16

// labelShard keeps the selectors of a load's Deployments apart.
const labelShard = "bench.spillway.dev/shard"

// shard is where an equal part of every load runs.
type shard struct {
	plainNamespace, offloadedNamespace string
	provider                           *benchCluster
	node                               string // the provider's virtual node
}

// placement is where a load creates one Deployment.
type placement struct {
	cluster   *benchCluster
	namespace string
	node      string // empty: the scheduler chooses among the cluster's own nodes
	shard     int    // index in testbed.shards
}

func (b *testbed) placements(load string) []placement {
	var all []placement
	for i, s := range b.shards {
		consumer := b.consumer
		provider := s.provider
		if len(b.controls) > 0 {
			consumer = b.controls[0]
			provider = b.controls[len(b.controls)-1]
		}

		switch load {
		case loadPlain:
			all = append(all, placement{provider, s.plainNamespace, "", i})
		case loadFloor:
			all = append(all, placement{consumer, s.plainNamespace, "", i}, placement{provider, s.plainNamespace, "", i})
		case loadOverhead:
			for _, c := range append(b.clusters(), consumer) {
				all = append(all, placement{c, s.plainNamespace, "", i})
			}
		case loadSpillway, loadAlways, loadBurst, loadLate:
			all = append(all, placement{b.consumer, s.offloadedNamespace, s.node, i})
		default:
			panic("bench: no such load: " + load)
		}
	}

	return all
}

// replicas returns how many of a load's n pods belong to a placement.
func (b *testbed) replicas(p placement, n int) int {
	return (n + len(b.shards) - 1 - p.shard) / len(b.shards)
}

func (p placement) deploymentName(load string) string { return fmt.Sprintf("%s-%d", load, p.shard) }

func (b *testbed) isOffloaded(load string) bool { return b.placements(load)[0].node != "" }

// forEachPlacement calls fn concurrently for all placements of a load.
func (b *testbed) forEachPlacement(ctx context.Context, load string, fn func(context.Context, placement) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentRequests)
	for _, p := range b.placements(load) {
		g.Go(func() error { return fn(ctx, p) })
	}
	return g.Wait()
}

// startLoad creates a Deployment for each placement of a load of n pods and returns the time until all pods were Ready.
func (b *testbed) startLoad(ctx context.Context, load string, n int) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()

	start := time.Now()
	err := b.forEachPlacement(ctx, load, func(ctx context.Context, p placement) error {
		deployments := p.cluster.client.AppsV1().Deployments(p.namespace)
		if _, err := deployments.Create(ctx, b.deployment(load, p, b.replicas(p, n)), metav1.CreateOptions{}); err != nil {
			return fmt.Errorf("create a Deployment: %w", err)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}

	want := b.podsByCluster(load, n)
	end, err := b.waitForAll(load, func(s *benchCluster) (time.Time, error) { return s.tracker.waitReady(ctx, load, want[s]) })
	if errors.Is(err, context.DeadlineExceeded) {
		for _, c := range append(b.allClusters(), b.controls...) {
			err = fmt.Errorf("%w%s", err, describeUnreadyPods(context.WithoutCancel(ctx), c.client, load))
		}
	}
	return end.Sub(start), err
}

// deletion holds the times from the deletion of a load until no pod was left in any cluster, and until no token Secret
// was left either.
type deletion struct{ pods, secrets time.Duration }

// deleteLoad deletes the load's Deployments, and waits until its pods and all token Secrets are gone.
func (b *testbed) deleteLoad(ctx context.Context, load string) (deletion, error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()

	start := time.Now()
	if err := b.deleteDeployments(ctx, load); err != nil {
		return deletion{}, err
	}

	podsGone, err := b.waitForAll(load, func(s *benchCluster) (time.Time, error) { return s.tracker.waitGone(ctx, load) })
	secretsGone := podsGone
	if err == nil && b.isOffloaded(load) && b.lab != nil {
		secretsGone, err = b.provider.waitTokenSecretsGone(ctx, podsGone)
	}
	return deletion{podsGone.Sub(start), secretsGone.Sub(start)}, err
}

func (b *testbed) deleteDeployments(ctx context.Context, load string) error {
	background := metav1.DeletePropagationBackground
	return b.forEachPlacement(ctx, load, func(ctx context.Context, p placement) error {
		deployments := p.cluster.client.AppsV1().Deployments(p.namespace)
		if err := deployments.Delete(ctx, p.deploymentName(load), metav1.DeleteOptions{PropagationPolicy: &background}); err != nil {
			return fmt.Errorf("delete the Deployment: %w", err)
		}
		return nil
	})
}

// podsByCluster returns how many pods of a load of n must become Ready in each cluster.
func (b *testbed) podsByCluster(load string, n int) map[*benchCluster]int {
	pods := map[*benchCluster]int{}
	for _, p := range b.placements(load) {
		pods[p.cluster] += b.replicas(p, n)
		if p.node != "" && b.lab != nil { // the provider's tracker reads the token Secrets
			pods[b.shards[p.shard].provider] += b.replicas(p, n)
		}
	}
	return pods
}

// waitForAll calls wait for each cluster and returns the latest of the times.
func (b *testbed) waitForAll(load string, wait func(*benchCluster) (time.Time, error)) (time.Time, error) {
	var last time.Time
	for _, s := range append(b.allClusters(), b.controls...) {
		at, err := wait(s)
		if err != nil {
			return last, fmt.Errorf("load %s: %w", load, err)
		}
		if at.After(last) {
			last = at
		}
	}

	return last, nil
}

func (b *testbed) deployment(load string, p placement, n int) *appsv1.Deployment {
	replicas := int32(n)
	spec := b.podSpec(p)
	if load != loadSpillway {
		spec.Tolerations = nil // left to the load's policy, if it has one
	}

	labels := map[string]string{labelLoad: load, labelShard: strconv.Itoa(p.shard)}
	return &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: p.deploymentName(load), Labels: labels},
		Spec: appsv1.DeploymentSpec{
			Replicas: &replicas,
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: spec},
		},
	}
}

// podSpec returns a spec with one small container. On the virtual node it tolerates all taints, so that any offloader
// can be measured.
func (b *testbed) podSpec(p placement) corev1.PodSpec {
	spec := corev1.PodSpec{Containers: []corev1.Container{{
		Name: "app", Image: b.image,
		Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{
			corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("16Mi"),
		}},
	}}}

	if b.noTokens {
		spec.AutomountServiceAccountToken = new(false)
	}

	if p.node != "" {
		named := corev1.NodeSelectorRequirement{Key: metav1.ObjectNameField, Operator: corev1.NodeSelectorOpIn, Values: []string{p.node}}
		spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{named}}},
		}}}
		spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	}
	return spec
}

// measureSinglePod creates one bare pod and returns the time until it was Ready. It deletes the pod before it returns.
func (b *testbed) measureSinglePod(ctx context.Context, load string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()

	label := "one-" + load
	p := b.placements(load)[0]
	pods := p.cluster.client.CoreV1().Pods(p.namespace)
	start := time.Now()

	pod, err := pods.Create(ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{GenerateName: label + "-", Labels: map[string]string{labelLoad: label}}, Spec: b.podSpec(p),
	}, metav1.CreateOptions{})
	if err != nil {
		return 0, fmt.Errorf("create a pod: %w", err)
	}

	want := b.podsByCluster(load, 1)
	ready, err := b.waitForAll(label, func(s *benchCluster) (time.Time, error) { return s.tracker.waitReady(ctx, label, want[s]) })
	if err != nil {
		return 0, err
	}
	if err := pods.Delete(ctx, pod.Name, metav1.DeleteOptions{}); err != nil {
		return 0, fmt.Errorf("delete pod %s: %w", pod.Name, err)
	}

	_, err = b.waitForAll(label, func(s *benchCluster) (time.Time, error) { return s.tracker.waitGone(ctx, label) })
	return ready.Sub(start), err
}
