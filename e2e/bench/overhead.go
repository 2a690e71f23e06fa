//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
)

const (
	// overheadObjects is the number of pods in a measurement of the overhead, unless the flag -n has only smaller numbers.
	overheadObjects = 500
	maxPeerings     = 40
)

// The kinds of objects whose overhead is measured.
const (
	kindPods           = "pods"
	kindSecrets        = "Secrets"
	kindServices       = "Services"
	kindEndpointSlices = "EndpointSlices"
)

func overheadKinds() []string {
	return []string{kindPods, kindSecrets, kindServices, kindEndpointSlices}
}

// objectsOf returns how many objects of a kind to measure in a run with this many pods. Other kinds get fewer objects
// than pods do, because each takes three writes, and a Service also makes kube-proxy work.
func objectsOf(kind string, pods int) int {
	return max(1, pods/map[string]int{kindPods: 1, kindSecrets: 2, kindServices: 10, kindEndpointSlices: 2}[kind])
}

// overheadSample is the cost of objects that do not use Spillway, in three clusters at the same time.
type overheadSample struct {
	Kind     string      `json:"kind"`
	Objects  int         `json:"objects"`
	Peerings int         `json:"peerings"`
	Round    int         `json:"round"`
	Control  overheadCPU `json:"control"`
	Consumer overheadCPU `json:"consumer"`
	Provider overheadCPU `json:"provider"`
}

// overheadCPU is the CPU time that the components of one cluster have used, in seconds.
type overheadCPU struct {
	APIServer float64 `json:"apiServer"`
	// Spillway is the CPU time of all of Spillway's containers.
	Spillway float64 `json:"spillway"`
}

// measureOverhead measures objects that do not use Spillway, with each number of Peerings.
func measureOverhead(ctx context.Context, o options, result *result, logger *progressLogger) error {
	o.noPeering = true
	b, err := newTestbed(ctx, o, logger, false)
	if err != nil {
		return err
	}
	defer b.close(context.WithoutCancel(ctx))

	if result.Kubernetes, err = b.serverVersion(); err != nil {
		return err
	}

	s := &runner{options: o, testbed: b, result: result, logger: logger}
	pods := min(overheadObjects, o.maxPods())
	peerings := 0
	for _, kind := range overheadKinds() { // a warm-up
		if err := s.runOverhead(ctx, &overheadSample{Kind: kind, Objects: objectsOf(kind, pods/5)}); err != nil {
			return err
		}
	}

	for _, want := range o.peerings {
		if err := s.addPeerings(ctx, peerings, want); err != nil {
			return err
		}

		peerings = want
		for round := 1; round <= o.rounds; round++ {
			for _, kind := range overheadKinds() {
				out := overheadSample{Kind: kind, Objects: objectsOf(kind, pods), Peerings: peerings, Round: round}
				s.profiler = newProfiler(o.profileDir, fmt.Sprintf("%s-%d-%s-%d", loadOverhead, peerings, kind, round), append(b.clusters(), b.controls...))
				if err := s.runOverhead(ctx, &out); err != nil {
					return err
				}
				result.Overhead = append(result.Overhead, out)
				logger.printf("round %d of %d: %d %s with %d Peerings: API server CPU %.2f s without Spillway, %.2f s as consumer, %.2f s as provider",
					round, o.rounds, out.Objects, kind, peerings, out.Control.APIServer, out.Consumer.APIServer, out.Provider.APIServer)
			}
		}
	}

	return nil
}

