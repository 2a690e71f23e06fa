package exchange

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/runtime/fairqueue"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	publishWorkers = 2
	// indexBackend indexes Ingresses by their backend Services.
	indexBackend = "backend"
)

// publisher reconciles the DNSEndpoints of exported Services that have public names. It starts with the first such
// name.
type publisher struct {
	exchange  *Exchange
	client    dynamic.NamespaceableResourceInterface
	queue     workqueue.TypedRateLimitingInterface[types.NamespacedName]
	endpoints *informer.Cache[*unstructured.Unstructured] // DNSEndpoints; empty while the CRD is not installed
	ingresses *informer.Cache[*networkingv1.Ingress]
	started   chan struct{}
	startOnce sync.Once

	mu     sync.Mutex
	states map[types.NamespacedName]publishState // guarded by mu
}

// publishState is the in-memory state of a Service with a public name.
type publishState struct {
	total        int                 // ready endpoints in all clusters that publish the Service
	lastWrite    time.Time           // of the DNSEndpoint; zero if this process has not written it
	records      []clusterset.Record // the records of lastWrite
	crdMissingAt time.Time           // when a create last failed because the CRD is missing
}

func newPublisher(e *Exchange, client dynamic.Interface) *publisher {
	p := &publisher{
		exchange: e, client: client.Resource(clusterset.DNSEndpoints()), started: make(chan struct{}),
		states: map[types.NamespacedName]publishState{},
		queue:  fairqueue.NewNamespaced("public-names", 50*time.Millisecond, 30*time.Second),
	}

	p.endpoints = informer.New(informer.Options[*unstructured.Unstructured]{
		Name: "dnsendpoints", ListWatch: informer.IfServed(informer.ListWatch(client, p.client.Namespace(metav1.NamespaceAll), nil)),
		Changed: func(before, now *unstructured.Unstructured) {
			if now == nil {
				now = before
			}
			p.queue.Add(types.NamespacedName{Namespace: now.GetNamespace(), Name: now.GetName()})
		},
	})

	p.ingresses = informer.New(informer.Options[*networkingv1.Ingress]{
		Name:      "ingresses of public names",
		ListWatch: informer.ListWatch(e.cfg.Client, e.cfg.Client.NetworkingV1().Ingresses(metav1.NamespaceAll), nil),
		Indexers: cache.Indexers{indexBackend: func(obj any) ([]string, error) {
			var out []string
			for _, key := range backends(obj.(*networkingv1.Ingress)) {
				out = append(out, key.String())
			}
			return out, nil
		}},
		Changed: func(before, now *networkingv1.Ingress) {
			for _, key := range append(backends(before), backends(now)...) {
				p.queue.Add(key)
			}
		},
	})
	return p
}

// backends returns the backend Services of an Ingress, which may be nil.
func backends(ingress *networkingv1.Ingress) []types.NamespacedName {
	var out []types.NamespacedName
	if ingress != nil {
		for _, name := range clusterset.Backends(ingress) {
			out = append(out, types.NamespacedName{Namespace: ingress.Namespace, Name: name})
		}
	}
	return out
}

// enqueue records the exports of a Service and queues its DNSEndpoint. serviceExport is nil if this cluster does not
// export the Service.
func (p *publisher) enqueue(key types.NamespacedName, serviceExport *mcs.ServiceExport, all []clusterset.ClusterExport) {
	if p == nil {
		return
	}
	if _, exists := p.endpoints.Get(key.Namespace, key.Name); !exists && !needsPublishing(serviceExport) {
		p.forget(key)
		return
	}
	p.startOnce.Do(func() { close(p.started) })
	p.updateState(key, func(state *publishState) { state.total = clusterset.PublicEndpoints(all) })
	p.queue.Add(key)
}

// needsPublishing reports whether a ServiceExport has or had a public name. The Published condition stays until the
// DNSEndpoint is deleted.
func needsPublishing(serviceExport *mcs.ServiceExport) bool {
	return serviceExport != nil && (serviceExport.Annotations[v1alpha1.AnnotationDNSName] != "" ||
		meta.FindStatusCondition(serviceExport.Status.Conditions, v1alpha1.ConditionPublished) != nil)
}

func (p *publisher) updateState(key types.NamespacedName, change func(*publishState)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	state := p.states[key]
	change(&state)
	p.states[key] = state
}

func (p *publisher) state(key types.NamespacedName) publishState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.states[key]
}

func (p *publisher) forget(key types.NamespacedName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.states, key)
}

// run reconciles until ctx is done.
func (p *publisher) run(ctx context.Context) {
	if p == nil {
		return
	}
	defer p.queue.ShutDown()

	select {
	case <-ctx.Done():
		return
	case <-p.started:
	}

	loop.RunAll(ctx, p.endpoints.Run, p.ingresses.Run, loop.Workers[types.NamespacedName]{
		Queue: p.queue, Count: publishWorkers, Reconcile: p.sync,
		Synced: func() bool { return p.exchange.hasSynced() && p.endpoints.HasSynced() && p.ingresses.HasSynced() },
		OnError: func(key types.NamespacedName, retries int, err error) {
			p.exchange.cfg.Log.Debug("failed to sync public DNS name", zap.Stringer("service", key), zap.Int("attempt", retries), zap.Error(err))
		},
	}.Run)
}
