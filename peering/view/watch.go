package view

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

const (

	// SecretName is the Secret in the system namespace that all agents read.
	SecretName = "spillway-tunnel"
)

// Config says whose view it is.
type Config struct {
	// REST reaches this cluster's API server; Client is made from it.
	REST   *rest.Config
	Client kubernetes.Interface
	// Node is the name of this node.
	Node string
	// DNS asks for what a DNS forwarder must know.
	DNS bool
	// Changed is called when Snapshot may give something else. It must not block.
	Changed func()
	// Log may be nil.
	Log *zap.Logger
}

// View keeps what the agent must know. Make it with New, then Run it once. Safe for concurrent use.
type View struct {
	cfg        Config
	client     peeringclient.Peerings
	peerings   *informer.Cache[*v1alpha1.Peering]
	nodes      *informer.Cache[*corev1.Node]
	secrets    *informer.Cache[*corev1.Secret]
	pods       *boundedCache[*corev1.Pod]
	namespaces *informer.Cache[*corev1.Namespace]
	apiSlices  *boundedCache[*discoveryv1.EndpointSlice]
	slices     *boundedCache[*discoveryv1.EndpointSlice] // run only when this cluster borrows, or opens shortcuts
	dns        *informer.Cache[*corev1.Service]          // run only when this cluster shares, as byAddress
	byAddress  *boundedCache[*corev1.Service]            // of tenants, with another address than at home
	neighbours *neighbours
	exchanged  *exchanged
	keys       *slotKeys
	places     *places

	borrows, shares sync.Once
	borrowing       atomic.Bool
	sharing         atomic.Bool
	start, lend     chan struct{} // closed when slices and dns are to run
}

// New returns a View that knows nothing before Run.
func New(cfg Config) (*View, error) {
	client, err := peeringclient.New(cfg.REST)
	if err != nil {
		return nil, err
	}
	keys, places, changed := newSlotKeys(cfg), newPlaces(cfg), cfg.Changed
	cfg.Changed = func() { keys.look(); places.look(); changed() }
	v := &View{cfg: cfg, keys: keys, places: places, client: client, start: make(chan struct{}), lend: make(chan struct{}), neighbours: newNeighbours(cfg)}
	v.exchanged = newExchanged(cfg, v.trimSlice)
	core, discovery := cfg.Client.CoreV1(), cfg.Client.DiscoveryV1()
	v.peerings = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peerings", ListWatch: informer.ListWatch(client, client, nil), Trim: trimPeering,
		Changed: func(before, now *v1alpha1.Peering) {
			if sameContent(before, now) {
				return
			}
			if now != nil && (now.Spec.Borrow != nil && joined(now) || opens(now)) {
				v.borrows.Do(func() { v.borrowing.Store(true); close(v.start) })
			}
			if now != nil {
				v.neighbours.ask(now)
				v.exchanged.ask(now)
			}
			if now != nil && (now.Spec.Share != nil || now.Spec.Services != nil) && joined(now) && cfg.DNS {
				v.shares.Do(func() { v.sharing.Store(true); close(v.lend) })
			}
			cfg.Changed()
		},
	})
	v.nodes = watched(cfg, "nodes", informer.ListWatch(cfg.Client, core.Nodes(), nil), trimNode)
	v.secrets = watched(cfg, "tunnel secret", informer.ListWatch(cfg.Client, core.Secrets(v1alpha1.SystemNamespace),
		func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", SecretName).String()
		}), trimSecret)
	v.pods = newBoundedCache(cfg, "twins on this node", informer.ListWatch(cfg.Client, core.Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", cfg.Node).String()
		o.LabelSelector = v1alpha1.LabelOrigin
	}), trimPod)
	v.namespaces = watched(cfg, "namespaces with Services for peers", informer.ListWatch(cfg.Client, core.Namespaces(),
		func(o *metav1.ListOptions) {
			o.LabelSelector = fmt.Sprintf("%s in (%s,%s)", v1alpha1.LabelOffload, v1alpha1.OffloadEnabled, v1alpha1.OffloadServices)
		}), trimNamespace)
	v.apiSlices = newBoundedCache(cfg, "EndpointSlices of the API server", informer.ListWatch(cfg.Client, discovery.EndpointSlices(metav1.NamespaceDefault),
		func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelServiceName + "=kubernetes" }),
		func(s *discoveryv1.EndpointSlice) int {
			return trimSlice(s, cfg.Node, func(string) bool { return false })
		})
	v.slices = newBoundedCache(cfg, "EndpointSlices", informer.ListWatch(cfg.Client, discovery.EndpointSlices(metav1.NamespaceAll), nil), v.trimSlice)
	v.dns = watched(cfg, "the cluster's DNS", informer.ListWatch(cfg.Client, core.Services(dnsNamespace),
		func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", dnsService).String()
		}), trimDNSService)
	v.byAddress = newBoundedCache(cfg, "Services of tenants", informer.IfAllowed(informer.ListWatch(cfg.Client, core.Services(metav1.NamespaceAll),
		func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelByAddress })), trimTenantService)
	return v, nil
}

