//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"

	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const pollInterval = 200 * time.Millisecond

// objectStage creates one object for each placement of a load.
type objectStage struct {
	name   string
	create func(context.Context, placement) error
	// count returns a number that grows by one when an object, or its copy, is usable in a cluster.
	count func(context.Context, *benchCluster) (int, error)
}

// measureNamespaces gives the testbed one shard per namespace, and measures the stages that precede the pods.
func (s *scaleRunner) measureNamespaces(ctx context.Context, p *point) error {
	b := s.testbed
	if err := b.raiseNamespaceLimit(ctx); err != nil {
		return err
	}

	b.shards = nil
	for i := range p.Size {
		b.shards = append(b.shards, shard{fmt.Sprintf("%s-%d", plainNamespace, i), fmt.Sprintf("%s-%d", offloadedNamespace, i), b.provider, b.node})
	}

	for _, stage := range []objectStage{{stageEmpty, createNamespace, countServiceAccounts}, {stageServices, createService, countServices}} {
		if err := s.measureStage(p, stage.name, func(load string) (sample, error) { return s.runObjects(ctx, stage, load) }); err != nil {
			return err
		}
	}
	return nil
}

func (b *testbed) raiseNamespaceLimit(ctx context.Context) error {
	peerings, err := peeringclient.New(b.provider.labCluster.Config())
	if err != nil {
		return fmt.Errorf("create a client for %s: %w", providerName, err)
	}
	patch := fmt.Appendf(nil, `{"spec":{"share":{"maxNamespaces":%d}}}`, maxNamespaces)
	if _, err := peerings.Patch(ctx, consumerName, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return fmt.Errorf("raise the tenant's limit of namespaces: %w", err)
	}
	return nil
}

// runObjects measures one load of a stage. The objects stay.
func (s *scaleRunner) runObjects(ctx context.Context, stage objectStage, load string) (sample, error) {
	b := s.testbed
	out := sample{Load: load}
	if err := b.settle(ctx); err != nil {
		return out, err
	}

	meter, err := b.startMeter(ctx, load)
	if err != nil {
		return out, err
	}

	stopProfile := s.profiler.startCPU(ctx, "start")
	before := b.snapshotCPU()
	took, err := b.createObjects(ctx, stage, load)
	out.ReadySeconds = took.Seconds()
	out.OtherCores = b.otherCoresSince(before, took)
	if err := errors.Join(err, stopProfile()); err != nil {
		return out, err
	}
	if err := b.settle(ctx); err != nil {
		return out, err
	}
	if out.Whole, err = meter.read(ctx); err != nil {
		return out, err
	}

	if out.WorkingSetMiB, err = b.workingSets(); err != nil {
		return out, err
	}
	if out.Watches, err = b.addedWatches(ctx); err != nil {
		return out, err
	}
	return out, s.profiler.saveHeap(ctx)
}

// createObjects returns the time until both clusters have one more usable object for each shard.
func (b *testbed) createObjects(ctx context.Context, stage objectStage, load string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()

	before := map[*benchCluster]int{}
	for _, s := range b.clusters() {
		var err error
		if before[s], err = stage.count(ctx, s); err != nil {
			return 0, err
		}
	}

	start := time.Now()
	if err := b.forEachPlacement(ctx, load, stage.create); err != nil {
		return 0, err
	}

	interval := max(pollInterval/10, time.Duration(len(b.shards))*time.Millisecond/2) // longer lists cost more CPU
	for _, s := range b.clusters() {
		var added int
		err := wait.PollUntilContextCancel(ctx, interval, true, func(ctx context.Context) (bool, error) {
			now, err := stage.count(ctx, s)
			added = now - before[s]
			return added >= len(b.shards), err
		})
		if err != nil {
			return 0, fmt.Errorf("%s has %d of %d objects: %w", s.labCluster.Name(), added, len(b.shards), err)
		}
	}

	if stage.name == stageEmpty && load == loadSpillway {
		if err := b.waitForTenantNamespaces(ctx, interval); err != nil {
			return 0, err
		}
	}
	return time.Since(start), nil
}

// waitForTenantNamespaces waits until the provider's Peering lists one namespace for each shard.
func (b *testbed) waitForTenantNamespaces(ctx context.Context, interval time.Duration) error {
	peerings, err := peeringclient.New(b.provider.labCluster.Config())
	if err != nil {
		return fmt.Errorf("create a client for %s: %w", providerName, err)
	}

	var listed int
	err = wait.PollUntilContextCancel(ctx, interval, true, func(ctx context.Context) (bool, error) {
		p, err := peerings.Get(ctx, consumerName, metav1.GetOptions{})
		if err == nil && p.Status.Tenant != nil {
			listed = len(p.Status.Tenant.Namespaces)
		}
		return listed >= len(b.shards), err
	})
	if err != nil {
		return fmt.Errorf("the tenant has %d of %d namespaces: %w", listed, len(b.shards), err)
	}

	return nil
}

// createNamespace creates the namespace of a placement, and opens it if the placement is on a virtual node.
func createNamespace(ctx context.Context, p placement) error {
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: p.namespace}}
	if p.node != "" {
		namespace.Labels = map[string]string{labelOffload: offloadEnabled}
	}
	if _, err := p.cluster.client.CoreV1().Namespaces().Create(ctx, namespace, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create namespace %s: %w", p.namespace, err)
	}
	return nil
}

// countServiceAccounts counts the namespaces that have their default ServiceAccount, and so accept pods.
func countServiceAccounts(ctx context.Context, s *benchCluster) (int, error) {
	list, err := s.client.CoreV1().ServiceAccounts(metav1.NamespaceAll).List(ctx, cachedByName("default"))
	if err != nil {
		return 0, fmt.Errorf("list ServiceAccounts: %w", err)
	}
	return len(list.Items), nil
}

const serviceName = "bench"

// createService creates a Service that selects no pod, so that the stage of pods measures no EndpointSlice updates.
func createService(ctx context.Context, p placement) error {
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: serviceName},
		Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": serviceName}, Ports: []corev1.ServicePort{{Port: 80}}},
	}
	if _, err := p.cluster.client.CoreV1().Services(p.namespace).Create(ctx, service, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create a Service in %s: %w", p.namespace, err)
	}
	return nil
}

func countServices(ctx context.Context, s *benchCluster) (int, error) {
	list, err := s.client.CoreV1().Services(metav1.NamespaceAll).List(ctx, cachedByName(serviceName))
	if err != nil {
		return 0, fmt.Errorf("list Services: %w", err)
	}
	return len(list.Items), nil
}

// cachedByName selects objects by name from the API server's cache.
func cachedByName(name string) metav1.ListOptions {
	return metav1.ListOptions{ResourceVersion: "0", FieldSelector: metav1.ObjectNameField + "=" + name}
}