// addPeerings raises the number of Peerings in the consumer and in the provider. The first is between the two. Each
// further one is with a light cluster, which lends to the consumer and borrows from the provider.
func (s *runner) addPeerings(ctx context.Context, have, want int) error {
	b := s.testbed
	if have == 0 && want > 0 {
		if err := b.peerWithTunnel(ctx, s.logger); err != nil {
			return err
		}
	}

	var names []string
	for i := max(1, have); i < want; i++ {
		names = append(names, fmt.Sprintf("peer-%d", i+1))
	}

	if len(names) == 0 {
		return nil
	}

	added, err := b.lab.AddLightClusters(ctx, names, lab.NodeGroup{Count: 1})
	if err != nil {
		return err
	}

	g, peerCtx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for _, c := range added {
		peer, err := b.connect(ctx, c.Name(), c.Config())
		if err != nil {
			return errors.Join(err, g.Wait())
		}

		b.lightPeers = append(b.lightPeers, peer)
		g.Go(func() error {
			if err := framework.WaitForLeader(peerCtx, peer.client); err != nil {
				return fmt.Errorf("wait for spillwayd in %s: %w", c.Name(), err)
			}
			return errors.Join(b.peer(peerCtx, consumerName, c.Name()), b.peer(peerCtx, c.Name(), providerName))
		})
	}

	return g.Wait()
}

// runOverhead fills in the CPU times of a sample. Pods are only started. Other objects are created, updated and deleted.
func (s *runner) runOverhead(ctx context.Context, out *overheadSample) error {
	b := s.testbed
	if err := b.settle(ctx); err != nil {
		return err
	}

	add := func(sign float64) error {
		return errors.Join(out.Control.add(b.controls[0], sign), out.Consumer.add(b.consumer, sign), out.Provider.add(b.provider, sign))
	}
	stopProfile := s.profiler.startCPU(ctx, "start")
	if err := errors.Join(add(-1), b.runPlainObjects(ctx, out.Kind, out.Objects), add(1), stopProfile()); err != nil || out.Kind != kindPods {
		return err
	}

	_, err := b.deleteLoad(ctx, loadOverhead)
	return err
}

// add adds the CPU times of a cluster so far, or subtracts them if sign is -1.
func (o *overheadCPU) add(c *benchCluster, sign float64) error {
	times, err := cpuTimes([]*benchCluster{c})
	var spillway time.Duration
	for _, role := range roles() {
		spillway += times[0][role]
	}
	o.APIServer += sign * times[0][lab.APIServer].Seconds()
	o.Spillway += sign * spillway.Seconds()
	return err
}

func (b *testbed) runPlainObjects(ctx context.Context, kind string, n int) error {
	if kind == kindPods {
		_, err := b.startLoad(ctx, loadOverhead, n)
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentRequests)
	for i := range n {
		for _, p := range b.placements(loadOverhead) {
			g.Go(func() error { return cyclePlainObject(ctx, p, kind, "bench-"+strconv.Itoa(i)) })
		}
	}
	return g.Wait()
}

func cyclePlainObject(ctx context.Context, p placement, kind, name string) error {
	meta := metav1.ObjectMeta{Name: name}
	client := p.cluster.client
	switch kind {
	case kindSecrets:
		return cycle(ctx, client.CoreV1().Secrets(p.namespace), &corev1.Secret{ObjectMeta: meta, Data: map[string][]byte{"key": make([]byte, 1024)}})
	case kindServices: // without a selector, so that it gets no EndpointSlice
		return cycle(ctx, client.CoreV1().Services(p.namespace), &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}})
	}

	return cycle(ctx, client.DiscoveryV1().EndpointSlices(p.namespace), &discoveryv1.EndpointSlice{
		ObjectMeta: meta, AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"192.0.2.10"}}},
	})
}

type objectClient[T any] interface {
	Create(context.Context, T, metav1.CreateOptions) (T, error)
	Update(context.Context, T, metav1.UpdateOptions) (T, error)
	Delete(context.Context, string, metav1.DeleteOptions) error
}

// cycle creates, updates and deletes an object.
func cycle[T metav1.Object](ctx context.Context, client objectClient[T], object T) error {
	created, err := client.Create(ctx, object, metav1.CreateOptions{})
	if err == nil {
		created.SetLabels(map[string]string{labelLoad: loadOverhead})
		_, err = client.Update(ctx, created, metav1.UpdateOptions{})
	}
	if err == nil {
		err = client.Delete(ctx, object.GetName(), metav1.DeleteOptions{})
	}
	if err != nil {
		return fmt.Errorf("write %T %s: %w", object, object.GetName(), err)
	}

	return nil
}
