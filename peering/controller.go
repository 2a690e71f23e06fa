package peering

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/exchange"
	"github.com/spillway-dev/spillway/peering/internal/credential"
	"github.com/spillway-dev/spillway/peering/internal/netcontroller"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/offload"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	// offerSyncInterval limits how often a changed offer is written. It is half of the two seconds within which an
	// offer must be up to date.
	offerSyncInterval = time.Second
	// pollInterval is the requeue delay while caches sync, or while a virtual node or tenant is being removed.
	pollInterval = 300 * time.Millisecond
	// batchDelay is how long a requeue waits, so that a burst of changes causes one reconcile.
	batchDelay = 50 * time.Millisecond
	// namespacePollInterval is the requeue delay while a new tenant namespace is incomplete, and the pause between
	// batches of namespaces.
	namespacePollInterval = 50 * time.Millisecond
	// routePollInterval is how often pollRoutes checks for changes.
	routePollInterval = time.Second
)

// Config configures a Controller.
type Config struct {
	// REST is the client configuration for this cluster's API server.
	REST *rest.Config
	// Client is a client created from REST.
	Client kubernetes.Interface
	// ClusterID identifies this cluster.
	ClusterID string
	// Nodes manages the virtual nodes.
	Nodes VirtualNodes
	// Policies are this cluster's offload policies. The caller runs them.
	Policies *offload.Policies
	// Network overrides the network settings that are otherwise discovered.
	Network network.Config
	// Services enables the exchange of exported Services with peers that request it.
	Services bool
	// OnPeeringChange is called for each change of a Peering. before is nil for an added one, and after for a deleted
	// one. It must not block or modify them. May be nil.
	OnPeeringChange func(before, after *v1alpha1.Peering)
	// Events records who has gained or lost access, and changes of aliases. May be nil.
	Events record.EventRecorder
	Log    *zap.Logger
}

// Controller reconciles all Peerings of one cluster. Create it with New and call Run once.
type Controller struct {
	cfg          Config
	client       peeringclient.Peerings
	peerings     *informer.Cache[*v1alpha1.Peering]
	status       *statusWriter
	inventories  inventoryWriter
	queue        workqueue.TypedRateLimitingInterface[string]
	caches       *tenant.Caches
	tenants      *tenant.Tenants
	network      *netcontroller.Controller
	farEndpoints *tenant.HomeEndpoints
	services     *exchange.Exchange // nil if Config.Services is false

	ctx           context.Context                // the context of RunPeerings
	startProvider sync.Once                      // starts the provider's goroutines
	wg            sync.WaitGroup                 // tracks the goroutines that the worker starts
	links         map[string]*link.Link          // by Peering name; worker only
	credentials   map[string]*credential.Manager // one for each of links; worker only
	received      map[string]string              // the credential of the last Event, by Peering name; worker only
	evacuations   map[string]evacuationPass      // by Peering name; worker only
	outages       map[string]peerOutage          // by Peering name; worker only
	lastNodes     map[string]Node                // the last Node passed to VirtualNodes, by Peering name; worker only
}

// New returns a Controller. It is inactive until Run is called.
func New(cfg Config) (*Controller, error) {
	peerings, err := peeringclient.New(cfg.REST)
	if err != nil {
		return nil, err
	}

	c := &Controller{
		cfg: cfg, client: peerings, status: newStatusWriter(peerings), links: map[string]*link.Link{}, lastNodes: map[string]Node{},
		credentials: map[string]*credential.Manager{}, received: map[string]string{}, evacuations: map[string]evacuationPass{},
		outages: map[string]peerOutage{},
		queue: workqueue.NewTypedRateLimitingQueueWithConfig(
			workqueue.NewTypedItemExponentialFailureRateLimiter[string](50*time.Millisecond, 10*time.Second),
			workqueue.TypedRateLimitingQueueConfig[string]{Name: "peerings", MetricsProvider: metrics.Queues{}}),
	}

	c.inventories = newInventoryWriter(cfg.Client)
	c.caches = tenant.NewCaches(cfg.Client, c.enqueueProviders,
		func(before, current *corev1.Node) { c.network.NodeChanged(before, current) },
		func(uid types.UID, pod *corev1.Pod) { c.network.PodChanged(uid, pod) })
	c.network = netcontroller.New(netcontroller.Config{
		REST: cfg.REST, Client: cfg.Client, PeeringClient: peerings, ClusterID: cfg.ClusterID, Network: cfg.Network,
		Nodes: cfg.Nodes, Caches: c.caches, RemotePeering: c.remotePeering, OnChange: c.enqueueTunnels, Event: c.event, Log: cfg.Log,
		Peerings: func() []*v1alpha1.Peering { return c.peerings.List() },
		Go:       func(run func(context.Context)) { c.wg.Go(func() { run(c.ctx) }) },
	})

	c.farEndpoints = tenant.NewHomeEndpoints(cfg.Client, cfg.Log)
	c.tenants = &tenant.Tenants{Client: cfg.Client, Caches: c.caches, Made: map[string]*tenant.State{}, Bind: c.bindClusterID,
		ForgetNetwork: c.forgetNetwork, Event: c.event,
		Callers: func(p *v1alpha1.Peering) []string {
			return network.ShortcutSourceCIDRs(p, c.peerings.List())
		}}

	c.peerings = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peerings", ListWatch: informer.ListWatch(peerings, peerings, nil), Trim: trimPeering,
		Changed: func(before, current *v1alpha1.Peering) {
			if cfg.OnPeeringChange != nil {
				cfg.OnPeeringChange(before, current)
			}
			if before == nil || current == nil || !isUnchanged(before, current) {
				c.queue.Add(nameOf(before, current))
			}
			if network.AffectsShortcuts(before, current) {
				c.enqueueTunnels()
			}
		},
	})

	if cfg.Services {
		c.services, err = exchange.New(exchange.Config{REST: cfg.REST, Client: cfg.Client, ClusterID: cfg.ClusterID,
			Expected: c.exchangePeers, Log: cfg.Log})
	}
	return c, err
}

