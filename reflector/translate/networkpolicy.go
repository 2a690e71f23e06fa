package translate

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// NetworkPolicy returns the twin of a NetworkPolicy, which has the same effect on twins as local has on their pods. The
// result shares no memory with local. Twins keep the labels of their pods, so pod selectors are copied. In addition:
//   - Selected pods on real nodes at home are listed by the addresses that the peer sees (env.HomePods, env.MapOwn), or
//     by CIDR if all pods are selected (env.HomeRanges).
//   - Namespace selectors are resolved at home (env.Namespaces) and replaced with the names of the tenant namespaces.
//     Egress to kube-system at home, where DNS runs, also allows egress to the peer's kube-system.
//   - IP blocks are translated from home's addresses (env.Views). One that covers home's pod CIDRs also matches twins,
//     and one that leaves them out does not (env.PodCIDRs). One with a node's tunnel address matches that node
//     (env.NodeTunnels).
//   - Egress to the API server is allowed if the policy allows one of its endpoints (env.APIServer).
//   - Named egress ports are resolved for the pods at home (env.HomePorts).
//
// If the meaning cannot be preserved, the twin allows less, never more. Pods on other virtual nodes are never listed,
// because two peers of a cluster need not reach each other. A rule's selector that uses unreflected labels matches no
// twin. If spec.podSelector uses such labels, it is widened and the policy allows nothing. A rule that loses all its
// peers is dropped, because a rule without peers allows all traffic; policyTypes is always set, so the policy still
// denies.
func NetworkPolicy(local *networkingv1.NetworkPolicy, env Env) *networkingv1.NetworkPolicy {
	twin := &networkingv1.NetworkPolicy{ObjectMeta: twinMeta(&local.ObjectMeta, env)}
	twin.Spec.PodSelector = *local.Spec.PodSelector.DeepCopy()
	twin.Spec.PolicyTypes = policyTypes(&local.Spec)
	if !isReflectedSelector(&local.Spec.PodSelector) {
		dropUnreflectedLabels(&twin.Spec.PodSelector)
		return twin
	}

	t := policyTranslator{Env: env, namespace: local.Namespace}
	if env.Views != nil {
		t.views = env.Views()
	}
	if env.APIServer != nil {
		t.api = env.APIServer()
	}

	for i := range local.Spec.Ingress {
		rule := &local.Spec.Ingress[i]
		if from, ok := t.peers(rule.From); ok {
			twin.Spec.Ingress = append(twin.Spec.Ingress, networkingv1.NetworkPolicyIngressRule{
				Ports: rule.DeepCopy().Ports, From: from,
			})
		}
	}

	t.egress = true
	for i := range local.Spec.Egress {
		rule := &local.Spec.Egress[i]
		twin.Spec.Egress = append(twin.Spec.Egress, t.egressRules(rule)...)
		twin.Spec.Egress = append(twin.Spec.Egress, t.namedPortRules(rule)...)
	}

	return twin
}

// policyTypes returns spec.policyTypes, defaulted as the API server does.
func policyTypes(spec *networkingv1.NetworkPolicySpec) []networkingv1.PolicyType {
	if len(spec.PolicyTypes) > 0 {
		return slices.Clone(spec.PolicyTypes)
	}
	types := []networkingv1.PolicyType{networkingv1.PolicyTypeIngress}
	if len(spec.Egress) > 0 {
		types = append(types, networkingv1.PolicyTypeEgress)
	}
	return types
}

// IsolatesIngress reports whether a policy restricts ingress to the pods that it selects.
func IsolatesIngress(policy *networkingv1.NetworkPolicy) bool {
	return slices.Contains(policyTypes(&policy.Spec), networkingv1.PolicyTypeIngress)
}

// SelectsNamespaces reports whether any rule of the policy has a namespaceSelector.
func SelectsNamespaces(policy *networkingv1.NetworkPolicy) bool {
	return slices.ContainsFunc(peersOf(policy), func(p networkingv1.NetworkPolicyPeer) bool { return p.NamespaceSelector != nil })
}

// MatchesNamespace reports whether a namespaceSelector of the policy matches a namespace with the given labels.
func MatchesNamespace(policy *networkingv1.NetworkPolicy, namespace labels.Set) bool {
	return slices.ContainsFunc(peersOf(policy), func(p networkingv1.NetworkPolicyPeer) bool {
		selector, err := homeNamespaceSelector(p.NamespaceSelector)
		return err == nil && selector.Matches(namespace)
	})
}

