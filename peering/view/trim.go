package view

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// The caches run on every node, so they hold only the fields that build reads, and a change of any other field triggers
// no reconcile. Before build reads another field, label or annotation, add it here. Each function trims in place and is
// idempotent.

// Estimated memory in bytes, including map entries and the AllowedPorts that build derives.
const (
	objectBytes      = 1024
	addressBytes     = 256
	portBytes        = 96
	allowedPortBytes = 32
)

// trimMeta keeps the identity of an object and the given labels.
func trimMeta(m *metav1.ObjectMeta, labels ...string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: m.Namespace, Name: m.Name, ResourceVersion: m.ResourceVersion, CreationTimestamp: m.CreationTimestamp,
		Labels: pick(m.Labels, labels...),
	}
}

// pick copies the given keys into a new map, because a map does not shrink when keys are deleted.
func pick(from map[string]string, keys ...string) map[string]string {
	var out map[string]string
	for _, key := range keys {
		if value, ok := from[key]; ok {
			if out == nil {
				out = map[string]string{}
			}
			out[key] = value
		}
	}
	return out
}

func trimPeering(p *v1alpha1.Peering) {
	annotations := pick(p.Annotations, v1alpha1.AnnotationClusterIDUnverified)
	p.ObjectMeta = trimMeta(&p.ObjectMeta)
	p.Spec.API = nil
	p.Annotations = annotations
	p.Status.Invitation = nil
	p.Status.Credential = nil
	if p.Spec.Borrow != nil {
		p.Spec.Borrow = &v1alpha1.Borrow{Networks: p.Spec.Borrow.Networks}
	}
	if p.Spec.Share != nil {
		p.Spec.Share = &v1alpha1.Share{IngressClassName: p.Spec.Share.IngressClassName, Revoked: p.Spec.Share.Revoked}
	}

	if p.Spec.Services != nil {
		p.Spec.Services = &v1alpha1.ServiceExchange{Namespaces: p.Spec.Services.Namespaces, NetworkNamespaces: p.Spec.Services.NetworkNamespaces}
	}

	status := &p.Status
	up := meta.FindStatusCondition(status.Conditions, v1alpha1.ConditionTunnelUp)
	status.ObservedGeneration = 0
	status.Conditions = nil
	status.Offer = nil
	status.NodeLabels = nil
	status.Violations = nil
	status.NodeFeatures = nil
	status.Capacity = nil
	status.Pools = nil
	if up != nil {
		status.Conditions = []metav1.Condition{{Type: up.Type, Status: up.Status, Reason: up.Reason}}
	}

	if tenant := status.Tenant; tenant != nil {
		status.Tenant = &v1alpha1.Tenant{Namespaces: tenant.Namespaces, DNS: tenant.DNS}
		for i := range tenant.Namespaces {
			tenant.Namespaces[i].UID = ""
		}
	}

	if tunnel := status.Tunnel; tunnel != nil {
		for i, path := range tunnel.Paths {
			tunnel.Paths[i] = v1alpha1.TunnelPath{Slot: path.Slot, Node: path.Node, Up: path.Up, MTU: path.MTU}
		}
		tunnel.KeyRotation = nil
		tunnel.IsolatedNodes = nil
		if tunnel.Local != nil {
			tunnel.Local.SampleNodes = nil
			tunnel.Local.SamplePods = nil
		}
	}
}

func trimNode(n *corev1.Node) {
	var ips []corev1.NodeAddress
	for _, a := range n.Status.Addresses {
		if a.Type == corev1.NodeInternalIP || a.Type == corev1.NodeExternalIP {
			ips = append(ips, a)
		}
	}
	*n = corev1.Node{
		ObjectMeta: trimMeta(&n.ObjectMeta, v1alpha1.LabelGateway, v1alpha1.LabelPeer),
		Spec:       corev1.NodeSpec{PodCIDRs: n.Spec.PodCIDRs}, Status: corev1.NodeStatus{Addresses: ips},
	}
}

func trimNamespace(ns *corev1.Namespace) {
	*ns = corev1.Namespace{ObjectMeta: trimMeta(&ns.ObjectMeta, v1alpha1.LabelOffload, v1alpha1.LabelIngressController)}
}

