package exchange

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	mcsclient "sigs.k8s.io/mcs-api/pkg/client/clientset/versioned/typed/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/fairqueue"
	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// workers is how many Services are looked at side by side.
	workers = 8
	// lookAgain is when a Service is looked at again while something is not known yet.
	lookAgain = 100 * time.Millisecond
	// indexService files EndpointSlices under their Service: ofImport and ofJoined those that this package made, the others by the name alone.
	indexService = "service"
	ofImport     = "import/"
	ofJoined     = "joined/"
)

// Config says for which cluster Services are exchanged.
type Config struct {
	REST *rest.Config
	// Client is made from REST.
	Client kubernetes.Interface
	// ClusterID of this cluster.
	ClusterID string
	// Expected names the Peerings that exchange Services; known is false before all have been read. Until each was Set nothing is taken away.
	Expected func() (names []string, known bool)
	Log      *zap.Logger
}

// Exchange keeps the imports of one cluster, and the mailboxes that it shares with its peers. Make it with New, then Run it once.
type Exchange struct {
	cfg   Config
	self  string // name of this cluster among the others
	mcs   mcsclient.MulticlusterV1beta1Interface
	queue workqueue.TypedRateLimitingInterface[types.NamespacedName]

	exports *informer.Cache[*mcs.ServiceExport]
	imports *informer.Cache[*mcs.ServiceImport]
	// These run from the first export or import on.
	services   *informer.Cache[*corev1.Service]
	endpoints  *informer.Cache[*discoveryv1.EndpointSlice]
	namespaces *informer.Cache[*corev1.Namespace]
	needed     chan struct{}
	need       sync.Once

	warnings  *warningRecorder
	publisher *publisher // of public names; nil: nobody gets any

	mu    sync.Mutex
	ctx   context.Context     // guarded by mu; of Run; nil before it
	peers map[string]*mailbox // guarded by mu; by name of the Peering
}

// New returns an Exchange that does nothing before Run.
func New(cfg Config) (*Exchange, error) {
	client, err := mcsclient.NewForConfig(cfg.REST)
	if err != nil {
		return nil, fmt.Errorf("make client for exported Services: %w", err)
	}
	dns, err := dynamic.NewForConfig(cfg.REST)
	if err != nil {
		return nil, fmt.Errorf("make client for DNSEndpoints: %w", err)
	}
	e := newExchange(cfg, client)
	e.publisher = newPublisher(e, dns)
	return e, nil
}

func newExchange(cfg Config, client mcsclient.MulticlusterV1beta1Interface) *Exchange {
	e := &Exchange{
		cfg: cfg, self: clusterset.Name(cfg.ClusterID), mcs: client, needed: make(chan struct{}), peers: map[string]*mailbox{},
		queue: fairqueue.OfNames("exchange", 50*time.Millisecond, 30*time.Second), warnings: newWarningRecorder(cfg.Log),
	}
	e.exports = informer.New(informer.Options[*mcs.ServiceExport]{
		Name: "serviceexports", ListWatch: informer.IfServed(informer.ListWatch(client, client.ServiceExports(metav1.NamespaceAll), nil)),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Changed:  func(before, now *mcs.ServiceExport) { e.wake(cmp.Or(now, before)) },
	})
	e.imports = informer.New(informer.Options[*mcs.ServiceImport]{
		Name: "serviceimports", ListWatch: informer.IfServed(informer.ListWatch(client, client.ServiceImports(metav1.NamespaceAll), nil)),
		Changed: func(before, now *mcs.ServiceImport) { e.wake(cmp.Or(now, before)) },
	})
	e.watchObjects()
	return e
}

// watchObjects makes the caches of what exports and imports consist of.
func (e *Exchange) watchObjects() {
	core, discovery := e.cfg.Client.CoreV1(), e.cfg.Client.DiscoveryV1()
	e.services = informer.New(informer.Options[*corev1.Service]{
		Name: "services to exchange", ListWatch: informer.ListWatch(e.cfg.Client, core.Services(metav1.NamespaceAll), nil),
		Trim: e.trimService, PageSize: informer.UserPageSize,
		Changed: func(before, now *corev1.Service) {
			o := cmp.Or(now, before)
			if hasSharing(o) || hasSharing(before) {
				e.queue.Add(types.NamespacedName{Namespace: o.Namespace, Name: o.Name})
				return
			}
			e.touched(o, o.Name)
		},
	})
	e.endpoints = informer.New(informer.Options[*discoveryv1.EndpointSlice]{
		Name: "endpoints to exchange", ListWatch: informer.ListWatch(e.cfg.Client, discovery.EndpointSlices(metav1.NamespaceAll), nil),
		Trim: e.trimSlice, PageSize: informer.UserPageSize,
		Indexers: cache.Indexers{indexService: func(obj any) ([]string, error) {
			o := obj.(*discoveryv1.EndpointSlice)
			if o.Labels[v1alpha1.LabelExchange] == v1alpha1.ExchangeJoined {
				return []string{ofJoined + o.Namespace + "/" + o.Labels[discoveryv1.LabelServiceName]}, nil
			}
			if o.Labels[v1alpha1.LabelExchange] != "" {
				return []string{ofImport + o.Namespace + "/" + importOf(o)}, nil
			}
			return []string{o.Namespace + "/" + o.Labels[discoveryv1.LabelServiceName]}, nil
		}},
		Changed: func(before, now *discoveryv1.EndpointSlice) {
			o := cmp.Or(now, before)
			e.touched(o, o.Labels[discoveryv1.LabelServiceName])
		},
	})
	e.namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "namespaces to exchange", ListWatch: informer.ListWatch(e.cfg.Client, core.Namespaces(), nil),
		Trim: trimNamespace,
		Changed: func(before, now *corev1.Namespace) {
			if before == nil || now == nil || before.UID != now.UID || !maps.Equal(before.Annotations, now.Annotations) {
				e.wakeNamespace(cmp.Or(now, before).Name)
			}
		},
	})
}

