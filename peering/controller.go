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
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/internal/metrics"
	"github.com/spillway-dev/spillway/peering/exchange"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/offload"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (
	// offerEvery is how often a changed offer is written: half of the two seconds within which it must be followed.
	offerEvery = time.Second
	// removeEvery is how often the taking away of a node or tenant is looked at.
	removeEvery = 300 * time.Millisecond
	// wakeAfter is how long a change of a virtual node may wait for others to be looked at together.
	wakeAfter = 50 * time.Millisecond
	// openEvery is how often a new namespace of a tenant is looked at until it is complete, and the pause between two batches of namespaces.
	openEvery = 50 * time.Millisecond
	// rulesEvery is how often followRules looks.
	rulesEvery = time.Second
	// reconcileTimeout bounds one pass.
	reconcileTimeout = 30 * time.Second
)

// Config says for which cluster the controller works.
type Config struct {
	// REST reaches this cluster's API server.
	REST *rest.Config
	// Client is made from REST.
	Client kubernetes.Interface
	// ClusterID of this cluster.
	ClusterID string
	// Nodes shows the peers.
	Nodes VirtualNodes
	// Policies are this cluster's; they run already.
	Policies *offload.Policies
	// Network says what cannot be found about this cluster's network.
	Network network.Config
	// Services says whether exported Services are exchanged with peers that want it.
	Services bool
	Log      *zap.Logger
}

// Controller keeps every Peering of one cluster. Make it with New, then Run it once.
type Controller struct {
	cfg      Config
	client   peeringclient.Peerings
	peerings *informer.Cache[*v1alpha1.Peering]
	status   *statusWriter
	audit    inventoryWriter
	queue    workqueue.TypedRateLimitingInterface[string]
	caches   *tenant.Caches
	tenants  *tenant.Tenants
	network  *surveyor
	far      *tenant.FarEndpoints
	services *exchange.Exchange // nil: not here

	ctx      context.Context       // of Run
	provider sync.Once             // starts caches
	wg       sync.WaitGroup        // caches and the offer ticker
	links    map[string]*link.Link // by name of the Peering; belongs to the worker
	last     map[string]Node       // by name of the Peering; as handed over last; belongs to the worker
}

// New returns a Controller that does nothing before Run.
func New(cfg Config) (*Controller, error) {
	peerings, err := peeringclient.New(cfg.REST)
	if err != nil {
		return nil, err
	}
	c := &Controller{
		cfg: cfg, client: peerings, status: newStatusWriter(peerings), links: map[string]*link.Link{}, last: map[string]Node{},
		queue: workqueue.NewTypedRateLimitingQueueWithConfig(
			workqueue.NewTypedItemExponentialFailureRateLimiter[string](50*time.Millisecond, 10*time.Second),
			workqueue.TypedRateLimitingQueueConfig[string]{Name: "peerings", MetricsProvider: metrics.Queues{}}),
	}
	c.audit = newInventoryWriter(cfg.Client)
	c.caches = tenant.NewCaches(cfg.Client, c.wakeProviders, func(before, now *corev1.Node) { c.network.nodeChanged(before, now) },
		func(uid types.UID, pod *corev1.Pod) { c.network.places.finder.SetPod(uid, pod) })
	c.network = newSurveyor(&c.cfg, c.caches, c.wakeTunnels)
	c.far = tenant.NewFarEndpoints(cfg.Client, cfg.Log)
	c.tenants = &tenant.Tenants{Client: cfg.Client, Caches: c.caches, Made: map[string]*tenant.State{}, Callers: func(p *v1alpha1.Peering) []string {
		return network.Callers(p, c.peerings.List())
	}}
	c.peerings = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peerings", ListWatch: informer.ListWatch(peerings, peerings, nil), Trim: trimPeering,
		Changed: func(before, now *v1alpha1.Peering) {
			if before == nil || now == nil || !sameWish(before, now) {
				c.queue.Add(nameOf(before, now))
			}
			if network.Entangled(before, now) {
				c.wakeTunnels()
			}
		},
	})
	if cfg.Services {
		c.services, err = exchange.New(exchange.Config{REST: cfg.REST, Client: cfg.Client, ClusterID: cfg.ClusterID, Expected: c.exchanging, Log: cfg.Log})
	}
	return c, err
}

