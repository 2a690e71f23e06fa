package netcontroller

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// discoveryInterval is how often rarely changing data is polled: the Service CIDRs, the API server's addresses and
	// a sample of pods. minDiscoveryInterval is the delay after an error, and the shortest delay after a sample pod has
	// changed.
	discoveryInterval    = time.Minute
	minDiscoveryInterval = 5 * time.Second
	// maxPolledPods is how many pods are checked for addresses outside the known CIDRs.
	maxPolledPods = 200
	pollTimeout   = 30 * time.Second
)

// networkDiscovery watches and polls the parts of this cluster that the tunnel depends on.
type networkDiscovery struct {
	cfg           *Config
	services      *informer.Cache[*corev1.Service] // in the system namespace
	leases        *informer.Cache[*coordinationv1.Lease]
	keys          *keyManager
	podCIDRs      *podCIDRTracker
	sampleWatcher *sampleWatcher

	mu       sync.Mutex
	lastPoll *pollResult // guarded by mu; nil before the first poll
}

// pollResult holds the data that is polled rather than watched.
type pollResult struct {
	serviceCIDRs   []netip.Prefix
	apiServiceIPs  []netip.Addr
	apiServerAddrs []netip.Addr
	podSubnets     []netip.Prefix    // subnets around the IPs of the polled pods, excluding hostNetwork pods
	samples        map[string]sample // one pod per node name
	dns            []netip.AddrPort  // the cluster DNS, if it had to be discovered
}

func newNetworkDiscovery(cfg *Config) *networkDiscovery {
	d := &networkDiscovery{cfg: cfg, keys: newKeyManager(cfg), podCIDRs: newPodCIDRTracker(cfg),
		sampleWatcher: newSampleWatcher(cfg.Client)}
	core := cfg.Client.CoreV1()
	ns := v1alpha1.SystemNamespace
	d.services = informer.New(informer.Options[*corev1.Service]{
		Name: "gateway services", ListWatch: informer.ListWatch(cfg.Client, core.Services(ns), nil),
		Changed: func(before, current *corev1.Service) {
			if _, ok := network.SlotOf(cmp.Or(current, before).Name); ok {
				cfg.OnChange()
			}
		},
	})

	d.leases = informer.New(informer.Options[*coordinationv1.Lease]{
		Name: "gateway leases", ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoordinationV1().Leases(ns), nil),
		Changed: func(before, current *coordinationv1.Lease) {
			name := cmp.Or(current, before).Name
			if _, ok := network.SlotOf(name); (ok && holderOf(before) != holderOf(current)) ||
				(name == v1alpha1.RoutesLease && !sameRoutes(before, current)) || !sameIsolation(before, current) {
				cfg.OnChange()
			}
		},
	})
	return d
}

func holderOf(l *coordinationv1.Lease) string {
	if l == nil || l.Spec.HolderIdentity == nil {
		return ""
	}
	return *l.Spec.HolderIdentity
}

// routesOf returns the CIDRs to which nodes have routes, as reported by their agents.
func routesOf(l *coordinationv1.Lease) []netip.Prefix {
	if l == nil {
		return nil
	}
	return v1alpha1.ParseNodeRoutes(l.Annotations).CIDRs()
}

func sameRoutes(a, b *coordinationv1.Lease) bool { return slices.Equal(routesOf(a), routesOf(b)) }

func (d *networkDiscovery) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, run := range []func(context.Context){d.cfg.Caches.RunNodes, d.keys.run, d.services.Run, d.leases.Run,
		d.pollLoop, d.podCIDRs.run, d.sampleWatcher.run} {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}

func (d *networkDiscovery) hasSynced() bool {
	d.mu.Lock()
	polled := d.lastPoll != nil
	d.mu.Unlock()
	_, hasEndpoints := d.cfg.Nodes.Outside()
	return polled && hasEndpoints && d.cfg.Caches.Nodes.HasSynced() && d.keys.hasSynced() && d.services.HasSynced() &&
		d.leases.HasSynced() && d.podCIDRs.hasSynced()
}

