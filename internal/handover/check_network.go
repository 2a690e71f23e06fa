package handover

import (
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector/translate"
)

func (c *checker) checkServices() {
	for _, s := range c.services() {
		if s.Spec.Type == corev1.ServiceTypeLoadBalancer || s.Spec.Type == corev1.ServiceTypeNodePort {
			c.warn("service/%s is copied as ClusterIP: its manifest creates the %s after finish", s.Name, s.Spec.Type)
		}
	}

	if c.Cloud.Objects == nil {
		return
	}

	c.checkReferences()
	c.warnAboutExports()
	for _, s := range slices.Concat(c.openServices(), c.services()) {
		export := Get[mcs.ServiceExport](c.Home.Objects, s.Namespace, s.Name)
		if export != nil && export.Annotations[v1alpha1.AnnotationExportTo] != "" && !slices.Contains(strings.FieldsFunc(
			export.Annotations[v1alpha1.AnnotationExportTo], func(r rune) bool { return r == ',' || r == ' ' }), c.record.Peering) {
			c.refuse(CausePeering, "", "Add the peer to its annotation "+v1alpha1.AnnotationExportTo+".",
				"the ServiceExport %s/%s excludes %s", s.Namespace, s.Name, c.record.Peering)
		}
		if have := c.Cloud.Find(s); have != nil && !isLink(have) && !isCopy(have) && s.Namespace != c.Namespace {
			c.warn("the cloud has its own Service %s/%s: native pods reach that one, and not home's", s.Namespace, s.Name)
		}
	}

	for _, side := range []Side{Home, Cloud} {
		if s := c.exchange(side, c.exchanged()); s != nil && len(s.Object.(*v1alpha1.Peering).Spec.Services.Namespaces) > v1alpha1.MaxExchangedNamespaces {
			c.refuse(CausePeering, "", "Run spillway peer again, with --services '*'.",
				"spec.services of the Peerings would exceed %d namespaces", v1alpha1.MaxExchangedNamespaces)
		}
	}
}

// warnAboutExports names the other namespaces whose Services the handover exports. Only twins have reached them so far.
func (c *checker) warnAboutExports() {
	others := slices.DeleteFunc(c.exchanged(), func(name string) bool { return name == c.Namespace })
	if len(others) > 0 {
		c.warn("every pod of the cloud, and not only twins, will reach the Services of these other namespaces until unpeer: %s",
			strings.Join(others, ", "))
	}
}

// checkReferences warns about Services that pods at home may reach, but neither twins nor native pods.
func (c *checker) checkReferences() {
	data := map[string]map[string]string{}
	for _, o := range List[corev1.ConfigMap](c.Home.Objects, c.Namespace) {
		data[o.Name] = o.Data
	}

	for _, w := range c.record.Workloads {
		for _, ref := range translate.ServiceRefs(c.Namespace, &TemplateOf(c.workload(Home, w)).Spec, data, c.Hidden) {
			if c.Cloud.get(&corev1.Service{}, ref.Namespace, ref.Service) == nil {
				c.warn("%s references %s (%s), which native pods cannot reach: label its namespace %s=%s first",
					w, ref, ref.Where, v1alpha1.LabelOffload, v1alpha1.OffloadServices)
			}
		}
	}
}

// checkNetworkPolicies refuses a policy that admits callers by their labels only, which no pod of another cluster has.
func (c *checker) checkNetworkPolicies() {
	cidrs := c.callerCIDRs()
	for _, o := range c.originals(&networkingv1.NetworkPolicy{}) {
		policy := o.(*networkingv1.NetworkPolicy)
		var missing []string
		for _, rule := range policy.Spec.Ingress {
			missing = append(missing, missingCIDRs(rule.From, cidrs)...)
		}

		slices.Sort(missing)
		if len(missing) > 0 {
			c.refuse(CauseNetworkPolicy, NameOf(o), "Until the callers are handed over too, add to its rules: - ipBlock: {cidr: "+
				strings.Join(slices.Compact(missing), "} and - ipBlock: {cidr: ")+"}",
				"%s allows callers by label, which cannot match pods of the other cluster", NameOf(o))
		}

		if slices.ContainsFunc(policy.Spec.Egress, func(rule networkingv1.NetworkPolicyEgressRule) bool {
			isDNS := len(rule.Ports) > 0 && rule.Ports[0].Port != nil && rule.Ports[0].Port.IntValue() == 53
			return !isDNS && len(missingCIDRs(rule.To, cidrs)) > 0
		}) {
			c.warn("%s allows egress by label, which cannot match pods of the other cluster: add an ipBlock for %s", NameOf(o), strings.Join(cidrs, " and "))
		}
	}
}

// callerCIDRs returns the pod CIDRs of each cluster as the other one sees them, and those of home's nodes, whose gateways
// masquerade the calls of twins.
func (c *checker) callerCIDRs() (cidrs []string) {
	p := c.Home.Peering
	if p.Spec.Tunnel == nil || p.Spec.Tunnel.Remote == nil || p.Status.Tunnel == nil || p.Status.Tunnel.Local == nil {
		return nil
	}

	add := func(n *v1alpha1.ClusterNetwork, aliases []v1alpha1.Alias, nodes []string) {
		pods := network.PodCIDRs(n)
		for _, r := range n.Ranges {
			cidr, _ := netip.ParsePrefix(r.CIDR) // an invalid CIDR contains no address
			if !slices.Contains(pods, cidr) && !slices.ContainsFunc(nodes, func(node string) bool {
				addr, err := netip.ParseAddr(node)
				return err == nil && cidr.Contains(addr)
			}) {
				continue
			}

			cidrs = append(cidrs, r.CIDR)
			if i := slices.IndexFunc(aliases, func(a v1alpha1.Alias) bool { return a.Range == r.CIDR }); i >= 0 {
				cidrs[len(cidrs)-1] = aliases[i].As
			}
		}
	}

	add(p.Spec.Tunnel.Remote, p.Spec.Tunnel.Aliases, nil)
	add(p.Status.Tunnel.Local, p.Spec.Tunnel.Remote.Aliases, p.Status.Tunnel.Local.SampleNodes)
	slices.Sort(cidrs)
	return slices.Compact(cidrs)
}

// missingCIDRs returns the CIDRs that a rule with selectors does not also allow.
func missingCIDRs(peers []networkingv1.NetworkPolicyPeer, cidrs []string) []string {
	if !slices.ContainsFunc(peers, func(p networkingv1.NetworkPolicyPeer) bool { return p.IPBlock == nil }) {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(cidrs), func(cidr string) bool {
		want, _ := netip.ParsePrefix(cidr) // an invalid CIDR is in no ipBlock
		return slices.ContainsFunc(peers, func(p networkingv1.NetworkPolicyPeer) bool {
			if p.IPBlock == nil {
				return false
			}
			have, err := netip.ParsePrefix(p.IPBlock.CIDR)
			return err == nil && have.Bits() <= want.Bits() && have.Contains(want.Addr())
		})
	})
}

// checkGap refuses a workload that would lose a network policy of home's CNI plugin, and warns if the Peering accepts
// that. It also refuses if the user cannot list those policies, because no controller checks native pods.
func (c *checker) checkGap(w Workload, o Object) {
	if c.Gap == nil {
		return
	}

	switch gap := c.Gap(TemplateOf(o), c.record.Peering); {
	case gap.MayBlock():
		c.refuse(CauseNetworkPolicy, w.String(), gap.Advice()+".", "%s %s", w, gap.Message())
	case len(gap.Policies) > 0:
		c.warn("%s %s. They are not copied: create their equivalents in the cloud", w, gap.Message())
	}
}