// sameWish says that only the status differs, which this controller wrote itself, but for the paths of the tunnel.
func sameWish(a, b *v1alpha1.Peering) bool {
	return a.UID == b.UID && a.Generation == b.Generation && a.DeletionTimestamp.Equal(b.DeletionTimestamp) &&
		slices.Equal(a.Finalizers, b.Finalizers) && maps.Equal(a.Labels, b.Labels) && samePaths(a.Status.Tunnel, b.Status.Tunnel)
}

func nameOf(before, now *v1alpha1.Peering) string {
	if now != nil {
		return now.Name
	}
	return before.Name
}

// Wake looks at a Peering again within wakeAfter: a thousand pods that go call it a thousand times, and are looked at
// together. It does not block and may be called before Run.
func (c *Controller) Wake(name string) { c.queue.AddAfter(name, wakeAfter) }

// Borrows says whether this cluster borrows from a peer, and goes on doing so; known is false until all Peerings have been read.
func (c *Controller) Borrows(peer string) (yes, known bool) {
	if !c.peerings.HasSynced() {
		return false, false
	}
	p, ok := c.peerings.Get("", peer)
	return ok && p.Spec.Borrow != nil && p.DeletionTimestamp == nil, true
}

// Run works until ctx ends; it returns when all its goroutines have. Virtual nodes and tenants stay as they are.
func (c *Controller) Run(ctx context.Context) {
	c.ctx = ctx
	defer scraped.Add(c.tell)()
	c.wg.Go(func() { c.peerings.Run(ctx) })
	c.wg.Go(func() {
		offload.NewMisfits(offload.MisfitsConfig{REST: c.cfg.REST, Client: c.cfg.Client, Policies: c.cfg.Policies, Pods: c.cfg.Nodes, Log: c.cfg.Log}).Run(ctx)
	})
	c.wg.Go(func() { c.followRules(ctx) })
	if c.services != nil {
		c.wg.Go(func() { c.services.Run(ctx) })
	}
	c.wg.Go(func() {
		for c.work(ctx) {
		}
	})
	<-ctx.Done()
	c.queue.ShutDown()
	c.wg.Wait()
	for _, l := range c.links {
		l.Close()
	}
}

// work takes one Peering. One worker serves all: a pass does not wait for a peer, and sends a bounded number of requests to this
// cluster's API server.
func (c *Controller) work(ctx context.Context) bool {
	name, quit := c.queue.Get()
	if quit {
		return false
	}
	defer c.queue.Done(name)
	if !c.peerings.HasSynced() {
		c.queue.AddAfter(name, removeEvery)
		return true
	}
	bounded, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	after, err := c.reconcile(bounded, name)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		c.cfg.Log.Warn("peering not reconciled", zap.String("peer", name), zap.Error(err),
			zap.Int("attempt", c.queue.NumRequeues(name)))
		c.queue.AddRateLimited(name)
	default:
		c.queue.Forget(name)
		if after > 0 {
			c.queue.AddAfter(name, after)
		}
	}
	return true
}