// clusterInfo returns the current view of the cluster's network and starts watching its sample pods. Only the worker
// calls it, after hasSynced.
func (d *networkDiscovery) clusterInfo() network.ClusterNetworkInfo {
	d.mu.Lock()
	found := *d.lastPoll
	d.mu.Unlock()

	outside, _ := d.cfg.Nodes.Outside() // hasSynced has checked that these are known
	s := network.ClusterNetworkInfo{
		Gateways: d.cfg.Network.Gateways, Pods: d.cfg.Network.PodRanges, Services: found.serviceCIDRs, API: found.apiServiceIPs,
		PodNets: found.podSubnets, Service: map[int]*corev1.Service{}, Holder: map[int]string{}, Port: d.cfg.Network.Port,
		Reserved: slices.Clone(d.cfg.Network.Reserved), Outside: outside, Places: d.podCIDRs.byNode(), Samples: map[string]netip.Addr{},
		Scattered: d.podCIDRs.isScattered(), IPPools: d.podCIDRs.finder.IPPools(),
	}

	for node, pod := range found.samples {
		s.Samples[node] = pod.addr
	}

	for _, a := range found.apiServerAddrs {
		s.Reserved = append(s.Reserved, network.Single(a))
	}

	for _, node := range d.cfg.Caches.Nodes.List() {
		if _, virtual := node.Labels[v1alpha1.LabelPeer]; !virtual {
			s.Nodes = append(s.Nodes, node)
		}
	}

	slices.SortFunc(s.Nodes, func(a, b *corev1.Node) int { return strings.Compare(a.Name, b.Name) })
	var samples []sample
	for _, node := range s.Sampled() {
		samples = append(samples, found.samples[node.Name])
	}

	d.sampleWatcher.set(samples)
	for _, svc := range d.services.List() {
		if slot, ok := network.SlotOf(svc.Name); ok && svc.DeletionTimestamp == nil {
			s.Service[slot] = svc
		}
	}

	for _, lease := range d.leases.List() {
		if slot, ok := network.SlotOf(lease.Name); ok {
			s.Holder[slot] = holderOf(lease)
		}
		if lease.Name == v1alpha1.RoutesLease {
			s.Routed = routesOf(lease)
		}
	}

	return s
}

// nodeChanged calls OnChange if a field of a real node that matters to the tunnel has changed.
func (d *networkDiscovery) nodeChanged(before, current *corev1.Node) {
	d.podCIDRs.nodeChanged(cmp.Or(current, before).Name, current)
	sameRole := before != nil && current != nil && network.Ready(before) == network.Ready(current) &&
		network.IsGateway(before) == network.IsGateway(current)
	if sameRole &&
		slices.Equal(before.Spec.PodCIDRs, current.Spec.PodCIDRs) && slices.Equal(before.Status.Addresses, current.Status.Addresses) {
		return
	}
	if _, virtual := cmp.Or(current, before).Labels[v1alpha1.LabelPeer]; !virtual {
		d.cfg.OnChange()
	}
}

// pollLoop polls until ctx is canceled.
func (d *networkDiscovery) pollLoop(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-d.cfg.Caches.Nodes.Synced(): // the nodes are needed to tell which pods are local
	}

	for ctx.Err() == nil {
		select {
		case <-d.sampleWatcher.stale: // this poll covers the change
		default:
		}

		wait := discoveryInterval
		if found, err := d.poll(ctx); err != nil {
			wait = minDiscoveryInterval
			if ctx.Err() == nil {
				d.cfg.Log.Warn("failed to discover the cluster network", zap.Error(err))
			}
		} else if d.record(found) {
			d.cfg.OnChange()
		}

		minDelay := time.After(minDiscoveryInterval)
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		case <-d.sampleWatcher.stale:
			select {
			case <-ctx.Done():
			case <-minDelay:
			}
		}
	}
}

