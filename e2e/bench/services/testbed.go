//go:build linux

package main

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// maxEndpointsPerSlice is the default of the Kubernetes EndpointSlice controller.
const maxEndpointsPerSlice = 100

// testbed is two peered clusters, with informers on the provider's tenant namespace.
type testbed struct {
	home, peer      kubernetes.Interface
	tenantNamespace string

	mu      sync.Mutex
	waiters map[string]chan time.Time // keyed by Service or EndpointSlice name; guarded by mu
}

// startInformers starts informers that notify the waiters of new objects, and waits for them to sync.
func (b *testbed) startInformers(ctx context.Context) error {
	b.waiters = map[string]chan time.Time{}
	selector := labels.Set{discoveryv1.LabelManagedBy: v1alpha1.ManagedBySpillway}.String()
	slices := informer.New(informer.Options[*discoveryv1.EndpointSlice]{
		Name:      "slices",
		ListWatch: informer.ListWatch(b.peer, b.peer.DiscoveryV1().EndpointSlices(b.tenantNamespace), func(o *metav1.ListOptions) { o.LabelSelector = selector }),
		Changed: func(before, now *discoveryv1.EndpointSlice) {
			if before == nil {
				b.notifyCreated(now.Name)
			}
		},
	})

	services := informer.New(informer.Options[*corev1.Service]{
		Name: "services", ListWatch: informer.ListWatch(b.peer, b.peer.CoreV1().Services(b.tenantNamespace), nil),
		Changed: func(before, now *corev1.Service) {
			if before == nil {
				b.notifyCreated(now.Name)
			}
		},
	})

	go slices.Run(ctx)
	go services.Run(ctx)
	for _, synced := range []<-chan struct{}{slices.Synced(), services.Synced()} {
		select {
		case <-synced:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (b *testbed) notifyCreated(name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.waiters[name]; c != nil {
		c <- time.Now()
		delete(b.waiters, name)
	}
}

func (b *testbed) expect(name string) <-chan time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := make(chan time.Time, 1)
	b.waiters[name] = c
	return c
}

// measureService creates a Service with the given number of endpoints. It returns the time from just before the last
// create request until all of the objects exist in the provider.
func (b *testbed) measureService(ctx context.Context, name string, endpoints int) (time.Duration, error) {
	arrivals := []<-chan time.Time{b.expect(name)}
	list := newEndpointSlices(name, endpoints)
	for _, s := range list {
		arrivals = append(arrivals, b.expect(s.Name))
	}

	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}}}
	if _, err := b.home.CoreV1().Services(namespace).Create(ctx, svc, metav1.CreateOptions{}); err != nil {
		return 0, fmt.Errorf("create Service %s: %w", name, err)
	}

	var start time.Time
	for _, s := range list {
		start = time.Now()
		if _, err := b.home.DiscoveryV1().EndpointSlices(namespace).Create(ctx, s, metav1.CreateOptions{}); err != nil {
			return 0, fmt.Errorf("create EndpointSlice %s: %w", s.Name, err)
		}
	}

	var last time.Time
	for _, c := range arrivals {
		select {
		case at := <-c:
			if at.After(last) {
				last = at
			}
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}

	return last.Sub(start), nil
}

// newEndpointSlices returns a Service's EndpointSlices as the Kubernetes controller would create them.
func newEndpointSlices(service string, endpoints int) []*discoveryv1.EndpointSlice {
	var out []*discoveryv1.EndpointSlice
	addr := netip.MustParseAddr("10.9.0.1")
	for endpoints > 0 {
		s := &discoveryv1.EndpointSlice{
			ObjectMeta:  metav1.ObjectMeta{Name: fmt.Sprintf("%s-%d", service, len(out)), Labels: map[string]string{discoveryv1.LabelServiceName: service}},
			AddressType: discoveryv1.AddressTypeIPv4, Ports: []discoveryv1.EndpointPort{{Port: ptr.To(int32(80))}},
		}
		for range min(endpoints, maxEndpointsPerSlice) {
			addr = addr.Next()
			s.Endpoints = append(s.Endpoints, discoveryv1.Endpoint{
				Addresses: []string{addr.String()}, Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(true)}, NodeName: ptr.To("east-node-1"),
			})
		}

		endpoints -= len(s.Endpoints)
		out = append(out, s)
	}

	return out
}

// measureSequential creates Services one at a time and returns the sorted latencies.
func (b *testbed) measureSequential(ctx context.Context, name string, count, endpoints int) ([]time.Duration, error) {
	var out []time.Duration
	for i := range count {
		latency, err := b.measureService(ctx, fmt.Sprintf("%s-%d", name, i), endpoints)
		if err != nil {
			return nil, err
		}
		out = append(out, latency)
	}
	return sorted(out), nil
}

// measureUnderLoad creates Services at a fixed rate, without waiting for earlier ones, and returns the sorted
// latencies.
func (b *testbed) measureUnderLoad(ctx context.Context, o options) ([]time.Duration, error) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var out []time.Duration
	var lastErr error
	tick := time.NewTicker(time.Second / time.Duration(o.rate))
	defer tick.Stop()

	for i := range o.count {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		wg.Go(func() {
			latency, err := b.measureService(ctx, fmt.Sprintf("load-%d", i), 100)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				lastErr = err
			}
			out = append(out, latency)
		})
	}

	wg.Wait()
	return sorted(out), lastErr
}
