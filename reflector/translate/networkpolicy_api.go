package translate

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	pointer "k8s.io/utils/ptr"
)

// APIServer is home's API server as NetworkPolicies see it. At home they apply after the DNAT of its Service, and see an
// endpoint. In the peer they see the alias of the Service, because home's gateway chooses the endpoint.
type APIServer struct {
	Alias     netip.AddrPort
	Endpoints []netip.AddrPort
}

// egressRules translates one egress rule. The result allows the API server if local allows one of its endpoints.
func (t *policyTranslator) egressRules(local *networkingv1.NetworkPolicyEgressRule) []networkingv1.NetworkPolicyEgressRule {
	rule := local.DeepCopy()
	alias := t.api.Alias
	allowsAPI := slices.ContainsFunc(t.api.Endpoints, func(e netip.AddrPort) bool { return allowsEndpoint(rule, e) })
	mustExceptAPI := len(t.api.Endpoints) > 0 && !allowsAPI && allowsTCPPort(rule.Ports, alias.Port())
	if mustExceptAPI && len(rule.To) == 0 {
		return t.allButAPIServer(rule.Ports)
	}
	if mustExceptAPI {
		t.exceptAPIService(rule.To)
	}

	var out []networkingv1.NetworkPolicyEgressRule
	if to, ok := t.peers(rule.To); ok {
		out = append(out, networkingv1.NetworkPolicyEgressRule{Ports: rule.Ports, To: to})
	}

	allowsAlias := len(out) > 0 && allowsEndpoint(&out[0], alias)
	if allowsAPI && !allowsAlias {
		out = append(out, numericRule(corev1.ProtocolTCP, int32(alias.Port()), []netip.Addr{alias.Addr()}))
	}
	return out
}

func allowsEndpoint(rule *networkingv1.NetworkPolicyEgressRule, endpoint netip.AddrPort) bool {
	return allowsTCPPort(rule.Ports, endpoint.Port()) && (len(rule.To) == 0 || blocksContain(rule.To, endpoint.Addr()))
}

func allowsTCPPort(ports []networkingv1.NetworkPolicyPort, number uint16) bool {
	return len(ports) == 0 || slices.ContainsFunc(ports, func(p networkingv1.NetworkPolicyPort) bool { return matchesTCPPort(p, number) })
}

func matchesTCPPort(p networkingv1.NetworkPolicyPort, number uint16) bool {
	if protocolOf(p) != corev1.ProtocolTCP {
		return false
	}
	if p.Port == nil {
		return true
	}
	return p.Port.Type == intstr.Int && p.Port.IntVal <= int32(number) && int32(number) <= pointer.Deref(p.EndPort, p.Port.IntVal)
}

func protocolOf(p networkingv1.NetworkPolicyPort) corev1.Protocol {
	return pointer.Deref(p.Protocol, corev1.ProtocolTCP)
}

// exceptAPIService takes the API server's cluster IP out of the blocks whose CIDR also has an endpoint, such as
// 0.0.0.0/0. A block for the cluster IP alone stays: it is meant for CNIs that apply policies before DNAT.
func (t *policyTranslator) exceptAPIService(peers []networkingv1.NetworkPolicyPeer) {
	clusterIP := singleIP(t.api.Alias.Addr())
	if i := slices.IndexFunc(t.views, func(v View) bool { return v.Peer == clusterIP }); i >= 0 {
		clusterIP = t.views[i].Home
	}

	for _, p := range peers {
		if p.IPBlock == nil {
			continue
		}

		b, _ := parseIPBlock(p.IPBlock) // a malformed block matches nothing
		hasEndpoint := slices.ContainsFunc(t.api.Endpoints, func(e netip.AddrPort) bool { return b.cidr.Contains(e.Addr()) })
		if hasEndpoint && b.covers(clusterIP) && b.cidr != clusterIP {
			p.IPBlock.Except = append(p.IPBlock.Except, clusterIP.String())
		}
	}
}

// allButAPIServer allows the ports at every destination except the alias of the API server.
func (t *policyTranslator) allButAPIServer(ports []networkingv1.NetworkPolicyPort) []networkingv1.NetworkPolicyEgressRule {
	var limited, unlimited networkingv1.NetworkPolicyEgressRule
	limited.To = []networkingv1.NetworkPolicyPeer{{NamespaceSelector: &metav1.LabelSelector{}}} // under Cilium no block matches a pod
	for _, zero := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		all := ipBlock{cidr: netip.PrefixFrom(zero, 0)}
		if alias := t.api.Alias.Addr(); all.cidr.Contains(alias) {
			all.except = []netip.Prefix{singleIP(alias)}
		}
		limited.To = append(limited.To, networkingv1.NetworkPolicyPeer{IPBlock: all.toAPI()})
	}

	for _, p := range ports {
		if matchesTCPPort(p, t.api.Alias.Port()) {
			limited.Ports = append(limited.Ports, p)
		} else {
			unlimited.Ports = append(unlimited.Ports, p)
		}
	}

	if len(unlimited.Ports) == 0 { // a rule without ports would allow all
		return []networkingv1.NetworkPolicyEgressRule{limited}
	}
	return []networkingv1.NetworkPolicyEgressRule{limited, unlimited}
}