func (d *networkDiscovery) record(found *pollResult) (changed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.lastPoll
	d.lastPoll = found
	return before == nil || !slices.Equal(before.serviceCIDRs, found.serviceCIDRs) ||
		!slices.Equal(before.apiServiceIPs, found.apiServiceIPs) ||
		!slices.Equal(before.apiServerAddrs, found.apiServerAddrs) || !slices.Equal(before.podSubnets, found.podSubnets) ||
		!slices.Equal(before.dns, found.dns) || !maps.Equal(before.samples, found.samples)
}

func (d *networkDiscovery) poll(ctx context.Context) (*pollResult, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()

	found := &pollResult{serviceCIDRs: d.cfg.Network.ServiceRanges}
	api, err := d.cfg.Client.CoreV1().Services(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	if err == nil {
		found.apiServiceIPs = network.Addrs(api.Spec.ClusterIPs)
	}
	if found.apiServerAddrs, err = d.listAPIServerAddrs(ctx); err != nil {
		return nil, err
	}
	if found.dns, err = d.listNameservers(ctx); err != nil {
		return nil, err
	}

	if found.serviceCIDRs == nil {
		found.serviceCIDRs, err = d.listServiceCIDRs(ctx, found.apiServiceIPs)
		if err != nil {
			return nil, err
		}
	}

	pods, err := d.listFirstPods(ctx)
	if err != nil {
		return nil, err
	}

	for _, pod := range pods {
		node, known := d.cfg.Caches.Nodes.Get("", pod.Spec.NodeName)
		if known && node.Labels[v1alpha1.LabelPeer] == "" && !pod.Spec.HostNetwork {
			d.podCIDRs.checkPod(node, &pod)
			found.podSubnets = append(found.podSubnets,
				network.EnclosingCIDRs(network.PodAddrs(&pod), network.NodeBits4, network.NodeBits6)...)
		}
	}

	found.podSubnets = address.Merge(found.podSubnets)
	found.samples = samplePods(pods)
	return found, nil
}

// listServiceCIDRs returns the cluster's Service CIDRs. Kubernetes before 1.33 does not serve them, so there they are
// guessed from the addresses of the Service "kubernetes".
func (d *networkDiscovery) listServiceCIDRs(ctx context.Context, apiServiceIPs []netip.Addr) ([]netip.Prefix, error) {
	list, err := d.cfg.Client.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return address.Merge(network.GuessServices(apiServiceIPs)), nil
	}
	if err != nil {
		return nil, err
	}

	var cidrs []netip.Prefix
	for _, r := range list.Items {
		cidrs = append(cidrs, network.Prefixes(r.Spec.CIDRs)...)
	}
	return address.Merge(cidrs), nil
}

// listFirstPods returns up to maxPolledPods pods, trimmed to the fields that poll reads.
func (d *networkDiscovery) listFirstPods(ctx context.Context) (pods []corev1.Pod, err error) {
	err = informer.Each(ctx, d.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List, metav1.ListOptions{}, func(pod *corev1.Pod) bool {
		kept := corev1.Pod{ObjectMeta: pod.ObjectMeta,
			Spec: corev1.PodSpec{NodeName: pod.Spec.NodeName, HostNetwork: pod.Spec.HostNetwork}, Status: pod.Status}
		kept.Labels = nil
		kept.Annotations = nil
		kept.ManagedFields = nil
		pods = append(pods, kept)
		return len(pods) < maxPolledPods
	})
	return pods, err
}

// listAPIServerAddrs returns the sorted addresses on which this cluster's API servers listen.
func (d *networkDiscovery) listAPIServerAddrs(ctx context.Context) ([]netip.Addr, error) {
	list, err := d.cfg.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{
		LabelSelector: discoveryv1.LabelServiceName + "=kubernetes",
	})
	if err != nil {
		return nil, err
	}

	var out []netip.Addr
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			out = append(out, network.Addrs(e.Addresses)...)
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out), nil
}