// reconcile does one pass over a Peering. It returns when to look again although nothing changed (0: not by time).
func (c *Controller) reconcile(ctx context.Context, name string) (time.Duration, error) {
	p, ok := c.peerings.Get("", name)
	if !ok {
		c.closeLink(name)
		metrics.ForgetPeer(name)
		if c.services != nil {
			c.services.Forget(name)
		}
		delete(c.audit.written, name)
		delete(c.network.seen, name)
		c.status.forget(name)
		c.tenants.Forget(name)
		return 0, nil
	}
	p = c.status.current(ctx, p)
	deleting := p.DeletionTimestamp != nil
	if first := firstWith(p, c.peerings.List()); first != nil && !deleting {
		return c.second(ctx, p, first)
	}
	borrows, shares := p.Spec.Borrow != nil && !deleting, p.Spec.Share != nil && !deleting
	if added, err := c.addFinalizers(ctx, p, borrows, shares); err != nil || added {
		return 0, err // the change comes back as an event
	}
	p, agreed, err := c.agree(ctx, p)
	if err != nil {
		return wakeAfter, nil // somebody wrote at the same time
	}
	status := p.Status.DeepCopy()
	status.ObservedGeneration, status.ClusterID = p.Generation, c.cfg.ClusterID
	seen := observation{spec: p.Spec, generation: p.Generation, self: c.cfg.ClusterID, paths: network.Paths(status)}
	var after time.Duration
	if !deleting {
		c.tunnelStatus(ctx, p, &agreed, status)
	}
	seen.tunnel = agreed
	if shares {
		after = c.share(ctx, p, status, &seen)
	}
	if borrows {
		c.borrow(ctx, p, status, &seen)
	}
	c.exchangeServices(p, status, &seen)
	removing, err := c.removeUnwanted(ctx, p, borrows, shares, status)
	if err != nil || deleting {
		return removing, err
	}
	if seen.settling(time.Now()) && judged(p.Status.Conditions, p.Generation) {
		return tenant.Soonest(after, seen.tunnel.after(), settleWithin), nil
	}
	after = tenant.Soonest(after, seen.tunnel.after())
	status.Conditions = conditions(p.Status.Conditions, seen)
	if shares {
		c.far.Set(p.Spec.ClusterID, network.Down(status.Conditions), network.ReachedDirectly(p, c.peerings.List()))
	}
	return tenant.Soonest(after, removing), c.status.write(ctx, p, status)
}

// share is the provider's half of a pass.
func (c *Controller) share(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, seen *observation) time.Duration {
	c.provider.Do(func() {
		c.wg.Go(func() { c.caches.Run(c.ctx) })
		c.wg.Go(func() { c.followOffers(c.ctx) })
		c.wg.Go(func() { c.far.Run(c.ctx) })
	})
	if !c.caches.Synced() {
		seen.tenantErr = fmt.Errorf("reading the cluster's nodes and pods")
		return removeEvery
	}
	var waiting bool
	waiting, seen.tenantErr = c.tenants.Ensure(ctx, p, status, time.Now())
	if status.Tenant != nil {
		status.Tenant.DNS = c.tenantDNS(p, status)
	}
	if seen.tenantErr != nil {
		c.cfg.Log.Warn("tenant not in place", zap.String("peer", p.Name), zap.Error(seen.tenantErr))
		return time.Second
	}
	made := c.tenants.Made[p.Name]
	seen.kept, seen.over, seen.exchangeErr = made.Kept, made.Over, made.ExchangeErr
	seen.spec.Share = p.Spec.Share.DeepCopy()
	seen.spec.Share.MaxNamespaces = new(status.Tenant.MaxNamespaces) // the condition names the effective limit
	if waiting {
		return openEvery
	}
	return made.Again()
}

// borrow is the consumer's half of a pass.
func (c *Controller) borrow(ctx context.Context, p *v1alpha1.Peering, status *v1alpha1.PeeringStatus, seen *observation) {
	defer c.reportAccess(ctx, p, status, seen) // whether the peer answers or not: what a policy no longer opens is closed at once
	l, err := c.ensureLink(ctx, p)
	if err != nil {
		seen.linkErr = err
		c.queue.AddAfter(p.Name, 2*time.Second)
		return
	}
	l.Through(network.APIAddress(&p.Spec))
	if status.Tunnel != nil && status.Tunnel.Local != nil {
		l.Hand(status.Tunnel.Local)
	}
	seen.link = l.State()
	if seen.link.Remote != nil && wrongCluster(*seen) {
		return
	}
	if err := c.ensureNode(ctx, p, l, seen.link); err != nil {
		seen.linkErr = err
	}
	seen.node, seen.hasNode = c.cfg.Nodes.State(p.Name)
	if seen.hasNode {
		status.Nodes = []v1alpha1.VirtualNode{{Name: v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow)}}
	}
	if seen.node.Wanted != nil && seen.link.Answered && seen.link.Err == nil {
		l.Want(c.cfg.Policies.Wishes(seen.node.Wanted), link.GivenBy(seen.link.Remote))
	}
}