// SelectsPods reports whether any rule of the policy has a podSelector or namespaceSelector. The twin then
// depends on the pods at home.
func SelectsPods(policy *networkingv1.NetworkPolicy) bool {
	return slices.ContainsFunc(peersOf(policy), func(p networkingv1.NetworkPolicyPeer) bool {
		return p.NamespaceSelector != nil || p.PodSelector != nil
	})
}

func peersOf(policy *networkingv1.NetworkPolicy) []networkingv1.NetworkPolicyPeer {
	var all []networkingv1.NetworkPolicyPeer
	for i := range policy.Spec.Ingress {
		all = append(all, policy.Spec.Ingress[i].From...)
	}
	for i := range policy.Spec.Egress {
		all = append(all, policy.Spec.Egress[i].To...)
	}
	return all
}

// policyTranslator translates the NetworkPolicyPeers of one policy.
type policyTranslator struct {
	Env
	namespace string // the policy's namespace at home
	views     []View
	api       APIServer
	egress    bool // whether egress rules are being translated
}

// peers translates the peers of one rule. It returns false if none remain. An empty list matches all traffic and stays
// empty.
func (t *policyTranslator) peers(local []networkingv1.NetworkPolicyPeer) (twins []networkingv1.NetworkPolicyPeer, ok bool) {
	if len(local) == 0 {
		return nil, true
	}

	for i := range local {
		if local[i].IPBlock != nil {
			twins = append(twins, t.ipBlockPeers(t.exceptOffloadedPods(local[i].IPBlock))...)
		} else {
			twins = append(twins, t.selectorPeers(&local[i])...)
		}
	}

	twins = slices.Concat(twins, t.podCIDRPeers(local), t.nodePeers(local))
	return twins, len(twins) > 0
}

func (t *policyTranslator) ipBlockPeers(local *networkingv1.IPBlock) []networkingv1.NetworkPolicyPeer {
	b, ok := parseIPBlock(local)
	if !ok {
		return nil
	}
	var out []networkingv1.NetworkPolicyPeer
	for _, b := range translateNetworks(b, t.keepNeighbors(b, translateIPBlock(b, t.views)), t.Networks) {
		out = append(out, networkingv1.NetworkPolicyPeer{IPBlock: b.toAPI()})
	}
	return out
}

// selectorPeers translates a peer with selectors. Twins are matched by the same labels, and pods at home by address.
func (t *policyTranslator) selectorPeers(local *networkingv1.NetworkPolicyPeer) []networkingv1.NetworkPolicyPeer {
	pods, ok := homePodSelector(local.PodSelector)
	if !ok {
		return nil
	}

	namespaces := []string{t.namespace}
	if local.NamespaceSelector != nil {
		namespaces = t.matchingNamespaces(local.NamespaceSelector)
	}

	var out []networkingv1.NetworkPolicyPeer
	if isReflectedSelector(local.PodSelector) {
		out = t.twinPeers(local, namespaces)
	}

	var homeCIDRs []netip.Prefix
	if selectsAllPods(local) && t.HomeRanges != nil {
		homeCIDRs = t.HomeRanges()
	}

	for _, r := range t.reachableCIDRs(homeCIDRs) {
		out = append(out, t.ipBlockPeers(&networkingv1.IPBlock{CIDR: r.String()})...)
	}
	return append(out, addressPeers(t.homePodAddresses(namespaces, pods, homeCIDRs))...)
}

// selectsAllPods reports whether a peer matches all pods in all namespaces.
func selectsAllPods(p *networkingv1.NetworkPolicyPeer) bool {
	isEmpty := func(s *metav1.LabelSelector) bool { return len(s.MatchLabels)+len(s.MatchExpressions) == 0 }
	return p.NamespaceSelector != nil && isEmpty(p.NamespaceSelector) && (p.PodSelector == nil || isEmpty(p.PodSelector))
}

// reachableCIDRs returns those of home's CIDRs that the peer can reach.
func (t *policyTranslator) reachableCIDRs(cidrs []netip.Prefix) []netip.Prefix {
	var out []netip.Prefix
	for _, r := range cidrs {
		if t.MapOwn == nil || t.MapOwn(r.Addr()).IsValid() {
			out = append(out, r)
		}
	}
	return out
}

func (t *policyTranslator) matchingNamespaces(selector *metav1.LabelSelector) []string {
	matching, err := homeNamespaceSelector(selector)
	if err != nil || t.Namespaces == nil {
		return nil
	}
	return t.Namespaces(matching)
}

