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

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	peeringclient "github.com/spillway-dev/spillway/peering/v1alpha1/client"
)

// Config configures a View.
type Config struct {
	// REST is the configuration for this cluster's API server. Client must be created from it.
	REST   *rest.Config
	Client kubernetes.Interface
	// Node is the name of this node.
	Node string
	// DNS enables the watches that the DNS forwarder needs.
	DNS bool
	// Changed is called when the result of Snapshot may have changed. It must not block.
	Changed func()
	// Log may be nil.
	Log *zap.Logger
}

// View caches the objects that the agent needs. Create it with New and call Run once. It is safe for concurrent use.
type View struct {
	cfg            Config
	client         peeringclient.Peerings
	peerings       *informer.Cache[*v1alpha1.Peering]
	nodes          *informer.Cache[*corev1.Node]
	secrets        *informer.Cache[*corev1.Secret]
	pods           *boundedCache[*corev1.Pod]
	namespaces     *informer.Cache[*corev1.Namespace]
	apiSlices      *boundedCache[*discoveryv1.EndpointSlice]
	slices         *boundedCache[*discoveryv1.EndpointSlice] // started once this cluster borrows or accepts shortcuts
	dns            *informer.Cache[*corev1.Service]          // started once this cluster shares or exchanges Services
	tenantServices *boundedCache[*corev1.Service]            // tenants' Services whose cluster IP differs from home's; started with dns
	localPods      *localPodCache
	exchangeSlices *exchangeSliceCache
	keys           *slotKeys
	podCIDRs       *podCIDRCache

	slicesOnce, dnsOnce   sync.Once
	slicesStarted         atomic.Bool
	dnsStarted            atomic.Bool
	startSlices, startDNS chan struct{} // closed to start slices and dns
}

// New returns a View that is empty until Run is called.
func New(cfg Config) (*View, error) {
	client, err := peeringclient.New(cfg.REST)
	if err != nil {
		return nil, err
	}

	keys := newSlotKeys(cfg)
	podCIDRs := newPodCIDRCache(cfg)
	changed := cfg.Changed
	cfg.Changed = func() {
		keys.wake()
		podCIDRs.wake()
		changed()
	}

	v := &View{cfg: cfg, keys: keys, podCIDRs: podCIDRs, client: client, startSlices: make(chan struct{}), startDNS: make(chan struct{}), localPods: newLocalPodCache(cfg)}
	v.exchangeSlices = newExchangeSliceCache(cfg, v.trimSlice)
	core := cfg.Client.CoreV1()
	discovery := cfg.Client.DiscoveryV1()

	v.peerings = informer.New(informer.Options[*v1alpha1.Peering]{
		Name: "peerings", ListWatch: informer.ListWatch(client, client, nil), Trim: trimPeering,
		Changed: func(before, after *v1alpha1.Peering) {
			if sameContent(before, after) {
				return
			}

			keys.onPeeringChange(before, after)
			if after != nil && ((after.Spec.Borrow != nil && hasTunnel(after)) || hasOpenShortcuts(after)) {
				v.slicesOnce.Do(func() {
					v.slicesStarted.Store(true)
					close(v.startSlices)
				})
			}

			if after != nil {
				v.localPods.startIfNeeded(after)
				v.exchangeSlices.startIfNeeded(after)
			}

			sharesOrExchanges := after != nil && (after.Spec.Share != nil || after.Spec.Services != nil)
			if sharesOrExchanges && hasTunnel(after) && cfg.DNS {
				v.dnsOnce.Do(func() {
					v.dnsStarted.Store(true)
					close(v.startDNS)
				})
			}
			cfg.Changed()
		},
	})

	v.nodes = newWatchCache(cfg, "nodes", informer.ListWatch(cfg.Client, core.Nodes(), nil), trimNode)
	v.secrets = newWatchCache(cfg, "tunnel secret", informer.ListWatch(cfg.Client, core.Secrets(v1alpha1.SystemNamespace),
		func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", v1alpha1.TunnelSecret).String()
		}), trimSecret)
	v.pods = newBoundedCache(cfg, "twins on this node", informer.ListWatch(cfg.Client, core.Pods(metav1.NamespaceAll), func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", cfg.Node).String()
		o.LabelSelector = v1alpha1.LabelOrigin
	}), trimPod)
	v.namespaces = newWatchCache(cfg, "namespaces with Services for peers", informer.ListWatch(cfg.Client, core.Namespaces(),
		func(o *metav1.ListOptions) {
			o.LabelSelector = fmt.Sprintf("%s in (%s,%s)", v1alpha1.LabelOffload, v1alpha1.OffloadEnabled, v1alpha1.OffloadServices)
		}), trimNamespace)
	v.apiSlices = newBoundedCache(cfg, "EndpointSlices of the API server", informer.ListWatch(cfg.Client, discovery.EndpointSlices(metav1.NamespaceDefault),
		func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelServiceName + "=kubernetes" }),
		func(s *discoveryv1.EndpointSlice) int {
			return trimSlice(s, cfg.Node, func(string) bool { return false })
		})

	v.slices = newBoundedCache(cfg, "EndpointSlices", informer.ListWatch(cfg.Client, discovery.EndpointSlices(metav1.NamespaceAll), nil), v.trimSlice)
	v.dns = newWatchCache(cfg, "DNS Service", informer.ListWatch(cfg.Client, core.Services(dnsNamespace),
		func(o *metav1.ListOptions) {
			o.FieldSelector = fields.OneTermEqualSelector("metadata.name", dnsService).String()
		}), trimDNSService)
	v.tenantServices = newBoundedCache(cfg, "Services of tenants", informer.IfAllowed(informer.ListWatch(cfg.Client, core.Services(metav1.NamespaceAll),
		func(o *metav1.ListOptions) { o.LabelSelector = v1alpha1.LabelByAddress })), trimTenantService)
	return v, nil
}

