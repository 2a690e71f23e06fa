package translate

import (
	"net/netip"

	discoveryv1 "k8s.io/api/discovery/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// ManagedBySpillway is the value of discoveryv1.LabelManagedBy on EndpointSlices that are twins: the peer's own controller then leaves
// them alone.
const ManagedBySpillway = "spillway.dev"

// managedByKubernetes is the value of discoveryv1.LabelManagedBy on EndpointSlices that are derived from a Service's selector.
const managedByKubernetes = "endpointslice-controller.k8s.io"

// CustomEndpoints reports whether a user or an operator chose the endpoints of a slice, directly or in an Endpoints object that
// Kubernetes mirrors.
func CustomEndpoints(slice *discoveryv1.EndpointSlice) bool {
	return slice.Labels[discoveryv1.LabelManagedBy] != managedByKubernetes && slice.Labels[v1alpha1.LabelExchange] == ""
}

// EndpointSlice returns the twin of local: what of its endpoints the peer cannot find by itself, under the addresses that the
// peer reaches them at. Nil when that is none.
//
// It omits the twins that the peer's own controller finds by the Service's selector, and private addresses that the peer does not see.
// The peer reaches pods in other clusters through home. So it does twins that no selector finds, because a provider does not admit
// EndpointSlices with addresses of its own pod CIDR. Nodes and zones are home's and dropped.
func EndpointSlice(local *discoveryv1.EndpointSlice, env Env) *discoveryv1.EndpointSlice {
	if local.Labels[discoveryv1.LabelServiceName] == "" || OfAPIServer(local) {
		return nil
	}
	twin := &discoveryv1.EndpointSlice{ObjectMeta: twinMeta(&local.ObjectMeta, env), AddressType: local.AddressType}
	twin.Labels[discoveryv1.LabelManagedBy] = ManagedBySpillway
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

// OfAPIServer says whether a slice says where home's API servers are.
func OfAPIServer(local *discoveryv1.EndpointSlice) bool {
	return local.Namespace == metav1.NamespaceDefault && local.Labels[discoveryv1.LabelServiceName] == "kubernetes"
}

func twinEndpoint(local *discoveryv1.Endpoint, of *discoveryv1.EndpointSlice, env Env) *discoveryv1.Endpoint {
	exported := of.Labels[v1alpha1.LabelExchange] != "" // what stands for it at the peer has no selector: its controller finds nothing
	there := local.NodeName != nil && *local.NodeName == env.NodeName
	if there && !exported && !CustomEndpoints(of) {
		return nil
	}
	elsewhere := there || exported && local.NodeName == nil || local.NodeName != nil && env.Virtual != nil && env.Virtual(*local.NodeName)
	if there && !exported && env.MapOwn == nil {
		elsewhere = false // without a tunnel, home shows the twin's own address
	}
	var addresses []string
	for _, a := range local.Addresses {
		if of.AddressType != discoveryv1.AddressTypeFQDN {
			a = addressAtPeer(a, elsewhere, env)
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

// addressAtPeer is where the peer reaches an address of an endpoint; empty when it does not. One that is a pod in another cluster is reached by way of
// home only.
func addressAtPeer(text string, elsewhere bool, env Env) string {
	a, err := netip.ParseAddr(text)
	switch {
	case elsewhere && (err != nil || env.MapOwn == nil):
		return ""
	case err != nil || env.MapOwn == nil:
		return text
	}
	if there := env.MapOwn(a); there.IsValid() {
		return there.String()
	}
	if elsewhere || Private(a) || !a.IsGlobalUnicast() {
		return ""
	}
	return text // on the internet, the same from everywhere
}

// Private says whether an address means something else in each network. The space that carriers share, and some clouds give to pods (RFC 6598),
// does too, though Go does not count it so.
func Private(a netip.Addr) bool {
	return a.IsPrivate() || netip.PrefixFrom(netip.AddrFrom4([4]byte{100, 64}), 10).Contains(a)
}

// EndpointSliceEqual says whether have needs no write to be want (a result of EndpointSlice). While the provider says that it does
// not reach the endpoints, their conditions are its own.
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

// EndpointSliceReplace says whether the API refuses to update have to want.
func EndpointSliceReplace(want, have *discoveryv1.EndpointSlice) bool {
	return want.AddressType != have.AddressType
}
