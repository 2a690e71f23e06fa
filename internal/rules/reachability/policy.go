package reachability

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/reflector/translate"
)

func (s *Snapshot) addNetworkPolicy(p *networkingv1.NetworkPolicy) {
	policy := networkPolicy{
		name:       objectName("NetworkPolicy", &p.ObjectMeta),
		subject:    newSelector(&p.Spec.PodSelector, "").with(namespaceLabel, p.Namespace),
		namesPeers: translate.SelectsPods(p) || translate.HasIPBlock(p) || translate.ResolvesPortsEverywhere(p),
	}

	// Some versions of Cilium enforce rules even if policyTypes omits their direction.
	enforcesAll := s.cilium || len(p.Spec.PolicyTypes) == 0
	if enforcesAll || slices.Contains(p.Spec.PolicyTypes, networkingv1.PolicyTypeIngress) {
		for _, r := range p.Spec.Ingress {
			policy.rules = append(policy.rules, newRule(p, ingress, r.From, r.Ports))
		}
	}
	if enforcesAll || slices.Contains(p.Spec.PolicyTypes, networkingv1.PolicyTypeEgress) {
		for _, r := range p.Spec.Egress {
			policy.rules = append(policy.rules, newRule(p, egress, r.To, r.Ports))
		}
	}

	for _, r := range policy.rules {
		s.addRule(r)
	}
	s.networkPolicies = append(s.networkPolicies, policy)
}

func newRule(p *networkingv1.NetworkPolicy, direction string, peers []networkingv1.NetworkPolicyPeer,
	ports []networkingv1.NetworkPolicyPort) rule {
	subject := newSelector(&p.Spec.PodSelector, "").key()
	r := rule{ruleScope: ruleScope{p.Namespace, subject, direction}, policy: objectName("NetworkPolicy", &p.ObjectMeta)}
	for _, from := range ports {
		r.ports = append(r.ports,
			port{string(ptr.Deref(from.Protocol, corev1.ProtocolTCP)), from.Port.String(), ptr.Deref(from.EndPort, 0)})
	}

	if len(peers) == 0 {
		r.blocks = allAddresses()
	}

	for _, peer := range peers {
		pods := newSelector(peer.PodSelector, "")
		switch {
		case peer.IPBlock != nil:
			r.blocks = append(r.blocks, ipBlock(*peer.IPBlock))
		case peer.NamespaceSelector != nil:
			r.selectors = append(r.selectors, append(pods, newSelector(peer.NamespaceSelector, namespaceLabelPrefix)...))
		default:
			r.selectors = append(r.selectors, pods.with(namespaceLabel, p.Namespace))
		}
	}
	return r
}

// ciliumPolicy is a CiliumNetworkPolicy or a CiliumClusterwideNetworkPolicy.
type ciliumPolicy struct {
	Kind     string
	Metadata metav1.ObjectMeta
	Spec     ciliumSpec
	Specs    []ciliumSpec
}

type ciliumSpec struct {
	EndpointSelector *metav1.LabelSelector // nil in a policy for nodes
	Ingress, Egress  []ciliumRule
}

type ciliumRule struct {
	FromEndpoints, ToEndpoints []metav1.LabelSelector
	FromEntities, ToEntities   []string
	FromCIDR, ToCIDR           []string
	FromCIDRSet, ToCIDRSet     []ipBlock
	ToPorts                    []struct{ Ports []port }
	ICMPs                      []struct{}
}

func (s *Snapshot) addCiliumPolicy(p *ciliumPolicy) {
	name := objectName(p.Kind, &p.Metadata)
	for _, spec := range append(p.Specs, p.Spec) {
		if spec.EndpointSelector == nil {
			continue
		}

		subject := newSelector(spec.EndpointSelector, "").key()
		for direction, rules := range map[string][]ciliumRule{ingress: spec.Ingress, egress: spec.Egress} {
			for _, r := range rules {
				if len(r.ICMPs) == 0 {
					s.addRule(r.convert(name, ruleScope{p.Metadata.Namespace, subject, direction}))
				}
			}
		}
	}
}

func (c ciliumRule) convert(policy string, scope ruleScope) rule {
	r := rule{ruleScope: scope, policy: policy, blocks: slices.Concat(c.FromCIDRSet, c.ToCIDRSet)}
	for _, to := range c.ToPorts {
		r.ports = append(r.ports, to.Ports...)
	}

	for _, cidr := range slices.Concat(c.FromCIDR, c.ToCIDR) {
		r.blocks = append(r.blocks, ipBlock{CIDR: cidr})
	}

	for _, entity := range slices.Concat(c.FromEntities, c.ToEntities) {
		switch entity {
		case "all", "world":
			r.blocks = append(r.blocks, allAddresses()...)
		case "cluster":
			r.selectors = append(r.selectors, selector{})
		}
	}

	for _, endpoints := range slices.Concat(c.FromEndpoints, c.ToEndpoints) {
		r.selectors = append(r.selectors, endpointSelector(&endpoints, scope.namespace))
	}
	return r
}

// endpointSelector limits a selector to the policy's namespace unless it selects namespaces itself. It is empty if it
// matches all pods.
func endpointSelector(from *metav1.LabelSelector, namespace string) selector {
	s := newSelector(from, "")
	if namespace != "" && !slices.ContainsFunc(s, func(r metav1.LabelSelectorRequirement) bool {
		return r.Key == namespaceLabel || strings.HasPrefix(r.Key, namespaceLabelPrefix)
	}) {
		s = s.with(namespaceLabel, namespace)
	}
	// Cilium's name for this cluster is not known, so any name matches.
	return slices.DeleteFunc(s, func(r metav1.LabelSelectorRequirement) bool {
		return r.Key == clusterLabel || (r.Key == namespaceLabel && r.Operator == metav1.LabelSelectorOpExists)
	})
}