func (v *View) trimSlice(s *discoveryv1.EndpointSlice) int {
	return trimSlice(s, v.cfg.Node, func(name string) bool {
		node, known := v.nodes.Get("", name)
		return known && node.Labels[v1alpha1.LabelPeer] == ""
	})
}

// newWatchCache returns a cache for objects that only administrators and Spillway create. It reports changes of the
// fields that trim keeps.
func newWatchCache[T informer.Object](cfg Config, name string, lw cache.ListerWatcher, trim func(T)) *informer.Cache[T] {
	return informer.New(informer.Options[T]{
		Name: name, ListWatch: lw, Trim: trim,
		Changed: func(before, after T) {
			if !sameContent(before, after) {
				cfg.Changed()
			}
		},
	})
}

// sameContent reports whether two objects both exist and differ at most in their resource version.
func sameContent[T informer.Object](a, b T) bool {
	var zero T
	if a == zero || b == zero {
		return false
	}
	a = a.DeepCopyObject().(T)
	a.SetResourceVersion(b.GetResourceVersion())
	return apiequality.Semantic.DeepEqual(a, b)
}

// waitClosed waits for ch to be closed. It returns false if ctx is done first.
func waitClosed(ctx context.Context, ch <-chan struct{}) bool {
	select {
	case <-ctx.Done():
		return false
	case <-ch:
		return true
	}
}

// Run runs the watches until ctx is done, and waits for them to stop.
func (v *View) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { v.peerings.Run(ctx) })
	wg.Go(func() { v.nodes.Run(ctx) })
	wg.Go(func() { v.secrets.Run(ctx) })
	wg.Go(func() { v.pods.run(ctx) })
	wg.Go(func() { v.namespaces.Run(ctx) })
	wg.Go(func() { v.apiSlices.run(ctx) })
	wg.Go(func() { v.localPods.run(ctx) })
	wg.Go(func() { v.keys.run(ctx, v.needsKeys) })
	wg.Go(func() { v.podCIDRs.run(ctx, v.needsPodCIDRs) })
	wg.Go(func() {
		if waitClosed(ctx, v.secrets.Synced()) {
			v.cfg.Changed() // needsKeys waits for this, and no other change may follow
		}
	})

	wg.Go(func() {
		if !waitClosed(ctx, v.nodes.Synced()) { // trimSlice needs the nodes
			return
		}
		wg.Go(func() { v.exchangeSlices.run(ctx) })
		if waitClosed(ctx, v.startSlices) {
			v.slices.run(ctx)
		}
	})

	wg.Go(func() {
		if waitClosed(ctx, v.startDNS) {
			wg.Go(func() { v.tenantServices.run(ctx) })
			v.dns.Run(ctx)
		}
	})
	wg.Wait()
}

// Snapshot returns the current state. It returns false until all required caches have synced. The cache of the DNS
// Service is not required.
func (v *View) Snapshot() (Snapshot, bool) {
	synced := v.peerings.HasSynced() && v.nodes.HasSynced() && v.secrets.HasSynced() && v.pods.hasSynced() &&
		v.namespaces.HasSynced() && v.apiSlices.hasSynced() && (!v.slicesStarted.Load() || v.slices.hasSynced()) && v.localPods.hasSynced() && v.exchangeSlices.hasSynced() &&
		(!v.dnsStarted.Load() || v.tenantServices.hasSynced()) && (!v.needsPodCIDRs() || v.podCIDRs.hasSynced())
	if !synced {
		return Snapshot{}, false
	}

	in := input{
		self: v.cfg.Node, peerings: v.peerings.List(), nodes: v.nodes.List(), pods: v.pods.list(), apiSlices: v.apiSlices.list(),
		dns: v.dns.List(), tenantServices: v.tenantServices.list(),
		localPods: v.localPods.pods.list(), ingressNamespaces: v.localPods.ingressNamespaces.List(),
		exchangeSlices: v.exchangeSlices.slices.list(),
	}

	in.secrets = v.keySecrets()
	in.podCIDRs = v.podCIDRs.byNode()
	for name := range openNamespaces(v.namespaces.List(), in.peerings) {
		in.slices = append(in.slices, v.slices.inNamespace(name)...)
	}

	for _, name := range shortcutNamespaces(in.peerings) {
		in.tenantSlices = append(in.tenantSlices, v.slices.inNamespace(name)...)
	}
	return build(in), true
}

// openNamespaces returns the namespaces whose Services pods in some peer may use: those with the offload label, and
// those that the controller lists in a Peering's status because of an OffloadPolicy or a Migration.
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
