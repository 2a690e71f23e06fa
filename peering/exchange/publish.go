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

	"github.com/spillway-dev/spillway/internal/fairqueue"
	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// publishers is how many public names are looked at side by side.
	publishers = 2
	// indexBackend files Ingresses under the Services that they lead to.
	indexBackend = "backend"
)

// publisher keeps the DNSEndpoints of exported Services with public names. Nothing of it runs before there is such a name.
type publisher struct {
	exchange  *Exchange
	client    dynamic.NamespaceableResourceInterface
	queue     workqueue.TypedRateLimitingInterface[types.NamespacedName]
	endpoints *informer.Cache[*unstructured.Unstructured] // DNSEndpoints; none while the kind is not served
	ingresses *informer.Cache[*networkingv1.Ingress]
	needed    chan struct{}
	need      sync.Once

	mu   sync.Mutex
	seen map[types.NamespacedName]published // guarded by mu
}

// published is what is remembered of a Service with a public name.
type published struct {
	total   int                 // ready endpoints of all clusters with such a name
	written time.Time           // when its DNSEndpoint was; zero: not by this process
	records []clusterset.Record // that were written then
	missed  time.Time           // when the API server did not know the kind
}

func newPublisher(e *Exchange, client dynamic.Interface) *publisher {
	p := &publisher{
		exchange: e, client: client.Resource(clusterset.DNSEndpoints()), needed: make(chan struct{}), seen: map[types.NamespacedName]published{},
		queue: fairqueue.OfNames("public-names", 50*time.Millisecond, 30*time.Second),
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
		Name: "ingresses of public names", ListWatch: informer.ListWatch(e.cfg.Client, e.cfg.Client.NetworkingV1().Ingresses(metav1.NamespaceAll), nil),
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

// backends are the Services that an Ingress leads to; nil leads nowhere.
func backends(ingress *networkingv1.Ingress) []types.NamespacedName {
	var out []types.NamespacedName
	if ingress != nil {
		for _, name := range clusterset.Backends(ingress) {
			out = append(out, types.NamespacedName{Namespace: ingress.Namespace, Name: name})
		}
	}
	return out
}

// look has the DNSEndpoint of a Service follow its exports. wish is nil if this cluster does not export it.
func (p *publisher) look(key types.NamespacedName, wish *mcs.ServiceExport, all []clusterset.From) {
	if p == nil {
		return
	}
	if _, exists := p.endpoints.Get(key.Namespace, key.Name); !exists && !asked(wish) {
		p.forget(key)
		return
	}
	p.need.Do(func() { close(p.needed) })
	p.remember(key, func(now *published) { now.total = clusterset.PublicEndpoints(all) })
	p.queue.Add(key)
}

// asked says whether a ServiceExport has a public name, or had one: the condition stays until the DNSEndpoint is gone.
func asked(wish *mcs.ServiceExport) bool {
	return wish != nil && (wish.Annotations[v1alpha1.AnnotationDNSName] != "" || meta.FindStatusCondition(wish.Status.Conditions, v1alpha1.ConditionPublished) != nil)
}

func (p *publisher) remember(key types.NamespacedName, change func(*published)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.seen[key]
	change(&now)
	p.seen[key] = now
}

func (p *publisher) remembered(key types.NamespacedName) published {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.seen[key]
}

func (p *publisher) forget(key types.NamespacedName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.seen, key)
}

// run works until ctx ends.
func (p *publisher) run(ctx context.Context) {
	if p == nil {
		return
	}
	defer p.queue.ShutDown()
	select {
	case <-ctx.Done():
		return
	case <-p.needed:
	}
	var wg sync.WaitGroup
	wg.Go(func() { p.endpoints.Run(ctx) })
	wg.Go(func() { p.ingresses.Run(ctx) })
	for range publishers {
		wg.Go(func() {
			for p.work(ctx) {
			}
		})
	}
	<-ctx.Done()
	p.queue.ShutDown()
	wg.Wait()
}

func (p *publisher) work(ctx context.Context) bool {
	key, quit := p.queue.Get()
	if quit {
		return false
	}
	defer p.queue.Done(key)
	if !p.exchange.synced() || !p.endpoints.HasSynced() || !p.ingresses.HasSynced() {
		p.queue.AddAfter(key, lookAgain)
		return true
	}
	bounded, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	after, err := p.sync(bounded, key)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		p.exchange.cfg.Log.Debug("public name not in place", zap.Stringer("service", key), zap.Int("attempt", p.queue.NumRequeues(key)), zap.Error(err))
		p.queue.AddRateLimited(key)
	default:
		p.queue.Forget(key)
		if after > 0 {
			p.queue.AddAfter(key, after)
		}
	}
	return true
}
