package view

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exchanged are the endpoints of Services that clusters export, as the controller has made them: this cluster's say which peers may reach them. They
// are watched from the first Peering on that exchanges Services.
type exchanged struct {
	slices *boundedCache[*discoveryv1.EndpointSlice]

	once  sync.Once
	asked atomic.Bool
	start chan struct{} // closed when they are to run
}

func newExchanged(cfg Config, trim func(*discoveryv1.EndpointSlice) int) *exchanged {
	return &exchanged{
		start: make(chan struct{}),
		slices: newBoundedCache(cfg, "EndpointSlices of exchanged Services", informer.ListWatch(cfg.Client, cfg.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceAll),
			func(o *metav1.ListOptions) { o.LabelSelector = mcs.LabelSourceCluster }), trim),
	}
}

// ask has them watched if a Peering needs them.
func (e *exchanged) ask(p *v1alpha1.Peering) {
	if p.Spec.Services != nil && joined(p) {
		e.once.Do(func() { e.asked.Store(true); close(e.start) })
	}
}

func (e *exchanged) run(ctx context.Context) {
	if closed(ctx, e.start) {
		e.slices.run(ctx)
	}
}

// synced says whether they are known, if anybody has to know them.
func (e *exchanged) synced() bool { return !e.asked.Load() || e.slices.hasSynced() }

// exportedTo are the endpoints of this cluster's Services that the peer gets.
func exportedTo(p *v1alpha1.Peering, in input) (out []*discoveryv1.EndpointSlice) {
	for _, slice := range in.exchanged {
		if slice.Labels[mcs.LabelSourceCluster] == clusterset.Name(p.Status.ClusterID) && mayExchange(p, slice, in.peerings) &&
			slices.Contains(strings.Split(slice.Annotations[v1alpha1.AnnotationExportedTo], ","), p.Name) {
			out = append(out, slice)
		}
	}
	return out
}

// exports are the endpoints on this node of Services that the peer gets: at the ports of the Services, and whole where a headless Service gives
// clients the addresses of its pods.
func exports(p *v1alpha1.Peering, in input, s Snapshot) (whole []netip.Addr, ports []Door) {
	for _, slice := range exportedTo(p, in) {
		for _, a := range s.localEndpoints(in.self, slice) {
			whole, ports = letIn(a, slice, whole, ports)
		}
	}
	return whole, ports
}

// offers are the endpoints that the peer exports, as this cluster sees them.
func offers(p *v1alpha1.Peering, in input) (whole []netip.Addr, ports []Door) {
	for _, slice := range in.exchanged {
		if slice.Labels[mcs.LabelSourceCluster] != clusterset.Name(p.Spec.ClusterID) || !mayExchange(p, slice, in.peerings) {
			continue
		}
		for _, e := range slice.Endpoints {
			for _, text := range e.Addresses {
				if a, err := netip.ParseAddr(text); err == nil {
					whole, ports = letIn(a, slice, whole, ports)
				}
			}
		}
	}
	slices.SortFunc(whole, netip.Addr.Compare)
	return slices.Compact(whole), sortedDoors(ports)
}

// mayExchange says whether the Services of a slice's namespace are exchanged with the peer. In namespaces of tenants, others write EndpointSlices.
func mayExchange(p *v1alpha1.Peering, slice *discoveryv1.EndpointSlice, all []*v1alpha1.Peering) bool {
	if p.Spec.Services == nil || !clusterset.Exchanged(p.Spec.Services.Namespaces, slice.Namespace) || slice.Labels[v1alpha1.LabelOrigin] != "" {
		return false
	}
	return !slices.ContainsFunc(all, func(other *v1alpha1.Peering) bool {
		return other.Status.Tenant != nil && slices.ContainsFunc(other.Status.Tenant.Namespaces, func(n v1alpha1.TenantNamespace) bool { return n.RemoteName == slice.Namespace })
	})
}

// headless reports whether the Service behind a slice is headless. A peer's older export can make an import headless, so for this cluster's own
// endpoints the type of its own export counts.
func headless(slice *discoveryv1.EndpointSlice) bool {
	_, labelled := slice.Labels[corev1.IsHeadlessService]
	return labelled && slice.Annotations[v1alpha1.AnnotationExportedType] != string(mcs.ClusterSetIP)
}

func letIn(a netip.Addr, slice *discoveryv1.EndpointSlice, whole []netip.Addr, ports []Door) ([]netip.Addr, []Door) {
	if headless(slice) {
		return append(whole, a), ports
	}
	return whole, append(ports, portsAt(a, slice)...)
}
