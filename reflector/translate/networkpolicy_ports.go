package translate

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// PodPort is a named container port at one IP of a pod at home.
type PodPort struct {
	Namespace string
	Addr      netip.Addr
	Port      corev1.ContainerPort
}

// ResolvesPortsEverywhere reports whether an egress rule has a named port for destinations that no selector limits. The
// twin of the policy then depends on the pods of all namespaces.
func ResolvesPortsEverywhere(policy *networkingv1.NetworkPolicy) bool {
	return slices.ContainsFunc(policy.Spec.Egress, func(r networkingv1.NetworkPolicyEgressRule) bool {
		return slices.ContainsFunc(r.Ports, isNamedPort) && (len(r.To) == 0 || len(blocksOf(r.To)) > 0)
	})
}

func isNamedPort(p networkingv1.NetworkPolicyPort) bool {
	return p.Port != nil && p.Port.Type == intstr.String
}

// namedPortRules allows the named ports of an egress rule by number at the pods at home. The peer knows those pods only
// as addresses, so it cannot resolve the names.
func (t *policyTranslator) namedPortRules(local *networkingv1.NetworkPolicyEgressRule) []networkingv1.NetworkPolicyEgressRule {
	if t.HomePorts == nil || !slices.ContainsFunc(local.Ports, isNamedPort) {
		return nil
	}

	targets := t.targetPorts(local.To)
	var out []networkingv1.NetworkPolicyEgressRule
	for _, port := range local.Ports {
		if isNamedPort(port) {
			out = append(out, t.resolvePort(port, targets)...)
		}
	}
	return out
}

// resolvePort returns one rule for each number that the name has among the targets.
func (t *policyTranslator) resolvePort(named networkingv1.NetworkPolicyPort, targets []PodPort) []networkingv1.NetworkPolicyEgressRule {
	const nameserverPort = 53

	byNumber := map[int32][]netip.Addr{}
	allowsDNS := false
	for _, target := range targets {
		port := target.Port
		if port.Name == named.Port.StrVal && cmp.Or(port.Protocol, corev1.ProtocolTCP) == protocolOf(named) {
			byNumber[port.ContainerPort] = append(byNumber[port.ContainerPort], target.Addr)
			allowsDNS = allowsDNS || (port.ContainerPort == nameserverPort && target.Namespace == metav1.NamespaceSystem)
		}
	}

	var out []networkingv1.NetworkPolicyEgressRule
	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		addresses := t.aliasesOf(byNumber[number])
		if allowsDNS && number == nameserverPort {
			addresses = append(addresses, t.DNS.Nameservers...)
		}
		if len(addresses) > 0 { // a rule without peers would allow all
			out = append(out, numericRule(protocolOf(named), number, addresses))
		}
	}
	return out
}

// targetPorts returns the named ports of the pods at home that the peers of a rule match.
func (t *policyTranslator) targetPorts(peers []networkingv1.NetworkPolicyPeer) []PodPort {
	allPods := networkingv1.NetworkPolicyPeer{NamespaceSelector: &metav1.LabelSelector{}}
	if len(peers) == 0 {
		return t.selectedPorts(allPods)
	}

	var out []PodPort
	if len(blocksOf(peers)) > 0 {
		out = slices.DeleteFunc(t.selectedPorts(allPods), func(p PodPort) bool { return !blocksContain(peers, p.Addr) })
	}

	for _, p := range peers {
		if p.IPBlock == nil {
			out = append(out, t.selectedPorts(p)...)
		}
	}
	return out
}

func (t *policyTranslator) selectedPorts(peer networkingv1.NetworkPolicyPeer) []PodPort {
	pods, ok := homePodSelector(peer.PodSelector)
	if !ok {
		return nil
	}

	namespaces := []string{t.namespace}
	if peer.NamespaceSelector != nil {
		namespaces = t.matchingNamespaces(peer.NamespaceSelector)
	}

	var out []PodPort
	for _, namespace := range namespaces {
		out = append(out, t.HomePorts(namespace, pods)...)
	}
	return out
}

func numericRule(protocol corev1.Protocol, number int32, to []netip.Addr) networkingv1.NetworkPolicyEgressRule {
	return networkingv1.NetworkPolicyEgressRule{
		Ports: []networkingv1.NetworkPolicyPort{{Protocol: &protocol, Port: new(intstr.FromInt32(number))}}, To: addressPeers(to),
	}
}