// hasSharing reports whether a Service has annotations or labels for the exchange, valid or not. service may be nil.
func hasSharing(service *corev1.Service) bool {
	return clusterset.SharingOf(service) != (clusterset.Sharing{}) || len(clusterset.ServiceWarnings(service)) > 0
}

// wake looks at the Service of a ServiceExport or ServiceImport.
func (e *Exchange) wake(o metav1.Object) {
	e.need.Do(func() { close(e.needed) })
	e.queue.Add(types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()})
}

// touched looks at a Service if it is exported, or stands for an import. o is that Service, or endpoints of it.
func (e *Exchange) touched(o metav1.Object, name string) {
	namespace := o.GetNamespace()
	_, exported := e.exports.Get(namespace, name)
	_, imported := e.imports.Get(namespace, name)
	switch {
	case ours(o):
		name = importOf(o)
	case !exported && !imported:
		return
	}
	e.queue.Add(types.NamespacedName{Namespace: namespace, Name: name})
}

// importOf names the ServiceImport that an object was made for.
func importOf(o metav1.Object) string {
	for _, owner := range o.GetOwnerReferences() {
		if owner.Kind == mcs.ServiceImportKindName {
			return owner.Name
		}
	}
	return o.GetLabels()[mcs.LabelServiceName]
}

// wakeNamespace reconciles everything that this cluster or a peer exports in a namespace: it was created or deleted, or its rule has changed.
func (e *Exchange) wakeNamespace(name string) {
	for _, o := range e.exports.Index(cache.NamespaceIndex, name) {
		e.wake(o)
	}
	for _, m := range e.mailboxes() {
		for _, key := range m.keys() {
			if key.Namespace == name {
				e.queue.Add(key)
				m.outbox.Add(ofMissing())
			}
		}
	}
}

// Run works until ctx ends; it returns when all its goroutines have. What was made stays.
func (e *Exchange) Run(ctx context.Context) {
	defer e.warnings.start(e.cfg.Client)()
	e.mu.Lock()
	e.ctx = ctx
	for _, m := range e.peers {
		m.start(ctx)
	}
	e.mu.Unlock()
	var wg sync.WaitGroup
	wg.Go(func() { e.exports.Run(ctx) })
	wg.Go(func() { e.imports.Run(ctx) })
	wg.Go(func() { e.publisher.run(ctx) })
	wg.Go(func() {
		select {
		case <-ctx.Done():
		case <-e.needed:
			e.runObjectCaches(ctx)
		}
	})
	for range workers {
		wg.Go(func() {
			for e.work(ctx) {
			}
		})
	}
	<-ctx.Done()
	e.queue.ShutDown()
	wg.Wait()
	for _, m := range e.mailboxes() {
		m.close()
	}
}

// runObjectCaches runs what watchObjects has made until ctx ends. Namespaces come first, because they decide how the others are trimmed.
func (e *Exchange) runObjectCaches(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { e.namespaces.Run(ctx) })
	select {
	case <-ctx.Done():
	case <-e.namespaces.Synced():
		wg.Go(func() { e.services.Run(ctx) })
		e.endpoints.Run(ctx)
	}
}

// ofTenant says whether a namespace is that of another cluster here: what is in it is not this cluster's to export.
func (e *Exchange) ofTenant(namespace string) bool {
	ns, known := e.namespaces.Get("", namespace)
	return known && ns.Labels[v1alpha1.LabelTenant] != ""
}

// synced says whether enough is known to take something away.
func (e *Exchange) synced() bool {
	if !e.exports.HasSynced() || !e.imports.HasSynced() || !e.services.HasSynced() || !e.endpoints.HasSynced() || !e.namespaces.HasSynced() {
		return false
	}
	names, known := e.cfg.Expected()
	e.mu.Lock()
	defer e.mu.Unlock()
	return known && !slices.ContainsFunc(names, func(name string) bool { return e.peers[name] == nil })
}

func (e *Exchange) work(ctx context.Context) bool {
	key, quit := e.queue.Get()
	if quit {
		return false
	}
	defer e.queue.Done(key)
	if !e.synced() {
		e.queue.AddAfter(key, lookAgain)
		return true
	}
	bounded, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	after, err := e.sync(bounded, key)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		e.cfg.Log.Debug("exchanged Service not in place", zap.Stringer("service", key), zap.Int("attempt", e.queue.NumRequeues(key)), zap.Error(err))
		e.queue.AddRateLimited(key)
	default:
		e.queue.Forget(key)
		if after == 0 && e.warnings.has(key) {
			after = warningInterval
		}
		if after > 0 {
			e.queue.AddAfter(key, after)
		}
	}
	return true
}

// mailboxes are those of all peers, in the order of their names.
func (e *Exchange) mailboxes() []*mailbox {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.SortedFunc(maps.Values(e.peers), func(a, b *mailbox) int { return strings.Compare(a.name, b.name) })
}
