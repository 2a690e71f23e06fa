package reachability_test

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

// This file is a CNI that follows Kubernetes' specification of NetworkPolicies. It uses none of Spillway's code.

// endpoint is one end of a connection, as one cluster sees it.
type endpoint struct {
	addrs []netip.Addr // a node has its own and its tunnel address, and uses either, depending on the destination
	pod   *corev1.Pod  // nil if the cluster knows only the address
}

type connection struct {
	from, to endpoint
	protocol corev1.Protocol
	port     int32
}

type cni []*networkingv1.NetworkPolicy

// allows applies the policies of the source for egress, or those of the destination for ingress.
func (policies cni) allows(direction networkingv1.PolicyType, c connection) bool {
	subject := c.from
	other := c.to
	if direction == networkingv1.PolicyTypeIngress {
		subject, other = other, subject
	}

	isolated := false
	for _, p := range policies {
		if p.Namespace != subject.pod.Namespace || !slices.Contains(p.Spec.PolicyTypes, direction) ||
			!selects(&p.Spec.PodSelector, subject.pod.Labels) {
			continue
		}

		isolated = true
		isOther := func(peer networkingv1.NetworkPolicyPeer) bool { return other.is(peer, p.Namespace) }
		for _, r := range rulesOf(p, direction) {
			if emptyOrAny(r.To, isOther) && emptyOrAny(r.Ports, c.usesPort) {
				return true
			}
		}
	}
	return !isolated
}

func emptyOrAny[T any](list []T, matches func(T) bool) bool {
	return len(list) == 0 || slices.ContainsFunc(list, matches)
}

func rulesOf(p *networkingv1.NetworkPolicy, direction networkingv1.PolicyType) []networkingv1.NetworkPolicyEgressRule {
	if direction == networkingv1.PolicyTypeEgress {
		return p.Spec.Egress
	}

	var rules []networkingv1.NetworkPolicyEgressRule
	for _, r := range p.Spec.Ingress {
		rules = append(rules, networkingv1.NetworkPolicyEgressRule{To: r.From, Ports: r.Ports})
	}
	return rules
}

func selects(s *metav1.LabelSelector, set labels.Set) bool {
	selector, err := metav1.LabelSelectorAsSelector(s)
	return s == nil || (err == nil && selector.Matches(set))
}

func (e endpoint) is(peer networkingv1.NetworkPolicyPeer, namespace string) bool {
	if block := peer.IPBlock; block != nil {
		return slices.ContainsFunc(e.addrs, func(addr netip.Addr) bool {
			contains := func(cidr string) bool { return netip.MustParsePrefix(cidr).Contains(addr) }
			return contains(block.CIDR) && !slices.ContainsFunc(block.Except, contains)
		})
	}

	if e.pod == nil || !selects(peer.PodSelector, e.pod.Labels) {
		return false
	}
	if peer.NamespaceSelector == nil {
		return e.pod.Namespace == namespace
	}
	return selects(peer.NamespaceSelector, labels.Set{corev1.LabelMetadataName: e.pod.Namespace})
}

func (c connection) usesPort(p networkingv1.NetworkPolicyPort) bool {
	switch {
	case ptr.Deref(p.Protocol, corev1.ProtocolTCP) != c.protocol:
		return false
	case p.Port == nil:
		return true
	case p.Port.Type == intstr.Int:
		return p.Port.IntVal <= c.port && c.port <= ptr.Deref(p.EndPort, p.Port.IntVal)
	}

	named := corev1.ContainerPort{Name: p.Port.StrVal, Protocol: c.protocol, ContainerPort: c.port}
	return c.to.pod != nil && slices.Contains(c.to.pod.Spec.Containers[0].Ports, named)
}