func trimSecret(s *corev1.Secret) {
	*s = corev1.Secret{ObjectMeta: trimMeta(&s.ObjectMeta), Data: s.Data}
}

func trimConfigMap(c *corev1.ConfigMap) {
	*c = corev1.ConfigMap{ObjectMeta: trimMeta(&c.ObjectMeta), Data: c.Data}
}

func trimDNSService(s *corev1.Service) {
	*s = corev1.Service{ObjectMeta: trimMeta(&s.ObjectMeta), Spec: corev1.ServiceSpec{ClusterIPs: s.Spec.ClusterIPs}}
}

// trimPod returns the size of a pod that holds an address in the pod network, and 0 for any other. A terminated pod
// still shows its address, which another pod may have by now.
func trimPod(p *corev1.Pod) int {
	ips := p.Status.PodIPs
	if p.Spec.HostNetwork || podstatus.IsTerminal(p) {
		ips = nil
	}
	*p = corev1.Pod{ObjectMeta: trimMeta(&p.ObjectMeta, v1alpha1.LabelOrigin, v1alpha1.LabelNamespaceClosed), Status: corev1.PodStatus{PodIPs: ips}}
	if len(ips) == 0 {
		return 0
	}
	return objectBytes
}

// trimTenantService returns the size of a Service that has an address both here and at home, and 0 for any other.
func trimTenantService(s *corev1.Service) int {
	home, errHome := netip.ParseAddr(s.Annotations[v1alpha1.AnnotationOriginAddress])
	_, errHere := netip.ParseAddr(s.Spec.ClusterIP)
	*s = corev1.Service{ObjectMeta: trimMeta(&s.ObjectMeta), Spec: corev1.ServiceSpec{ClusterIP: s.Spec.ClusterIP}}
	if errHome != nil || errHere != nil || home.Zone() != "" { // a zone can have any length
		return 0
	}
	s.Annotations = map[string]string{v1alpha1.AnnotationOriginAddress: home.String()}
	return objectBytes
}

// trimSlice keeps the endpoints on this node, and those that may be outside the cluster. It returns the size of the
// EndpointSlice, and 0 if no endpoint remains. isReal reports whether a node is known and not virtual.
func trimSlice(s *discoveryv1.EndpointSlice, self string, isReal func(node string) bool) int {
	annotations := pick(s.Annotations, v1alpha1.AnnotationExportedTo, v1alpha1.AnnotationExportedType)
	s.ObjectMeta = trimMeta(&s.ObjectMeta, discoveryv1.LabelServiceName, discoveryv1.LabelManagedBy,
		corev1.IsHeadlessService, mcs.LabelSourceCluster,
		v1alpha1.LabelOrigin, v1alpha1.LabelCustomEndpoints)
	// A tenant's copies have no endpoints here, except custom ones.
	onlyLocal := s.Labels[v1alpha1.LabelOrigin] != "" && s.Labels[v1alpha1.LabelCustomEndpoints] == ""
	var endpoints []discoveryv1.Endpoint
	addresses := 0
	for _, e := range s.Endpoints {
		if s.AddressType == discoveryv1.AddressTypeFQDN {
			continue
		}

		local := e.NodeName != nil && *e.NodeName == self
		unneeded := !local && (onlyLocal || (e.NodeName != nil && isReal(*e.NodeName)))
		if unneeded {
			continue
		}
		kept := discoveryv1.Endpoint{Addresses: e.Addresses, NodeName: e.NodeName}
		if local && e.TargetRef != nil && e.TargetRef.Kind == "Pod" {
			kept.TargetRef = &corev1.ObjectReference{Kind: "Pod"}
		}
		endpoints = append(endpoints, kept)
		addresses = addresses + len(e.Addresses)
	}
	s.Endpoints = endpoints
	if len(endpoints) == 0 {
		s.Ports = nil
		return 0
	}
	for i, p := range s.Ports {
		s.Ports[i] = discoveryv1.EndpointPort{Protocol: p.Protocol, Port: p.Port}
	}
	s.Annotations = annotations
	size := objectBytes + len(s.Ports)*portBytes + addresses*(addressBytes+len(s.Ports)*allowedPortBytes)
	for _, value := range annotations {
		size += len(value)
	}
	return size
}
