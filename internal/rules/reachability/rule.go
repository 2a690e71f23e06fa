package reachability

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Labels that Cilium adds to those of a pod to form its identity.
const (
	namespaceLabel       = "io.kubernetes.pod.namespace"
	namespaceLabelPrefix = "io.cilium.k8s.namespace.labels."
	serviceAccountLabel  = "io.cilium.k8s.policy.serviceaccount"
	clusterLabel         = "io.cilium.k8s.policy.cluster"
)

// Directions of a rule, as messages show them.
const (
	ingress = "ingress from"
	egress  = "egress to"
)

// ruleScope identifies the pods that a rule applies to, and its direction.
type ruleScope struct {
	namespace string // empty: all namespaces
	subject   string // the policy's pod selector; empty: all pods
	direction string
}

// rule is an allow rule of any kind of network policy.
type rule struct {
	ruleScope
	policy    string
	ports     []port // empty: all ports
	selectors []selector
	blocks    []ipBlock
}

type port struct {
	Protocol, Port string
	EndPort        int32
}

type ipBlock struct {
	CIDR   string
	Except []string
}

func allAddresses() []ipBlock { return []ipBlock{{CIDR: "0.0.0.0/0"}, {CIDR: "::/0"}} }

func (b ipBlock) contains(cidr netip.Prefix) bool {
	block, err := netip.ParsePrefix(b.CIDR)
	return err == nil && block.Bits() <= cidr.Bits() && block.Contains(cidr.Addr()) &&
		!slices.ContainsFunc(b.Except, func(text string) bool {
			except, err := netip.ParsePrefix(text)
			return err == nil && except.Overlaps(cidr)
		})
}

// selector matches Cilium identities. labels.Selector cannot, because their keys need not be valid label keys.
type selector []metav1.LabelSelectorRequirement

func newSelector(from *metav1.LabelSelector, keyPrefix string) selector {
	if from == nil {
		return nil
	}

	s := selector(slices.Clone(from.MatchExpressions))
	for _, key := range slices.Sorted(maps.Keys(from.MatchLabels)) {
		s = s.with(key, from.MatchLabels[key])
	}

	for i := range s {
		s[i].Key = keyPrefix + strings.TrimPrefix(strings.TrimPrefix(s[i].Key, "k8s:"), "any:")
	}
	return s
}

func (s selector) with(key, value string) selector {
	return append(s, metav1.LabelSelectorRequirement{Key: key, Operator: metav1.LabelSelectorOpIn, Values: []string{value}})
}

func (s selector) key() string {
	var key strings.Builder
	for _, r := range s {
		fmt.Fprintln(&key, r.Key, r.Operator, r.Values)
	}
	return key.String()
}

func (s selector) matches(identity map[string]string) bool {
	for _, r := range s {
		value, found := identity[r.Key]
		if r.Operator == metav1.LabelSelectorOpIn || r.Operator == metav1.LabelSelectorOpNotIn {
			found = found && slices.Contains(r.Values, value)
		}
		if want := r.Operator == metav1.LabelSelectorOpIn || r.Operator == metav1.LabelSelectorOpExists; found != want {
			return false
		}
	}
	return true
}

func (s *Snapshot) addRule(r rule) {
	if len(r.selectors) > 0 {
		s.labelRules = append(s.labelRules, r)
	}
	if len(r.blocks) > 0 {
		s.cidrRules[r.ruleScope] = append(s.cidrRules[r.ruleScope], r)
	}
}

func (s *Snapshot) addPeering(p *v1alpha1.Peering) {
	if p.Spec.Borrow != nil {
		cidrs := podcidr.Of(p)
		if s.cilium { // the pod source shows Cilium only if it also allocates the IPs
			cidrs.Home = nil
		}
		s.providers[p.Name] = cidrs
	}

	tunnel := p.Spec.Tunnel
	if tunnel == nil || tunnel.Remote == nil {
		return
	}

	for _, cidr := range network.PodCIDRs(tunnel.Remote) {
		seenAs := cidr.String()
		if i := slices.IndexFunc(tunnel.Aliases, func(a v1alpha1.Alias) bool { return a.Range == seenAs }); i >= 0 {
			seenAs = tunnel.Aliases[i].As
		}
		s.podCIDRs[p.Name] = append(s.podCIDRs[p.Name], network.Prefixes([]string{seenAs})...)
	}
}