func (v *View) trimSlice(s *discoveryv1.EndpointSlice) int {
	return trimSlice(s, v.cfg.Node, func(name string) bool {
		node, known := v.nodes.Get("", name)
		return known && node.Labels[v1alpha1.LabelPeer] == ""
	})
}

// watched is a cache of objects that only administrators and Spillway create. It reports changes of the fields that trim keeps.
func watched[T informer.Object](cfg Config, name string, lw cache.ListerWatcher, trim func(T)) *informer.Cache[T] {
	return informer.New(informer.Options[T]{
		Name: name, ListWatch: lw, Trim: trim,
		Changed: func(before, now T) {
			if !sameContent(before, now) {
				cfg.Changed()
			}
		},
	})
}

// sameContent reports whether two objects both exist and differ at most in their resource version.
func sameContent[T informer.Object](a, b T) bool {
	var none T
	if a == none || b == none {
		return false
	}
	a = a.DeepCopyObject().(T)
	a.SetResourceVersion(b.GetResourceVersion())
	return apiequality.Semantic.DeepEqual(a, b)
}

// closed waits for a channel to close, and returns false if ctx ends first.
func closed(ctx context.Context, ch <-chan struct{}) bool {
	select {
	case <-ctx.Done():
		return false
	case <-ch:
		return true
	}
}

// Run watches until ctx ends and returns when all its goroutines have.
func (v *View) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { v.peerings.Run(ctx) })
	wg.Go(func() { v.nodes.Run(ctx) })
	wg.Go(func() { v.secrets.Run(ctx) })
	wg.Go(func() { v.pods.run(ctx) })
	wg.Go(func() { v.namespaces.Run(ctx) })
	wg.Go(func() { v.apiSlices.run(ctx) })
	wg.Go(func() { v.neighbours.run(ctx) })
	wg.Go(func() { v.keys.run(ctx, v.needsKeys) })
	wg.Go(func() { v.places.run(ctx, v.needsPlaces) })
	wg.Go(func() {
		if closed(ctx, v.secrets.Synced()) {
			v.cfg.Changed() // needsKeys waits for this, and no other change may follow
		}
	})
	wg.Go(func() {
		if !closed(ctx, v.nodes.Synced()) { // trimSlice needs the nodes
			return
		}
		wg.Go(func() { v.exchanged.run(ctx) })
		if closed(ctx, v.start) {
			v.slices.run(ctx)
		}
	})
	wg.Go(func() {
		if closed(ctx, v.lend) {
			wg.Go(func() { v.byAddress.run(ctx) })
			v.dns.Run(ctx)
		}
	})
	wg.Wait()
}

// Snapshot gives what is known; false before everything was read once but the cluster's DNS, which nothing else waits for.
func (v *View) Snapshot() (Snapshot, bool) {
	synced := v.peerings.HasSynced() && v.nodes.HasSynced() && v.secrets.HasSynced() && v.pods.hasSynced() &&
		v.namespaces.HasSynced() && v.apiSlices.hasSynced() && (!v.borrowing.Load() || v.slices.hasSynced()) && v.neighbours.synced() && v.exchanged.synced() &&
		(!v.sharing.Load() || v.byAddress.hasSynced()) && (!v.needsPlaces() || v.places.synced())
	if !synced {
		return Snapshot{}, false
	}
	in := input{
		self: v.cfg.Node, peerings: v.peerings.List(), nodes: v.nodes.List(), pods: v.pods.list(), apiSlices: v.apiSlices.list(),
		dns: v.dns.List(), byAddress: v.byAddress.list(),
		neighbours: v.neighbours.pods.list(), controllers: v.neighbours.controllers.List(),
		exchanged: v.exchanged.slices.list(),
	}
	in.secrets, in.places = v.keySecrets(), v.places.nodes()
	for name := range openNamespaces(v.namespaces.List(), in.peerings) {
		in.slices = append(in.slices, v.slices.inNamespace(name)...)
	}
	for _, name := range reachedByShortcuts(in.peerings) {
		in.tenantSlices = append(in.tenantSlices, v.slices.inNamespace(name)...)
	}
	return build(in), true
}

// openNamespaces are those whose Services pods in some peer may use: their label says so, or the controller, which knows policies and Migrations.
func openNamespaces(labelled []*corev1.Namespace, peerings []*v1alpha1.Peering) map[string]bool {
	open := map[string]bool{}
	for _, ns := range labelled {
		open[ns.Name] = true
	}
	for _, p := range peerings {
		for _, name := range p.Status.OpenNamespaces {
			open[name] = true
		}
	}
	return open
}
