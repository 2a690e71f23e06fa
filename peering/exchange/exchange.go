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

	"github.com/spillway-dev/spillway/internal/runtime/fairqueue"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// workers is the number of Services that are reconciled concurrently.
	workers = 8
	// requeueDelay is the delay of a key that waits for a cache to sync, or that batches events.
	requeueDelay = 100 * time.Millisecond
	// indexService indexes EndpointSlices by NAMESPACE/SERVICE. The slices that this package creates have one of the
	// prefixes below.
	indexService = "service"
	importPrefix = "import/"
	joinedPrefix = "joined/"
)

// Config configures an Exchange.
type Config struct {
	REST *rest.Config
	// Client is a client for REST.
	Client kubernetes.Interface
	// ClusterID of this cluster.
	ClusterID string
	// Expected returns the names of the Peerings that exchange Services. known is false until all Peerings have been
	// read. Nothing is reconciled before Set was called for each, so that their imports are not deleted.
	Expected func() (names []string, known bool)
	Log      *zap.Logger
}

// Exchange reconciles the exports and imports of one cluster. Create it with New and call Run once.
type Exchange struct {
	cfg   Config
	self  string // this cluster's name in the cluster set
	mcs   mcsclient.MulticlusterV1beta1Interface
	queue workqueue.TypedRateLimitingInterface[types.NamespacedName]

	exports *informer.Cache[*mcs.ServiceExport]
	imports *informer.Cache[*mcs.ServiceImport]
	// These caches start when startCaches is closed: with the first peer, export or import.
	services   *informer.Cache[*corev1.Service]
	endpoints  *informer.Cache[*discoveryv1.EndpointSlice]
	namespaces *informer.Cache[*corev1.Namespace]
	started    chan struct{}
	startOnce  sync.Once

	warnings  *warningRecorder
	publisher *publisher // manages public DNS names; may be nil

	mu    sync.Mutex
	ctx   context.Context        // guarded by mu; Run's context, nil before Run
	peers map[string]*peerSyncer // guarded by mu; by Peering name
}

// New returns an Exchange that does nothing before Run.
func New(cfg Config) (*Exchange, error) {
	client, err := mcsclient.NewForConfig(cfg.REST)
	if err != nil {
		return nil, fmt.Errorf("create Multi-Cluster Services client: %w", err)
	}

	dns, err := dynamic.NewForConfig(cfg.REST)
	if err != nil {
		return nil, fmt.Errorf("create DNSEndpoint client: %w", err)
	}

	e := newExchange(cfg, client)
	e.publisher = newPublisher(e, dns)
	return e, nil
}

func newExchange(cfg Config, client mcsclient.MulticlusterV1beta1Interface) *Exchange {
	e := &Exchange{
		cfg: cfg, self: clusterset.Name(cfg.ClusterID), mcs: client, started: make(chan struct{}), peers: map[string]*peerSyncer{},
		queue: fairqueue.NewNamespaced("exchange", 50*time.Millisecond, 30*time.Second), warnings: newWarningRecorder(cfg.Log),
	}
	e.exports = informer.New(informer.Options[*mcs.ServiceExport]{
		Name: "serviceexports", ListWatch: informer.IfServed(informer.ListWatch(client, client.ServiceExports(metav1.NamespaceAll), nil)),
		Indexers: cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc},
		Changed:  func(before, now *mcs.ServiceExport) { e.enqueue(cmp.Or(now, before)) },
	})

	e.imports = informer.New(informer.Options[*mcs.ServiceImport]{
		Name: "serviceimports", ListWatch: informer.IfServed(informer.ListWatch(client, client.ServiceImports(metav1.NamespaceAll), nil)),
		Changed: func(before, now *mcs.ServiceImport) { e.enqueue(cmp.Or(now, before)) },
	})
	e.initObjectCaches()
	return e
}

// initObjectCaches creates the caches of Services, EndpointSlices and namespaces.
func (e *Exchange) initObjectCaches() {
	core := e.cfg.Client.CoreV1()
	discovery := e.cfg.Client.DiscoveryV1()
	e.services = informer.New(informer.Options[*corev1.Service]{
		Name: "services to exchange", ListWatch: informer.ListWatch(e.cfg.Client, core.Services(metav1.NamespaceAll), nil),
		Trim: e.trimService, PageSize: informer.UserPageSize,
		Changed: func(before, now *corev1.Service) {
			o := cmp.Or(now, before)
			if hasSharing(o) || hasSharing(before) {
				e.queue.Add(types.NamespacedName{Namespace: o.Namespace, Name: o.Name})
				return
			}
			e.enqueueIfExchanged(o, o.Name)
		},
	})

	e.endpoints = informer.New(informer.Options[*discoveryv1.EndpointSlice]{
		Name: "endpoints to exchange", ListWatch: informer.ListWatch(e.cfg.Client, discovery.EndpointSlices(metav1.NamespaceAll), nil),
		Trim: e.trimSlice, PageSize: informer.UserPageSize,
		Indexers: cache.Indexers{indexService: func(obj any) ([]string, error) {
			o := obj.(*discoveryv1.EndpointSlice)
			if o.Labels[v1alpha1.LabelExchange] == v1alpha1.ExchangeJoined {
				return []string{joinedPrefix + o.Namespace + "/" + o.Labels[discoveryv1.LabelServiceName]}, nil
			}
			if o.Labels[v1alpha1.LabelExchange] != "" {
				return []string{importPrefix + o.Namespace + "/" + importName(o)}, nil
			}
			return []string{o.Namespace + "/" + o.Labels[discoveryv1.LabelServiceName]}, nil
		}},
		Changed: func(before, now *discoveryv1.EndpointSlice) {
			o := cmp.Or(now, before)
			e.enqueueIfExchanged(o, o.Labels[discoveryv1.LabelServiceName])
		},
	})

	e.namespaces = informer.New(informer.Options[*corev1.Namespace]{
		Name: "namespaces to exchange", ListWatch: informer.ListWatch(e.cfg.Client, core.Namespaces(), nil),
		Trim: trimNamespace,
		Changed: func(before, now *corev1.Namespace) {
			if before == nil || now == nil || before.UID != now.UID || !maps.Equal(before.Annotations, now.Annotations) {
				e.enqueueNamespace(cmp.Or(now, before).Name)
			}
		},
	})
}