// identity returns the labels that Cilium would match if the pod ran at home.
func (s *Snapshot) identity(pod *corev1.Pod) map[string]string {
	identity := map[string]string{}
	maps.Copy(identity, pod.Labels)
	for key, value := range s.namespaceLabels[pod.Namespace] {
		identity[namespaceLabelPrefix+key] = value
	}
	identity[namespaceLabel] = pod.Namespace
	identity[namespaceLabelPrefix+corev1.LabelMetadataName] = pod.Namespace
	identity[serviceAccountLabel] = cmp.Or(pod.Spec.ServiceAccountName, "default")
	return identity
}

// checkPolicies finds the rules that allow the pods by labels only. A pod in a peer has no Cilium identity at home, so
// only CIDRs match it. The check cannot know whether a connection is in use, or whether a policy applies to any pod.
func (s *Snapshot) checkPolicies(pods []*corev1.Pod, peers []string) []Finding {
	if !s.cilium || len(s.labelRules) == 0 {
		return nil
	}

	var identities []map[string]string
	for _, pod := range pods {
		identities = append(identities, s.identity(pod))
	}

	var cidrs []netip.Prefix
	for _, peer := range peers {
		cidrs = append(cidrs, s.podCIDRs[peer]...)
	}

	remedy := "Cilium does not match pods in a peer by labels: also allow the peer's pod CIDRs"
	if len(cidrs) > 0 && len(cidrs) <= maxListed {
		remedy += fmt.Sprintf(" %v", cidrs)
	}

	var findings []Finding
	for _, r := range s.labelRules {
		if f, ok := r.finding(identities); ok && !s.allowsCIDRs(r, cidrs) {
			f.Remedy = remedy
			findings = append(findings, f)
		}
	}
	return findings
}

// finding reports whether the rule allows any of the identities.
func (r rule) finding(identities []map[string]string) (Finding, bool) {
	allPods := false
	for _, s := range r.selectors {
		if !slices.ContainsFunc(identities, s.matches) {
			continue
		}
		if len(s) > 0 {
			return Finding{Problem: fmt.Sprintf("%s allows %s the pods by labels", r.policy, r.direction)}, true
		}
		allPods = true
	}

	if !allPods || r.isDNSEgress() {
		return Finding{}, false
	}

	// Many add-ons open their metrics ports to all namespaces. That must not block every Migration of the cluster.
	related := r.namespace == "" ||
		slices.ContainsFunc(identities, func(id map[string]string) bool { return id[namespaceLabel] == r.namespace })
	return Finding{Problem: fmt.Sprintf("%s allows %s all pods at home", r.policy, r.direction),
		Advisory: r.direction == ingress && !related}, true
}

func (r rule) isDNSEgress() bool {
	onlyDNS := len(r.ports) > 0 && !slices.ContainsFunc(r.ports, func(p port) bool { return p.Port != "53" || p.EndPort != 0 })
	return onlyDNS && r.direction == egress
}

// allowsCIDRs reports whether r, or other rules for the same pods and ports, allow all CIDRs. If the CIDRs are not
// known, any block counts.
func (s *Snapshot) allowsCIDRs(r rule, cidrs []netip.Prefix) bool {
	missing := slices.Clone(cidrs)
	for _, scope := range []ruleScope{r.ruleScope, {r.namespace, "", r.direction}, {"", "", r.direction}} {
		for _, other := range s.cidrRules[scope] {
			if !other.allowsPorts(r.ports) {
				continue
			}
			for _, block := range other.blocks {
				missing = slices.DeleteFunc(missing, block.contains)
				if len(missing) == 0 {
					return true
				}
			}
		}
	}

	return false
}

func (r rule) allowsPorts(ports []port) bool {
	return len(r.ports) == 0 || (len(ports) > 0 && !slices.ContainsFunc(ports, func(p port) bool { return !slices.Contains(r.ports, p) }))
}