// isUnchanged reports whether an update needs no reconcile. Status changes are this controller's own writes and are
// ignored, except for the tunnel paths, which gateways write.
func isUnchanged(a, b *v1alpha1.Peering) bool {
	sameGeneration := a.UID == b.UID && a.Generation == b.Generation && a.DeletionTimestamp.Equal(b.DeletionTimestamp)
	sameMetadata := slices.Equal(a.Finalizers, b.Finalizers) && maps.Equal(a.Labels, b.Labels) && maps.Equal(a.Annotations, b.Annotations)
	return sameGeneration && sameMetadata && samePaths(a.Status.Tunnel, b.Status.Tunnel)
}

func nameOf(before, current *v1alpha1.Peering) string {
	if current != nil {
		return current.Name
	}
	return before.Name
}

// Wake enqueues a Peering after a short delay, so that a burst of calls causes one reconcile. It does not block and may
// be called before Run.
func (c *Controller) Wake(name string) { c.queue.AddAfter(name, batchDelay) }

// Borrows reports whether this cluster borrows from the peer and the Peering is not being deleted. known is false until
// the Peering cache has synced.
func (c *Controller) Borrows(peer string) (yes, known bool) {
	if !c.peerings.HasSynced() {
		return false, false
	}
	p, ok := c.peerings.Get("", peer)
	return ok && p.Spec.Borrow != nil && p.DeletionTimestamp == nil, true
}

// Run runs RunPeerings, RunPolicies and RunServices.
func (c *Controller) Run(ctx context.Context) {
	loop.RunAll(ctx, c.RunPeerings, c.RunPolicies, c.RunServices)
}

// RunPolicies reconciles OffloadPolicies until ctx is canceled.
func (c *Controller) RunPolicies(ctx context.Context) {
	offload.NewController(offload.ControllerConfig{REST: c.cfg.REST, Client: c.cfg.Client, Policies: c.cfg.Policies,
		Pods: c.cfg.Nodes, Log: c.cfg.Log}).Run(ctx)
}

// RunServices exchanges exported Services until ctx is canceled. It returns at once unless Config.Services is true.
func (c *Controller) RunServices(ctx context.Context) {
	if c.services != nil {
		c.services.Run(ctx)
	}
}

// RunPeerings reconciles Peerings until ctx is canceled, and waits for its goroutines. Virtual nodes and tenants are
// left in place.
func (c *Controller) RunPeerings(ctx context.Context) {
	c.ctx = ctx
	defer collector.Add(c.collectMetrics)()
	defer c.cfg.Policies.Notify(c.wakeOpenPods)()

	// One worker is enough: a reconcile never waits for a peer, and sends a bounded number of requests.
	loop.RunAll(ctx, c.peerings.Run, c.pollRoutes, loop.Workers[string]{
		Queue: c.queue, Count: 1, Synced: c.peerings.HasSynced, Reconcile: c.reconcile,
		OnError: func(name string, retries int, err error) {
			c.cfg.Log.Warn("failed to reconcile Peering", zap.String("peer", name), zap.Error(err), zap.Int("attempt", retries))
		},
	}.Run)

	c.wg.Wait()
	for name, l := range c.links {
		c.credentials[name].Stop()
		l.Stop() // the kubelet API ends its streams, after letting them drain
	}
}

