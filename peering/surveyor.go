package peering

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

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// surveyEvery is how often what hardly ever changes is read: the ranges of Services, the address of the API server,
	// and a sample of pods. surveyAgain is the shortest time between two surveys: after an error, or when a sample has ended.
	surveyEvery = time.Minute
	surveyAgain = 5 * time.Second
	// surveyPods is how many pods are looked at for addresses outside of the known ranges.
	surveyPods = 200
)

// surveyor watches what the tunnel needs to know of this cluster. It runs once a Peering has mode Tunnel.
type surveyor struct {
	cfg    *Config
	caches *tenant.Caches // for the nodes
	wake   func()         // called when look may give something else; does not block

	start    sync.Once
	services *informer.Cache[*corev1.Service] // of the system namespace
	leases   *informer.Cache[*coordinationv1.Lease]
	seen     map[string][]address.Alias // by Peering: as what its peer is seen since the last pass; belongs to the worker
	keys     *keyring
	places   *places
	named    *sampleWatch
	own      []netip.Prefix // ranges of this cluster's pods and Services; belongs to the worker; nil: not known

	mu     sync.Mutex
	survey *survey // guarded by mu; nil before the first
}

// survey is what is read from time to time. Plain values.
type survey struct {
	services []netip.Prefix
	api      []netip.Addr
	apiAt    []netip.Addr      // where the API servers listen
	pods     []netip.Prefix    // around the addresses of some pods with a network of their own
	samples  map[string]sample // of each node one of them
	dns      []netip.AddrPort  // of the cluster, where it has to be looked for
}

func newSurveyor(cfg *Config, caches *tenant.Caches, wake func()) *surveyor {
	n := &surveyor{cfg: cfg, caches: caches, wake: wake, seen: map[string][]address.Alias{}, keys: newKeyring(cfg, wake), places: newPlaces(cfg, caches, wake),
		named: newSampleWatch(cfg.Client)}
	core, ns := cfg.Client.CoreV1(), v1alpha1.SystemNamespace
	n.services = informer.New(informer.Options[*corev1.Service]{
		Name: "gateway services", ListWatch: informer.ListWatch(cfg.Client, core.Services(ns), nil),
		Changed: func(before, now *corev1.Service) {
			if _, ok := network.SlotOf(cmp.Or(now, before).Name); ok {
				wake()
			}
		},
	})
	n.leases = informer.New(informer.Options[*coordinationv1.Lease]{
		Name: "gateway leases", ListWatch: informer.ListWatch(cfg.Client, cfg.Client.CoordinationV1().Leases(ns), nil),
		Changed: func(before, now *coordinationv1.Lease) {
			name := cmp.Or(now, before).Name
			if _, ok := network.SlotOf(name); ok && holderOf(before) != holderOf(now) || name == v1alpha1.RoutesLease && !sameRoutes(before, now) {
				wake()
			}
		},
	})
	return n
}

func holderOf(l *coordinationv1.Lease) string {
	if l == nil || l.Spec.HolderIdentity == nil {
		return ""
	}
	return *l.Spec.HolderIdentity
}

// routesOf are the ranges to which nodes have routes, as their agents say.
func routesOf(l *coordinationv1.Lease) []netip.Prefix {
	if l == nil {
		return nil
	}
	return v1alpha1.ParseNodeRoutes(l.Annotations).Ranges()
}

func sameRoutes(a, b *coordinationv1.Lease) bool { return slices.Equal(routesOf(a), routesOf(b)) }

// run watches until ctx ends.
func (n *surveyor) run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, run := range []func(context.Context){n.caches.RunNodes, n.keys.run, n.services.Run, n.leases.Run, n.keepSurveying, n.places.run, n.named.run} {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}

func (n *surveyor) synced() bool {
	n.mu.Lock()
	surveyed := n.survey != nil
	n.mu.Unlock()
	_, outside := n.cfg.Nodes.Outside()
	return surveyed && outside && n.caches.Nodes.HasSynced() && n.keys.synced() && n.services.HasSynced() && n.leases.HasSynced() && n.places.synced()
}

// look gathers what is known, and has the pods watched that it names as samples. Call it when synced, from the worker.
func (n *surveyor) look() network.Surroundings {
	n.mu.Lock()
	found := *n.survey
	n.mu.Unlock()
	outside, _ := n.cfg.Nodes.Outside() // synced has asked
	s := network.Surroundings{
		Gateways: n.cfg.Network.Gateways, Pods: n.cfg.Network.PodRanges, Services: found.services, API: found.api,
		PodNets: found.pods, Service: map[int]*corev1.Service{}, Holder: map[int]string{}, Port: n.cfg.Network.Port,
		Reserved: slices.Clone(n.cfg.Network.Reserved), Outside: outside, Places: n.places.nodes(), Samples: map[string]netip.Addr{},
	}
	for node, pod := range found.samples {
		s.Samples[node] = pod.addr
	}
	for _, a := range found.apiAt {
		s.Reserved = append(s.Reserved, network.Single(a))
	}
	for _, node := range n.caches.Nodes.List() {
		if _, virtual := node.Labels[v1alpha1.LabelPeer]; !virtual {
			s.Nodes = append(s.Nodes, node)
		}
	}
	slices.SortFunc(s.Nodes, func(a, b *corev1.Node) int { return strings.Compare(a.Name, b.Name) })
	var named []sample
	for _, node := range s.Sampled() {
		named = append(named, found.samples[node.Name])
	}
	n.named.set(named)
	for _, svc := range n.services.List() {
		if slot, ok := network.SlotOf(svc.Name); ok && svc.DeletionTimestamp == nil {
			s.Service[slot] = svc
		}
	}
	for _, lease := range n.leases.List() {
		if slot, ok := network.SlotOf(lease.Name); ok {
			s.Holder[slot] = holderOf(lease)
		}
		if lease.Name == v1alpha1.RoutesLease {
			s.Routed = routesOf(lease)
		}
	}
	return s
}