// ensureNode hands over the virtual node as the peer's word, or the last known, calls for it.
func (c *Controller) ensureNode(ctx context.Context, p *v1alpha1.Peering, l *link.Link, s link.State) error {
	last, known := c.last[p.Name]
	switch {
	case hasOffer(s.Remote) && s.Answered:
		last = wantedNode(p, l, s, c.atHome)
	case known && s.Answered && l.Peering.HasSynced():
		if !last.Lost {
			last.Since = time.Now()
		}
		last.Lost, last.Reason, last.Message = true, v1alpha1.ReasonNoOffer, "the provider no longer offers anything: pods there may have ended"
	case known && s.Lost && !s.Answered: // it is asked otherwise than before, and has not answered to that
		if !last.Lost {
			last.Since = s.Last
		}
		last.Lost, last.Reason, last.Message = true, "PeerUnreachable", lostMessage(l.Server(), s.Err)
	case !known && s.Lost && len(p.Status.Nodes) > 0:
		node, err := c.cfg.Client.CoreV1().Nodes().Get(ctx, v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow), metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the virtual node of peer %s: %w", p.Name, err)
		}
		last = lastKnown(p, l, node, s)
	default:
		return nil
	}
	last.Addresses, last.OwnAddresses = network.SeenAs(&p.Spec, c.network.own...), network.OwnSeenAs(&p.Spec)
	last.OwnPods, last.HomeAPI = network.OwnPods(p), network.OwnAPI(p, last.OwnAddresses)
	c.last[p.Name] = last
	c.cfg.Policies.SetPlace(last.Peer, last.NodeName, last.Labels, s.Remote == nil || len(s.Remote.Status.NodeLabels) > 0) // else the Node itself was read
	c.cfg.Nodes.Ensure(last)
	return nil
}

// followOffers looks at the offers again when the cluster's nodes or pods changed, or a quota is wrong, at most once per offerEvery.
func (c *Controller) followOffers(ctx context.Context) {
	ticker := time.NewTicker(offerEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			if wrong := c.caches.Miscounted(now); c.caches.TakeChanged() || wrong {
				c.wakeProviders()
			}
		}
	}
}

// followRules looks at the Peerings that borrow again when their pods need routes to other machines or peers, and once when that is first known.
func (c *Controller) followRules(ctx context.Context) {
	ticker := time.NewTicker(rulesEvery)
	defer ticker.Stop()
	var machines []netip.Addr
	busy, known := "", false
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if !c.cfg.Policies.Synced() {
			continue
		}
		outside, sure := c.cfg.Nodes.Outside()
		if !sure {
			continue
		}
		running := c.busyPeers()
		if !known || !slices.Equal(machines, outside) || busy != running {
			machines, busy, known = outside, running, true
			for _, p := range c.peerings.List() {
				if p.Spec.Borrow != nil {
					c.queue.Add(p.Name)
				}
			}
		}
	}
}

// wakeTunnels looks again at every Peering whose networks are joined.
func (c *Controller) wakeTunnels() {
	for _, p := range c.peerings.List() {
		if network.Joined(&p.Spec) || network.External(&p.Spec) {
			c.queue.Add(p.Name)
		}
	}
}

// wakeProviders looks again at every Peering that shares.
func (c *Controller) wakeProviders() {
	for _, p := range c.peerings.List() {
		if p.Spec.Share != nil {
			c.queue.Add(p.Name)
		}
	}
}

// trimPeering keeps, of the record of who wrote what, the part about the spec: it tells aliases that somebody set by hand
// from ours.
func trimPeering(p *v1alpha1.Peering) {
	p.ManagedFields = slices.DeleteFunc(p.ManagedFields, func(e metav1.ManagedFieldsEntry) bool { return e.Subresource != "" })
}
