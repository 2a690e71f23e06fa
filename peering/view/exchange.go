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

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// exchangeSliceCache holds the EndpointSlices that the controller creates for exported Services. Those with this
// cluster's endpoints list the peers that may reach them. The watch starts with the first Peering that exchanges
// Services.
type exchangeSliceCache struct {
	slices *boundedCache[*discoveryv1.EndpointSlice]

	once    sync.Once
	started atomic.Bool
	start   chan struct{} // closed to start the watch
}

func newExchangeSliceCache(cfg Config, trim func(*discoveryv1.EndpointSlice) int) *exchangeSliceCache {
	return &exchangeSliceCache{
		start: make(chan struct{}),
		slices: newBoundedCache(cfg, "EndpointSlices of exchanged Services",
			informer.ListWatch(cfg.Client, cfg.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceAll),
				func(o *metav1.ListOptions) { o.LabelSelector = mcs.LabelSourceCluster }), trim),
	}
}

// startIfNeeded starts the watch if the Peering needs it.
func (e *exchangeSliceCache) startIfNeeded(p *v1alpha1.Peering) {
	if p.Spec.Services != nil && hasTunnel(p) {
		e.once.Do(func() {
			e.started.Store(true)
			close(e.start)
		})
	}
}

func (e *exchangeSliceCache) run(ctx context.Context) {
	if waitClosed(ctx, e.start) {
		e.slices.run(ctx)
	}
}

// hasSynced reports whether the cache has synced or is not needed.
func (e *exchangeSliceCache) hasSynced() bool { return !e.started.Load() || e.slices.hasSynced() }

// exportedSlices returns the EndpointSlices of this cluster's Services that are exported to the peer.
func exportedSlices(p *v1alpha1.Peering, in input) (out []*discoveryv1.EndpointSlice) {
	for _, slice := range in.exchangeSlices {
		if slice.Labels[mcs.LabelSourceCluster] == clusterset.Name(p.Status.ClusterID) && mayExchange(p, slice, in.peerings) &&
			slices.Contains(strings.Split(slice.Annotations[v1alpha1.AnnotationExportedTo], ","), p.Name) {
			out = append(out, slice)
		}
	}
	return out
}

// exportedEndpoints returns this node's endpoints of the Services that are exported to the peer. Those of a headless
// Service are allowed on any port, the others on the Service's ports.
func exportedEndpoints(p *v1alpha1.Peering, in input, s Snapshot) (anyPort []netip.Addr, ports []AllowedPort) {
	for _, slice := range exportedSlices(p, in) {
		for _, a := range s.localEndpoints(in.self, slice) {
			anyPort, ports = appendEndpoint(a, slice, anyPort, ports)
		}
	}
	return anyPort, ports
}

// importedEndpoints returns the endpoints that the peer exports, under their local aliases.
func importedEndpoints(p *v1alpha1.Peering, in input) (anyPort []netip.Addr, ports []AllowedPort) {
	for _, slice := range in.exchangeSlices {
		if slice.Labels[mcs.LabelSourceCluster] != clusterset.Name(p.Spec.ClusterID) || !mayExchange(p, slice, in.peerings) {
			continue
		}

		for _, e := range slice.Endpoints {
			for _, text := range e.Addresses {
				if a, err := netip.ParseAddr(text); err == nil {
					anyPort, ports = appendEndpoint(a, slice, anyPort, ports)
				}
			}
		}
	}

	slices.SortFunc(anyPort, netip.Addr.Compare)
	return slices.Compact(anyPort), sortedPorts(ports)
}

// mayExchange reports whether the Services in a slice's namespace are exchanged with the peer. Tenant namespaces never
// are, because tenants can write EndpointSlices there.
func mayExchange(p *v1alpha1.Peering, slice *discoveryv1.EndpointSlice, all []*v1alpha1.Peering) bool {
	if p.Spec.Services == nil || !clusterset.IncludesNamespace(p.Spec.Services.Namespaces, slice.Namespace) ||
		slice.Labels[v1alpha1.LabelOrigin] != "" {
		return false
	}
	return !slices.ContainsFunc(all, func(other *v1alpha1.Peering) bool {
		return other.Status.Tenant != nil && slices.ContainsFunc(other.Status.Tenant.Namespaces,
			func(n v1alpha1.TenantNamespace) bool { return n.RemoteName == slice.Namespace })
	})
}

// isHeadless reports whether the Service behind a slice is headless. A peer's older export can make an import headless,
// so for this cluster's own endpoints the type of its own export counts.
func isHeadless(slice *discoveryv1.EndpointSlice) bool {
	_, labelled := slice.Labels[corev1.IsHeadlessService]
	return labelled && slice.Annotations[v1alpha1.AnnotationExportedType] != string(mcs.ClusterSetIP)
}

func appendEndpoint(a netip.Addr, slice *discoveryv1.EndpointSlice, anyPort []netip.Addr,
	ports []AllowedPort) ([]netip.Addr, []AllowedPort) {
	if isHeadless(slice) {
		return append(anyPort, a), ports
	}
	return anyPort, append(ports, endpointPorts(a, slice)...)
}
