package translate

import (
	"net/netip"

	discoveryv1 "k8s.io/api/discovery/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// managedByKubernetes is the value of discoveryv1.LabelManagedBy on EndpointSlices that are derived from a Service's
// selector.
const managedByKubernetes = "endpointslice-controller.k8s.io"

// CustomEndpoints reports whether a user or an operator chose the endpoints of a slice, directly or in an Endpoints
// object that Kubernetes mirrors.
func CustomEndpoints(slice *discoveryv1.EndpointSlice) bool {
	return slice.Labels[discoveryv1.LabelManagedBy] != managedByKubernetes && slice.Labels[v1alpha1.LabelExchange] == ""
}

// EndpointSlice returns the twin of an EndpointSlice, or nil if it would be empty. The twin lists the endpoints that
// the peer cannot discover itself, at the addresses at which the peer reaches them.
//
// It omits twins that the peer's controller finds through the Service's selector, and private addresses that the peer
// cannot reach. Pods in other clusters are reached through home. So are twins that no selector matches, because a
// provider rejects EndpointSlices with addresses in its own pod CIDR. Node names and zones apply only at home and are
// dropped.
func EndpointSlice(local *discoveryv1.EndpointSlice, env Env) *discoveryv1.EndpointSlice {
	if local.Labels[discoveryv1.LabelServiceName] == "" || IsAPIServerSlice(local) {
		return nil
	}

	twin := &discoveryv1.EndpointSlice{ObjectMeta: twinMeta(&local.ObjectMeta, env), AddressType: local.AddressType}
	twin.Labels[discoveryv1.LabelManagedBy] = v1alpha1.ManagedBySpillway // so that the peer's controller ignores the slice
	if CustomEndpoints(local) {
		twin.Labels[v1alpha1.LabelCustomEndpoints] = "true"
	}

	for i := range local.Endpoints {
		if e := twinEndpoint(&local.Endpoints[i], local, env); e != nil {
			twin.Endpoints = append(twin.Endpoints, *e)
		}
	}

	if len(twin.Endpoints) == 0 {
		return nil
	}

	for i := range local.Ports {
		twin.Ports = append(twin.Ports, *local.Ports[i].DeepCopy())
	}
	return twin
}

// IsAPIServerSlice reports whether a slice belongs to the default/kubernetes Service.
func IsAPIServerSlice(local *discoveryv1.EndpointSlice) bool {
	return local.Namespace == metav1.NamespaceDefault && local.Labels[discoveryv1.LabelServiceName] == "kubernetes"
}

func twinEndpoint(local *discoveryv1.Endpoint, slice *discoveryv1.EndpointSlice, env Env) *discoveryv1.Endpoint {
	// an imported Service has no selector, so the peer finds no endpoints itself
	exported := slice.Labels[v1alpha1.LabelExchange] != ""
	inThisPeer := local.NodeName != nil &&
		(*local.NodeName == env.NodeName || (env.InPeer != nil && env.InPeer(*local.NodeName)))
	if inThisPeer && !exported && !CustomEndpoints(slice) {
		return nil
	}

	onVirtualNode := local.NodeName != nil && env.Virtual != nil && env.Virtual(*local.NodeName)
	outsideHome := inThisPeer || onVirtualNode || (exported && local.NodeName == nil)
	if inThisPeer && !exported && env.MapOwn == nil {
		outsideHome = false // without a tunnel, home shows the twin's own address
	}

	var addresses []string
	for _, a := range local.Addresses {
		if slice.AddressType != discoveryv1.AddressTypeFQDN {
			a = addressAtPeer(a, outsideHome, env)
		}
		if a != "" {
			addresses = append(addresses, a)
		}
	}

	if len(addresses) == 0 {
		return nil
	}

	e := &discoveryv1.Endpoint{Addresses: addresses, Conditions: *local.Conditions.DeepCopy()}
	if local.Hostname != nil {
		name := *local.Hostname
		e.Hostname = &name
	}
	return e
}

// addressAtPeer returns the address at which the peer reaches an endpoint, or "" if it cannot. A pod that runs outside
// home is reachable only through home.
func addressAtPeer(text string, outsideHome bool, env Env) string {
	a, err := netip.ParseAddr(text)
	switch {
	case outsideHome && (err != nil || env.MapOwn == nil):
		return ""
	case err != nil || env.MapOwn == nil:
		return text
	}

	if mapped := env.MapOwn(a); mapped.IsValid() {
		return mapped.String()
	}
	if outsideHome || Private(a) || !a.IsGlobalUnicast() {
		return ""
	}
	return text // a public address is the same in every cluster
}

// Private reports whether an address is meaningful only within one network. Unlike netip.Addr.IsPrivate, it includes
// the shared address space of RFC 6598, which some clouds use for pods.
func Private(a netip.Addr) bool {
	return a.IsPrivate() || netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64}), 10).Contains(a)
}

// EndpointSliceEqual reports whether have already matches want, a result of EndpointSlice. Endpoint conditions are
// ignored while the provider overrides them because it cannot reach the endpoints.
func EndpointSliceEqual(want, have *discoveryv1.EndpointSlice) bool {
	if _, ok := have.Annotations[v1alpha1.AnnotationEndpointsSaid]; ok && len(want.Endpoints) == len(have.Endpoints) {
		want = want.DeepCopy()
		for i := range want.Endpoints {
			want.Endpoints[i].Conditions = have.Endpoints[i].Conditions
		}
	}
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) && want.AddressType == have.AddressType &&
		apiequality.Semantic.DeepEqual(want.Ports, have.Ports) && apiequality.Semantic.DeepEqual(want.Endpoints, have.Endpoints)
}

// EndpointSliceReplace reports whether have must be recreated because the address type is immutable.
func EndpointSliceReplace(want, have *discoveryv1.EndpointSlice) bool {
	return want.AddressType != have.AddressType
}