// nodeChanged wakes when what the tunnel needs of a node changed.
func (n *surveyor) nodeChanged(before, now *corev1.Node) {
	n.places.nodeChanged(cmp.Or(now, before).Name, now)
	if before != nil && now != nil && network.Ready(before) == network.Ready(now) && network.IsGateway(before) == network.IsGateway(now) &&
		slices.Equal(before.Spec.PodCIDRs, now.Spec.PodCIDRs) && slices.Equal(before.Status.Addresses, now.Status.Addresses) {
		return
	}
	if _, virtual := cmp.Or(now, before).Labels[v1alpha1.LabelPeer]; !virtual {
		n.wake()
	}
}

// keepSurveying reads what is not watched until ctx ends.
func (n *surveyor) keepSurveying(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-n.caches.Nodes.Synced(): // they tell which pods are here
	}
	for ctx.Err() == nil {
		select {
		case <-n.named.stale: // this survey sees it
		default:
		}
		wait := surveyEvery
		if found, err := n.read(ctx); err != nil {
			wait = surveyAgain
			if ctx.Err() == nil {
				n.cfg.Log.Warn("network of this cluster not read", zap.Error(err))
			}
		} else if n.note(found) {
			n.wake()
		}
		rested := time.After(surveyAgain)
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		case <-n.named.stale:
			select {
			case <-ctx.Done():
			case <-rested:
			}
		}
	}
}

func (n *surveyor) note(found *survey) (changed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	before := n.survey
	n.survey = found
	return before == nil || !slices.Equal(before.services, found.services) || !slices.Equal(before.api, found.api) ||
		!slices.Equal(before.apiAt, found.apiAt) || !slices.Equal(before.pods, found.pods) || !slices.Equal(before.dns, found.dns) || !maps.Equal(before.samples, found.samples)
}

func (n *surveyor) read(ctx context.Context) (*survey, error) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	found := &survey{services: n.cfg.Network.ServiceRanges}
	api, err := n.cfg.Client.CoreV1().Services(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	if err == nil {
		found.api = network.Addrs(api.Spec.ClusterIPs)
	}
	if found.apiAt, err = n.apiServers(ctx); err != nil {
		return nil, err
	}
	if found.dns, err = n.readNameservers(ctx); err != nil {
		return nil, err
	}
	if found.services == nil {
		list, err := n.cfg.Client.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return nil, err
		}
		if err == nil {
			for _, r := range list.Items {
				found.services = append(found.services, network.Prefixes(r.Spec.CIDRs)...)
			}
		} else {
			found.services = network.GuessServices(found.api) // before Kubernetes 1.33
		}
		found.services = address.Merge(found.services)
	}
	pods, err := n.firstPods(ctx)
	if err != nil {
		return nil, err
	}
	for _, pod := range pods {
		node, known := n.caches.Nodes.Get("", pod.Spec.NodeName)
		if known && node.Labels[v1alpha1.LabelPeer] == "" && !pod.Spec.HostNetwork {
			n.places.look(node, &pod)
			found.pods = append(found.pods, network.Surround(network.PodAddrs(&pod), network.NodeBits4, network.NodeBits6)...)
		}
	}
	found.pods, found.samples = address.Merge(found.pods), samplePods(pods)
	return found, nil
}

// firstPods returns surveyPods pods, with the fields that a survey reads.
func (n *surveyor) firstPods(ctx context.Context) (pods []corev1.Pod, err error) {
	err = informer.Each(ctx, n.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List, metav1.ListOptions{}, func(pod *corev1.Pod) bool {
		kept := corev1.Pod{ObjectMeta: pod.ObjectMeta, Spec: corev1.PodSpec{NodeName: pod.Spec.NodeName, HostNetwork: pod.Spec.HostNetwork}, Status: pod.Status}
		kept.Labels, kept.Annotations, kept.ManagedFields = nil, nil, nil
		pods = append(pods, kept)
		return len(pods) < surveyPods
	})
	return pods, err
}

// apiServers are the addresses at which the API servers of this cluster listen, sorted.
func (n *surveyor) apiServers(ctx context.Context) ([]netip.Addr, error) {
	list, err := n.cfg.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{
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