// reconcile reconciles one Peering and returns the requeue delay, or 0 for no requeue.
func (c *Controller) reconcile(ctx context.Context, name string) (time.Duration, error) {
	p, ok := c.peerings.Get("", name)
	if !ok {
		c.forget(name)
		return 0, nil
	}
	p = c.status.current(ctx, p)
	deleting := p.DeletionTimestamp != nil
	if first := supersededBy(p, c.peerings.List()); first != nil && !deleting {
		return c.markDuplicate(ctx, p, first)
	}
	borrows := p.Spec.Borrow != nil && !deleting
	shares := p.Spec.Share != nil && !deleting
	if added, err := c.addFinalizers(ctx, p, borrows, shares); err != nil || added {
		return 0, err // the update triggers another reconcile
	}
	p, tunnel, err := c.network.Reconcile(ctx, p)
	if err != nil {
		return batchDelay, nil // conflict with a concurrent write
	}

	status, obs := c.initialStatus(ctx, p, tunnel, deleting)
	var after time.Duration
	if shares {
		after = c.reconcileProvider(ctx, p, status, &obs)
	}
	if borrows {
		c.reconcileConsumer(ctx, p, status, &obs)
	}
	c.exchangeServices(p, status, &obs)
	removalDelay, err := c.finalize(ctx, p, borrows, shares, status)
	if err != nil || deleting {
		return removalDelay, err
	}
	if obs.isWarmingUp(time.Now()) && hasObservedGeneration(p.Status.Conditions, p.Generation) {
		return tenant.Soonest(after, obs.tunnel.RequeueAfter(), warmUpTimeout), nil
	}
	after = tenant.Soonest(after, obs.tunnel.RequeueAfter())
	status.Conditions = computeConditions(p.Status.Conditions, obs)
	if shares && p.Spec.ClusterID != "" {
		c.farEndpoints.Set(p.Spec.ClusterID, network.IsTunnelDown(status.Conditions), network.ReachedDirectly(p, c.peerings.List()))
	}
	return tenant.Soonest(after, removalDelay), c.status.write(ctx, p, status)
}

// initialStatus returns a copy of a Peering's status and an observation, both with the tunnel's state. The provider's
// and the consumer's steps add to them.
func (c *Controller) initialStatus(ctx context.Context, p *v1alpha1.Peering, tunnel netcontroller.Result,
	deleting bool) (*v1alpha1.PeeringStatus, observation) {
	status := p.Status.DeepCopy()
	status.ObservedGeneration = p.Generation
	status.ClusterID = c.cfg.ClusterID
	obs := observation{spec: p.Spec, generation: p.Generation, localClusterID: c.cfg.ClusterID, paths: network.Paths(status)}
	if !deleting {
		c.network.UpdateStatus(ctx, p, &tunnel, status)
	}
	if p.Spec.IsRevoked() && status.Tunnel != nil {
		// agents keep a tunnel only while the local network is published
		status.Tunnel.Local = nil
		status.Tunnel.Paths = nil
	}

	obs.tunnel = tunnel
	c.publishIsolatedNodes(p.Name, status, &obs)
	if status.Tunnel != nil {
		obs.announced = status.Tunnel.Local
	}
	return status, obs
}

// forget drops the state of a Peering that no longer exists.
func (c *Controller) forget(name string) {
	c.closeLink(name)
	metrics.ForgetPeer(name)
	if c.services != nil {
		c.services.Forget(name)
	}
	delete(c.inventories.written, name)
	delete(c.received, name)
	delete(c.evacuations, name)
	delete(c.outages, name)
	c.network.Forget(name)
	c.status.forget(name)
	c.tenants.Forget(name)
}

// reconcileProvider reconciles spec.share and returns the requeue delay.
func (c *Controller) reconcileProvider(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus,
	obs *observation) time.Duration {
	c.startProvider.Do(func() {
		c.wg.Go(func() { c.caches.Run(c.ctx) })
		c.wg.Go(func() { c.pollOffers(c.ctx) })
		c.wg.Go(func() { c.farEndpoints.Run(c.ctx) })
	})

	if !c.caches.Synced() {
		obs.tenantErr = fmt.Errorf("waiting for the node and pod caches to sync")
		return pollInterval
	}

	var waiting bool
	waiting, obs.tenantErr = c.tenants.Ensure(ctx, p, status, time.Now())
	state := c.tenants.Made[p.Name]
	obs.accessEnded = state.AccessEnded()
	if status.Tenant != nil {
		status.Tenant.DNS = c.network.TenantDNS(p, status)
	}
	if obs.tenantErr != nil {
		c.cfg.Log.Warn("failed to reconcile tenant", zap.String("peer", p.Name), zap.Error(obs.tenantErr))
		return time.Second
	}
	if p.Spec.ClusterID == "" {
		return state.RequeueAfter()
	}

	obs.retainedNamespaces = state.Kept
	obs.excessNamespaces = state.Over
	obs.exchangeErr = state.ExchangeErr
	obs.spec.Share = p.Spec.Share.DeepCopy()
	obs.spec.Share.MaxNamespaces = new(status.Tenant.MaxNamespaces) // the condition names the effective limit
	if waiting {
		return namespacePollInterval
	}
	return state.RequeueAfter()
}

