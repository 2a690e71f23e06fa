package translate

import (
	"net/netip"
	"slices"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// NodeTunnel pairs the address from which a node at home calls pods over the CNI's overlay with the node's own address,
// from which it calls twins.
type NodeTunnel struct{ Tunnel, Node netip.Addr }

// HasIPBlock reports whether any rule of the policy has an ipBlock. Its twin may then select the tenant namespaces.
func HasIPBlock(policy *networkingv1.NetworkPolicy) bool { return len(blocksOf(peersOf(policy))) > 0 }

// HasIngressIPBlock reports whether the twin of a policy depends on Env.NodeTunnels.
func HasIngressIPBlock(policy *networkingv1.NetworkPolicy) bool {
	return slices.ContainsFunc(policy.Spec.Ingress, func(r networkingv1.NetworkPolicyIngressRule) bool { return len(blocksOf(r.From)) > 0 })
}

func blocksOf(peers []networkingv1.NetworkPolicyPeer) []networkingv1.IPBlock {
	var out []networkingv1.IPBlock
	for _, p := range peers {
		if p.IPBlock != nil {
			out = append(out, *p.IPBlock)
		}
	}
	return out
}

// blocksContain reports whether an ipBlock among the peers matches an address.
func blocksContain(peers []networkingv1.NetworkPolicyPeer, addr netip.Addr) bool {
	return slices.ContainsFunc(blocksOf(peers), func(block networkingv1.IPBlock) bool {
		b, ok := parseIPBlock(&block)
		return ok && b.covers(singleIP(addr))
	})
}

func singleIP(addr netip.Addr) netip.Prefix { return netip.PrefixFrom(addr, addr.BitLen()) }

// exceptOffloadedPods returns a block that leaves out offloaded pods if local leaves out pods at home.
func (t *policyTranslator) exceptOffloadedPods(local *networkingv1.IPBlock) *networkingv1.IPBlock {
	out := local.DeepCopy()
	for _, cidr := range t.PodCIDRs.MissingExceptions(*local) {
		out.Except = append(out.Except, cidr.String())
	}
	return out
}

// podCIDRPeers selects all twins if the blocks of a rule match all pods at home. A block for the peer's pod CIDRs would
// also match the pods of the provider and of its other tenants.
func (t *policyTranslator) podCIDRPeers(local []networkingv1.NetworkPolicyPeer) []networkingv1.NetworkPolicyPeer {
	blocks := blocksOf(local)
	if !t.PodCIDRs.CoversHome(blocks) || slices.ContainsFunc(blocks, t.PodCIDRs.SpansPeer) {
		return nil
	}

	allPods := networkingv1.NetworkPolicyPeer{NamespaceSelector: &metav1.LabelSelector{}}
	return t.twinPeers(&allPods, t.matchingNamespaces(allPods.NamespaceSelector))
}

// nodePeers returns the nodes that an ingress rule matches only by their tunnel address.
func (t *policyTranslator) nodePeers(local []networkingv1.NetworkPolicyPeer) []networkingv1.NetworkPolicyPeer {
	if t.egress || t.NodeTunnels == nil || len(blocksOf(local)) == 0 {
		return nil
	}

	var nodes []netip.Addr
	for _, n := range t.NodeTunnels() {
		if blocksContain(local, n.Tunnel) && !blocksContain(local, n.Node) {
			nodes = append(nodes, n.Node)
		}
	}
	return addressPeers(t.aliasesOf(nodes))
}

// aliasesOf returns the sorted addresses at which the peer sees addresses of home, without those that it cannot reach.
func (t *policyTranslator) aliasesOf(home []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range home {
		if t.MapOwn != nil {
			a = t.MapOwn(a)
		}
		if a.IsValid() {
			out = append(out, a)
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}
