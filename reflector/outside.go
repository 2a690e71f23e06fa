package reflector

import (
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// indexOutside files EndpointSlices under "" if they have custom endpoints that may be outside of the cluster.
const indexOutside = "outside"

func leadsOutside(obj any) ([]string, error) {
	slice := obj.(*discoveryv1.EndpointSlice)
	if len(machinesOf(slice)) > 0 || len(customEndpointsOn(slice, func(string) bool { return true })) > 0 {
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

// machinesOf are the private addresses of endpoints without a node: others are the same from everywhere, and pods of other clusters are no machines.
func machinesOf(slice *discoveryv1.EndpointSlice) []netip.Addr {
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

// summarizeEndpointSlice keeps the machines, so that running pods do not lose them while the EndpointSlice is loaded.
func summarizeEndpointSlice(stub, full *discoveryv1.EndpointSlice) {
	const maxMachines = 100
	if machines := machinesOf(full); len(machines) > 0 {
		stub.Endpoints = make([]discoveryv1.Endpoint, 1)
		for _, machine := range machines[:min(len(machines), maxMachines)] {
			stub.Endpoints[0].Addresses = append(stub.Endpoints[0].Addresses, machine.String())
		}
	}
}

// Outside returns the custom endpoints outside of this cluster, machines and offloaded pods, of the Services that pods in peers may use.
// They are sorted. It returns false while they are not known.
func (h *Home) Outside() (machines []netip.Addr, known bool) {
	if !h.baseSynced() {
		return nil, false
	}
	if !h.synced() {
		if slices.ContainsFunc(h.namespaces.List(), h.opens) {
			h.need()
			return nil, h.outsideSeen.Load() // there were none until this namespace opened
		}
		select {
		case <-h.needed:
			return nil, h.outsideSeen.Load()
		default:
		}
	}
	h.outsideSeen.Store(true)
	var out []netip.Addr
	for _, slice := range h.loops[kindEndpointSlice].(*typedLoop[*discoveryv1.EndpointSlice]).here.Index(indexOutside, "") {
		ns, ok := h.namespaces.Get("", slice.Namespace)
		used := ok && h.opens(ns)
		h.eachPair(func(p *Pair) { used = used || p.runsIn(slice.Namespace) })
		if used {
			out = append(out, machinesOf(slice)...)
			out = append(out, customEndpointsOn(slice, func(node string) bool { return h.pair(node) != nil })...)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out), true
}

func outsideIndex() cache.Indexers { return cache.Indexers{indexOutside: leadsOutside} }