// reconcileConsumer reconciles spec.borrow.
func (c *Controller) reconcileConsumer(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, obs *observation) {
	defer c.reportAccess(ctx, p, status, obs) // access must be revoked even if the peer is unreachable
	l, err := c.ensureLink(ctx, p)
	if err != nil {
		obs.linkErr = err
		c.queue.AddAfter(p.Name, 2*time.Second)
		return
	}

	l.SetTunnelAddress(network.APIAddress(&p.Spec))
	obs.link = l.State()
	c.syncCredential(ctx, p, status, obs)
	if status.Tunnel != nil && status.Tunnel.Local != nil && !l.Refused() && l.Renewal != "" {
		l.PublishNetwork(status.Tunnel.Local)
	}
	if obs.link.Remote != nil && isWrongCluster(*obs) {
		return
	}

	if remote := obs.link.Remote; remote != nil && remote.Spec.Share != nil {
		status.NamespaceNames = v1alpha1.NamespaceNamesSuffixed
		if remote.Spec.Share.NamespaceNames == v1alpha1.NamespaceNamesSameIfFree {
			status.NamespaceNames = v1alpha1.NamespaceNamesSameIfFree
		}
	}

	c.observeOutage(p, obs)
	if err := c.ensureNode(ctx, p, l, obs.link, obs.isTunnelDown()); err != nil {
		obs.linkErr = err
		c.queue.AddAfter(p.Name, 2*time.Second)
	}

	obs.node, obs.hasNode = c.cfg.Nodes.State(p.Name)
	if obs.hasNode {
		status.Nodes = statusNodes(c.lastNodes[p.Name].Pools)
		status.PodRestrictions = podRestrictions(c.lastNodes[p.Name])
	}
	if obs.node.Wanted != nil && obs.link.Answered && obs.link.Err == nil {
		l.RequestAsync(c.cfg.Policies.NamespaceRequests(obs.node.Wanted), link.GrantedNamespaces(obs.link.Remote))
	}
}

// pollOffers enqueues the providers' Peerings if nodes or pods have changed or a quota is miscounted, at most once per
// offerSyncInterval.
func (c *Controller) pollOffers(ctx context.Context) {
	ticker := time.NewTicker(offerSyncInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			if miscounted := c.caches.NeedsQuotaRecount(now); c.caches.TakeChanged() || miscounted {
				c.enqueueProviders()
			}
		}
	}
}

// pollRoutes enqueues the consumers' Peerings when their pods need routes to other external endpoints or peers, and
// once when these are first known.
func (c *Controller) pollRoutes(ctx context.Context) {
	ticker := time.NewTicker(routePollInterval)
	defer ticker.Stop()

	var lastEndpoints []netip.Addr
	lastBusy := ""
	known := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		if !c.cfg.Policies.Synced() {
			continue
		}

		endpoints, synced := c.cfg.Nodes.Outside()
		if !synced {
			continue
		}

		busy := c.network.BusyPeers()
		if !known || !slices.Equal(lastEndpoints, endpoints) || lastBusy != busy {
			lastEndpoints = endpoints
			lastBusy = busy
			known = true
			for _, p := range c.peerings.List() {
				if p.Spec.Borrow != nil {
					c.queue.Add(p.Name)
				}
			}
		}
	}
}

// enqueueTunnels enqueues every Peering with tunnel mode Tunnel or External.
func (c *Controller) enqueueTunnels() {
	for _, p := range c.peerings.List() {
		if network.HasTunnel(&p.Spec) || network.External(&p.Spec) {
			c.queue.Add(p.Name)
		}
	}
}

// enqueueProviders enqueues every Peering with spec.share.
func (c *Controller) enqueueProviders() {
	for _, p := range c.peerings.List() {
		if p.Spec.Share != nil {
			c.queue.Add(p.Name)
		}
	}
}

// trimPeering drops the managed fields of subresources. Those of the spec are needed to tell manually set aliases from
// allocated ones.
func trimPeering(p *v1alpha1.Peering) {
	p.ManagedFields = slices.DeleteFunc(p.ManagedFields, func(e metav1.ManagedFieldsEntry) bool { return e.Subresource != "" })
}
