package objects

import (
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/internal/copier"
	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func (c *Controller) endpointSliceConfig() copier.Config[*discoveryv1.EndpointSlice] {
	return copier.Config[*discoveryv1.EndpointSlice]{
		Kind:    core.KindEndpointSlice,
		CopyAll: true,
		// The peer's EndpointSlice controller copies the Service's labels, including the origin label, to its own
		// slices.
		CopyLabels: labels.Set{discoveryv1.LabelManagedBy: v1alpha1.ManagedBySpillway},
		ListWatch: func(c kubernetes.Interface, namespace string, tweak func(*metav1.ListOptions)) cache.ListerWatcher {
			return informer.ListWatch(c, c.DiscoveryV1().EndpointSlices(namespace), tweak)
		},
		Client: func(c kubernetes.Interface, namespace string) copier.ObjectClient[*discoveryv1.EndpointSlice] {
			return c.DiscoveryV1().EndpointSlices(namespace)
		},
		Indexers:      cache.Indexers{indexExternalEndpoints: externalEndpointIndex},
		OnChange:      c.onEndpointSliceChange,
		Translate:     translate.EndpointSlice,
		Equal:         translate.EndpointSliceEqual,
		NeedsRecreate: translate.EndpointSliceReplace,
		Summarize:     summarizeEndpointSlice,
		TrimCopy:      func(o *discoveryv1.EndpointSlice) { translate.TrimMeta(&o.ObjectMeta) },
	}
}

// indexExternalEndpoints indexes, under "", the EndpointSlices with custom endpoints that may be outside of the
// cluster.
const indexExternalEndpoints = "outside"

func externalEndpointIndex(obj any) ([]string, error) {
	slice := obj.(*discoveryv1.EndpointSlice)
	if len(externalAddresses(slice)) > 0 || len(customEndpointsOn(slice, func(string) bool { return true })) > 0 {
		return []string{""}, nil
	}
	return nil, nil
}

// customEndpointsOn returns the addresses of a slice's custom endpoints on the matching nodes.
func customEndpointsOn(slice *discoveryv1.EndpointSlice, matches func(node string) bool) []netip.Addr {
	if !translate.CustomEndpoints(slice) || slice.Labels[v1alpha1.LabelOrigin] != "" {
		return nil
	}

	var out []netip.Addr
	for _, e := range slice.Endpoints {
		if e.NodeName == nil || !matches(*e.NodeName) {
			continue
		}
		for _, text := range e.Addresses {
			if a, err := netip.ParseAddr(text); err == nil {
				out = append(out, a)
			}
		}
	}

	return out
}

// externalAddresses returns the private addresses of endpoints without a node. Public addresses are reachable from
// everywhere, and pods of other clusters are not external.
func externalAddresses(slice *discoveryv1.EndpointSlice) []netip.Addr {
	if slice.AddressType == discoveryv1.AddressTypeFQDN || slice.Labels[v1alpha1.LabelOrigin] != "" ||
		slice.Labels[v1alpha1.LabelExchange] != "" || translate.IsAPIServerSlice(slice) {
		return nil
	}

	var out []netip.Addr
	for _, e := range slice.Endpoints {
		for _, text := range e.Addresses {
			if a, err := netip.ParseAddr(text); err == nil && e.NodeName == nil && translate.Private(a) {
				out = append(out, a)
			}
		}
	}
	return out
}

// summarizeEndpointSlice keeps the external addresses, so that running pods do not lose access to them while the
// EndpointSlice is loaded.
func summarizeEndpointSlice(stub, full *discoveryv1.EndpointSlice) {
	keepAPIEndpoints(stub, full)

	const maxAddresses = 100
	if addresses := externalAddresses(full); len(addresses) > 0 {
		stub.Endpoints = make([]discoveryv1.Endpoint, 1)
		for _, address := range addresses[:min(len(addresses), maxAddresses)] {
			stub.Endpoints[0].Addresses = append(stub.Endpoints[0].Addresses, address.String())
		}
	}
}

// ExternalEndpoints returns, sorted, the custom endpoints outside of this cluster (machines and offloaded pods) of the
// Services that pods in peers may use. It returns false while they are not known.
func (c *Controller) ExternalEndpoints() (addresses []netip.Addr, known bool) {
	if !c.home.HasBaseSynced() {
		return nil, false
	}

	if !c.home.HasSynced() {
		if slices.ContainsFunc(c.home.Namespaces.List(), c.home.IsOpen) {
			c.home.RequestWatches()
			return nil, c.externalReported.Load() // there were none until this namespace opened
		}
		if c.home.HasRequestedWatches() {
			return nil, c.externalReported.Load()
		}
	}

	c.externalReported.Store(true)
	var out []netip.Addr
	for _, slice := range c.endpointSlices.Local.Index(indexExternalEndpoints, "") {
		ns, ok := c.home.Namespaces.Get("", slice.Namespace)
		used := ok && c.home.IsOpen(ns)
		c.home.ForEachPair(func(p *core.Pair) { used = used || p.HasRunningPods(slice.Namespace) })
		if used {
			out = append(out, externalAddresses(slice)...)
			out = append(out, customEndpointsOn(slice, func(node string) bool { return c.home.Pair(node) != nil })...)
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out), true
}