// hasSharing reports whether a Service has annotations or labels for the exchange, valid or not. service may be nil.
func hasSharing(service *corev1.Service) bool {
	return clusterset.SharingOf(service) != (clusterset.Sharing{}) || len(clusterset.ServiceWarnings(service)) > 0
}

// enqueue queues the Service with the namespace and name of o.
func (e *Exchange) enqueue(o metav1.Object) {
	e.startOnce.Do(func() { close(e.started) })
	e.queue.Add(types.NamespacedName{Namespace: o.GetNamespace(), Name: o.GetName()})
}

// enqueueIfExchanged queues the named Service if it is exported or imported, or else the import that o belongs to. o is
// the Service or one of its EndpointSlices.
func (e *Exchange) enqueueIfExchanged(o metav1.Object, name string) {
	namespace := o.GetNamespace()
	_, exported := e.exports.Get(namespace, name)
	_, imported := e.imports.Get(namespace, name)
	switch {
	case isImportObject(o):
		name = importName(o)
	case !exported && !imported:
		return
	}
	e.queue.Add(types.NamespacedName{Namespace: namespace, Name: name})
}

// importName returns the name of the ServiceImport that an object belongs to.
func importName(o metav1.Object) string {
	for _, owner := range o.GetOwnerReferences() {
		if owner.Kind == mcs.ServiceImportKindName {
			return owner.Name
		}
	}
	return o.GetLabels()[mcs.LabelServiceName]
}

// enqueueNamespace queues everything that this cluster or a peer exports in a namespace, after the namespace was
// created or deleted or its data residency rule changed.
func (e *Exchange) enqueueNamespace(name string) {
	for _, o := range e.exports.Index(cache.NamespaceIndex, name) {
		e.enqueue(o)
	}

	for _, syncer := range e.peerSyncers() {
		for _, key := range syncer.keys() {
			if key.Namespace == name {
				e.queue.Add(key)
				syncer.sendQueue.Add(reportQueueKey())
			}
		}
	}
}

// Run reconciles until ctx is done, and waits for its goroutines. It does not delete the objects that it created.
func (e *Exchange) Run(ctx context.Context) {
	defer e.warnings.start(e.cfg.Client)()
	e.mu.Lock()
	e.ctx = ctx
	for _, syncer := range e.peers {
		syncer.start(ctx)
	}
	e.mu.Unlock()

	loop.RunAll(ctx, e.exports.Run, e.imports.Run, e.publisher.run, e.runObjectCaches, loop.Workers[types.NamespacedName]{
		Queue: e.queue, Count: workers, Synced: e.hasSynced, Reconcile: e.reconcile,
		OnError: func(key types.NamespacedName, retries int, err error) {
			e.cfg.Log.Debug("failed to sync exchanged Service", zap.Stringer("service", key), zap.Int("attempt", retries), zap.Error(err))
		},
	}.Run)

	for _, syncer := range e.peerSyncers() {
		syncer.close()
	}
}

// runObjectCaches runs the caches of initObjectCaches, from when they are needed until ctx is done. Namespaces sync
// first, because trimming the other objects depends on them.
func (e *Exchange) runObjectCaches(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-e.started:
	}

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

// isTenantNamespace reports whether a namespace belongs to a consumer. This cluster must not export its Services.
func (e *Exchange) isTenantNamespace(namespace string) bool {
	ns, known := e.namespaces.Get("", namespace)
	return known && ns.Labels[v1alpha1.LabelTenant] != ""
}

// hasSynced reports whether all caches have synced and all expected peers are set, so that deleting objects is safe.
func (e *Exchange) hasSynced() bool {
	if !e.exports.HasSynced() || !e.imports.HasSynced() || !e.services.HasSynced() || !e.endpoints.HasSynced() ||
		!e.namespaces.HasSynced() {
		return false
	}
	names, known := e.cfg.Expected()
	e.mu.Lock()
	defer e.mu.Unlock()
	return known && !slices.ContainsFunc(names, func(name string) bool { return e.peers[name] == nil })
}

// reconcile syncs a Service, and requeues it while it has warnings to repeat.
func (e *Exchange) reconcile(ctx context.Context, key types.NamespacedName) (time.Duration, error) {
	after, err := e.sync(ctx, key)
	if after == 0 && e.warnings.has(key) {
		after = warningInterval
	}
	return after, err
}

// peerSyncers returns the syncers of all peers, sorted by name.
func (e *Exchange) peerSyncers() []*peerSyncer {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.SortedFunc(maps.Values(e.peers), func(a, b *peerSyncer) int { return strings.Compare(a.name, b.name) })
}