// twinPeers returns the peers that select twins in the tenant namespaces of the given local namespaces.
func (t *policyTranslator) twinPeers(local *networkingv1.NetworkPolicyPeer, namespaces []string) []networkingv1.NetworkPolicyPeer {
	if local.NamespaceSelector == nil {
		return []networkingv1.NetworkPolicyPeer{{PodSelector: local.PodSelector.DeepCopy()}}
	}

	var names []string
	var nameservers []networkingv1.NetworkPolicyPeer
	for _, ns := range namespaces {
		if t.TenantNamespace != nil {
			if remote, ok := t.TenantNamespace(ns); ok {
				names = append(names, remote)
			}
		}
		if t.egress && ns == metav1.NamespaceSystem {
			names = append(names, ns)
			nameservers = addressPeers(t.DNS.Nameservers)
		}
	}

	if len(names) == 0 {
		return nil
	}

	slices.Sort(names)
	return append([]networkingv1.NetworkPolicyPeer{{
		PodSelector: local.PodSelector.DeepCopy(),
		NamespaceSelector: &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{
			Key: corev1.LabelMetadataName, Operator: metav1.LabelSelectorOpIn, Values: slices.Compact(names),
		}}},
	}}, nameservers...)
}

// addressPeers returns one single-address IPBlock peer for each address.
func addressPeers(addresses []netip.Addr) []networkingv1.NetworkPolicyPeer {
	var out []networkingv1.NetworkPolicyPeer
	for _, a := range addresses {
		out = append(out, networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: netip.PrefixFrom(a, a.BitLen()).String()}})
	}
	return out
}

// homePodAddresses returns the sorted addresses at which the peer sees the matching pods on real nodes at home. It
// omits pods in the excluded CIDRs.
func (t *policyTranslator) homePodAddresses(namespaces []string, pods labels.Selector, exclude []netip.Prefix) []netip.Addr {
	if t.HomePods == nil {
		return nil
	}

	var out []netip.Addr
	for _, ns := range namespaces {
		for _, a := range t.HomePods(ns, pods) {
			a = a.Unmap().WithZone("")
			if !slices.ContainsFunc(exclude, func(r netip.Prefix) bool { return r.Contains(a) }) {
				out = append(out, a)
			}
		}
	}
	return t.aliasesOf(out)
}

// isReflectedSelector reports whether a selector uses only reflected labels, so that it matches twins exactly as it
// matches their pods. It returns true for nil.
func isReflectedSelector(s *metav1.LabelSelector) bool {
	if s == nil {
		return true
	}
	for key := range s.MatchLabels {
		if !KeepsLabel(key) {
			return false
		}
	}
	return !slices.ContainsFunc(s.MatchExpressions, usesUnreflectedLabel)
}

// KeepsLabel reports whether a selector on a label matches a twin as it matches its pod.
func KeepsLabel(key string) bool { return isReflectedLabel(key) && !isCalicoPodLabel(key) }

func usesUnreflectedLabel(r metav1.LabelSelectorRequirement) bool { return !KeepsLabel(r.Key) }

// dropUnreflectedLabels widens a selector by removing its requirements on labels that twins do not get.
func dropUnreflectedLabels(s *metav1.LabelSelector) {
	for key := range s.MatchLabels {
		if !KeepsLabel(key) {
			delete(s.MatchLabels, key)
		}
	}
	s.MatchExpressions = slices.DeleteFunc(s.MatchExpressions, usesUnreflectedLabel)
}

// NetworkPolicyEqual reports whether have already matches want, a result of NetworkPolicy, after defaulting.
func NetworkPolicyEqual(want, have *networkingv1.NetworkPolicy) bool {
	return sameMeta(&want.ObjectMeta, &have.ObjectMeta) &&
		apiequality.Semantic.DeepEqual(withDefaults(&want.Spec), withDefaults(&have.Spec))
}

// withDefaults returns a shallow copy of spec with the API server's defaults. It does not modify spec.
func withDefaults(spec *networkingv1.NetworkPolicySpec) *networkingv1.NetworkPolicySpec {
	out := *spec
	out.PolicyTypes = policyTypes(spec)
	out.Ingress = slices.Clone(spec.Ingress)
	out.Egress = slices.Clone(spec.Egress)

	for i := range out.Ingress {
		out.Ingress[i].Ports = portsWithDefaults(out.Ingress[i].Ports)
	}

	for i := range out.Egress {
		out.Egress[i].Ports = portsWithDefaults(out.Egress[i].Ports)
	}
	return &out
}

func portsWithDefaults(ports []networkingv1.NetworkPolicyPort) []networkingv1.NetworkPolicyPort {
	out := slices.Clone(ports)
	tcp := corev1.ProtocolTCP
	for i := range out {
		if out[i].Protocol == nil {
			out[i].Protocol = &tcp
		}
	}
	return out
}
