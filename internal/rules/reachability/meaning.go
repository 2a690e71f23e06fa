package reachability

import (
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/reflector/translate"
)

// networkPolicy is a Kubernetes NetworkPolicy.
type networkPolicy struct {
	name       string
	subject    selector // includes the namespace
	rules      []rule
	namesPeers bool // a verdict depends on which pod is at the other end
}

// checkMeaning finds the NetworkPolicies that decide differently once the pods run in a peer, under any CNI.
func (s *Snapshot) checkMeaning(pods []*corev1.Pod, peers []string) []Finding {
	if len(s.networkPolicies) == 0 {
		return nil
	}

	var identities []map[string]string
	for _, pod := range pods {
		identities = append(identities, s.identity(pod))
	}

	var findings []Finding
	for _, p := range s.networkPolicies {
		findings = append(findings, p.checkLabels(identities)...)
		findings = append(findings, s.checkBetweenPeers(p, identities)...)
		for _, r := range p.rules {
			findings = append(findings, s.checkBlocks(r, identities, peers)...)
			findings = append(findings, s.checkExceptions(r, peers)...)
		}
	}
	return findings
}

// checkLabels finds the selectors that may mean the pods, but use labels that twins do not get.
func (p networkPolicy) checkLabels(identities []map[string]string) []Finding {
	selectors := []selector{p.subject}
	for _, r := range p.rules {
		selectors = append(selectors, r.selectors...)
	}

	isLost := func(r metav1.LabelSelectorRequirement) bool { return !translate.KeepsLabel(r.Key) }
	for _, s := range selectors {
		lost := slices.IndexFunc(s, isLost)
		if lost < 0 {
			continue
		}

		if widened := slices.DeleteFunc(slices.Clone(s), isLost); slices.ContainsFunc(identities, widened.matches) {
			return []Finding{{
				Problem: fmt.Sprintf("%s allows less in a peer, where pods do not keep the label %s", p.name, s[lost].Key),
				Remedy:  "select the pods by a label of their template", Advisory: true,
			}}
		}
	}
	return nil
}

// checkBetweenPeers warns that the copy of a policy cannot tell the pods in another peer apart.
func (s *Snapshot) checkBetweenPeers(p networkPolicy, identities []map[string]string) []Finding {
	if len(s.providers) < 2 || !p.namesPeers || !slices.ContainsFunc(identities, p.subject.matches) {
		return nil
	}
	return []Finding{{
		Problem: p.name + " does not recognize pods that run in another peer",
		Remedy:  "send pods that call each other to the same peer", Advisory: true,
	}}
}

// checkBlocks finds a rule that allows the pods only because their IPs are in home's pod CIDRs. It blocks a Migration if
// it is in their namespace and matches all pods.
func (s *Snapshot) checkBlocks(r rule, identities []map[string]string, peers []string) []Finding {
	blocks := r.apiBlocks()
	i := slices.IndexFunc(peers, func(peer string) bool {
		cidrs := s.providers[peer]
		return slices.ContainsFunc(blocks, cidrs.OverlapsHome) && !s.allowsPeer(r, cidrs)
	})
	if i < 0 || r.selectsAll(identities) {
		return nil
	}

	related := slices.ContainsFunc(identities, func(id map[string]string) bool { return id[namespaceLabel] == r.namespace })
	return []Finding{{
		Problem:  fmt.Sprintf("%s allows %s the pods by an ipBlock for home's pod CIDR", r.policy, r.direction),
		Remedy:   "pods in a peer have other IPs: also select the pods in that rule, by a namespaceSelector or podSelector",
		Advisory: !related || !s.providers[peers[i]].CoversHome(blocks) || r.isDNSEgress(),
	}}
}

// allowsPeer reports whether the rule, or another for the same pods and ports, matches all IPs of a peer's pods.
func (s *Snapshot) allowsPeer(r rule, cidrs podcidr.Set) bool {
	if len(cidrs.Peer) == 0 {
		return slices.ContainsFunc(r.apiBlocks(), cidrs.SpansPeer)
	}
	return s.allowsCIDRs(r, cidrs.Peer)
}

// checkExceptions finds a rule that leaves out home's pod CIDRs, but not those of a peer. Only its copy gets the missing
// exceptions.
func (s *Snapshot) checkExceptions(r rule, peers []string) []Finding {
	var missing []netip.Prefix
	for _, block := range r.apiBlocks() {
		for _, peer := range peers {
			missing = append(missing, s.providers[peer].MissingExceptions(block)...)
		}
	}
	if len(missing) == 0 {
		return nil
	}

	slices.SortFunc(missing, netip.Prefix.Compare)
	missing = slices.Compact(missing)
	return []Finding{{
		Problem:  fmt.Sprintf("%s excepts home's pod CIDR, but at home it allows %s pods in a peer", r.policy, r.direction),
		Remedy:   fmt.Sprintf("add %v to the exceptions of its ipBlock", missing[:min(len(missing), maxListed)]),
		Advisory: true,
	}}
}

func (r rule) apiBlocks() []networkingv1.IPBlock {
	var out []networkingv1.IPBlock
	for _, b := range r.blocks {
		out = append(out, networkingv1.IPBlock(b))
	}
	return out
}

// selectsAll reports whether the rule's selectors match each of the identities.
func (r rule) selectsAll(identities []map[string]string) bool {
	for _, identity := range identities {
		if !slices.ContainsFunc(r.selectors, func(s selector) bool { return s.matches(identity) }) {
			return false
		}
	}
	return true
}
