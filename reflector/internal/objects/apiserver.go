package objects

import (
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/reflector/internal/core"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// apiServerName is the name of the Service and of the EndpointSlice that the API server maintains for itself.
const apiServerName = "kubernetes"

func (c *Controller) apiServer(p *core.Pair) translate.APIServer {
	alias := p.State().HomeAPI
	slice, ok := c.endpointSlices.Local.Get(metav1.NamespaceDefault, apiServerName)
	if !ok || !alias.IsValid() {
		return translate.APIServer{}
	}
	return translate.APIServer{Alias: alias, Endpoints: apiEndpoints(slice)}
}

// apiEndpoints returns the endpoints of the API server's own EndpointSlice, and none for nil or any other.
func apiEndpoints(slice *discoveryv1.EndpointSlice) []netip.AddrPort {
	if slice == nil || slice.Name != apiServerName || !translate.IsAPIServerSlice(slice) {
		return nil
	}
	if len(slice.Ports) == 0 || slice.Ports[0].Port == nil {
		return nil
	}

	var out []netip.AddrPort
	for _, e := range slice.Endpoints {
		for _, text := range e.Addresses {
			if addr, err := netip.ParseAddr(text); err == nil {
				out = append(out, netip.AddrPortFrom(addr, uint16(*slice.Ports[0].Port)))
			}
		}
	}
	return out
}

// keepAPIEndpoints keeps in a stub what apiEndpoints reads.
func keepAPIEndpoints(stub, full *discoveryv1.EndpointSlice) {
	if len(apiEndpoints(full)) > 0 {
		stub.Labels = labels.Merge(stub.Labels, labels.Set{discoveryv1.LabelServiceName: apiServerName})
		stub.Endpoints = full.Endpoints
		stub.Ports = full.Ports
	}
}

// onEndpointSliceChange enqueues the policies with egress rules if the endpoints of the API server have changed.
func (c *Controller) onEndpointSliceChange(before, after *discoveryv1.EndpointSlice) {
	if slices.Equal(apiEndpoints(before), apiEndpoints(after)) {
		return
	}

	for _, policy := range c.policies.Local.List() {
		if len(policy.Spec.Egress) > 0 {
			c.enqueuePolicy(policy)
		}
	}
}
