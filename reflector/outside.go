package reflector

import (
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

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
	if slice.AddressType == discoveryv1.AddressTypeFQDN || slice.Labels[v1alpha1.LabelOrigin] != "" || slice.Labels[v1alpha1.LabelExchange] != "" || translate.OfAPIServer(slice) {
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
func (h *Home) Outside() (addresses []netip.Addr, known bool) {
	if !h.hasBaseSynced() {
		return nil, false
	}
	if !h.hasSynced() {
		if slices.ContainsFunc(h.namespaces.List(), h.isOpen) {
			h.requestWatches()
			return nil, h.externalReported.Load() // there were none until this namespace opened
		}
		select {
		case <-h.watchesRequested:
			return nil, h.externalReported.Load()
		default:
		}
	}
	h.externalReported.Store(true)
	var out []netip.Addr
	for _, slice := range h.copiers[kindEndpointSlice].(*typedCopier[*discoveryv1.EndpointSlice]).local.Index(indexExternalEndpoints, "") {
		ns, ok := h.namespaces.Get("", slice.Namespace)
		used := ok && h.isOpen(ns)
		h.forEachPair(func(p *Pair) { used = used || p.hasRunningPods(slice.Namespace) })
		if used {
			out = append(out, externalAddresses(slice)...)
			out = append(out, customEndpointsOn(slice, func(node string) bool { return h.pair(node) != nil })...)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out), true
}

func outsideIndex() cache.Indexers {
	return cache.Indexers{indexExternalEndpoints: externalEndpointIndex}
}
