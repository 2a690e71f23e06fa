package translate

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// API limits on a pod's dnsConfig.
const (
	maxNameservers     = 3
	maxSearches        = 32
	maxSearchListChars = 2048 // including separating spaces
)

// DNS describes the nameservers in the peer that resolve home's names for twins.
type DNS struct {
	// Nameservers are their addresses, in order of preference. If empty, twins use the peer's cluster DNS.
	Nameservers []netip.Addr
	// Domain is the peer's cluster domain, for example cluster.local.
	Domain string
	// AtHome reports whether an address belongs to home's cluster DNS. It is nil if that is unknown.
	AtHome func(netip.Addr) bool
}

// domain returns the peer's cluster domain, which defaults to cluster.local.
func (d DNS) domain() string { return cmp.Or(d.Domain, "cluster.local") }

// configureDNS gives a twin the resolver configuration it would have at home. That is needed even if its namespace has the
// same name in the peer, because other namespaces, such as default, do not. Host-network pods are skipped because the
// nameserver cannot identify them by source address. It modifies spec in place.
func configureDNS(spec *corev1.PodSpec, namespace string, env Env) {
	replaceNameservers(spec.DNSConfig, env.DNS)
	usesClusterDNS := spec.DNSPolicy == corev1.DNSClusterFirst || spec.DNSPolicy == corev1.DNSClusterFirstWithHostNet ||
		spec.DNSPolicy == ""
	if !usesClusterDNS || spec.HostNetwork || len(env.DNS.Nameservers) == 0 {
		return
	}

	podConfig := spec.DNSConfig
	if podConfig == nil {
		podConfig = &corev1.PodDNSConfig{}
	}

	config := &corev1.PodDNSConfig{}
	for _, a := range env.DNS.Nameservers {
		config.Nameservers = append(config.Nameservers, a.String())
	}

	config.Nameservers = uniquePrefix(append(config.Nameservers, podConfig.Nameservers...), maxNameservers)
	services := "svc." + env.DNS.Domain
	searches := append([]string{namespace + "." + services, services, env.DNS.Domain}, podConfig.Searches...)
	config.Searches = truncateSearches(uniquePrefix(searches, maxSearches))
	config.Options = dnsOptions(podConfig.Options)
	spec.DNSPolicy = corev1.DNSNone
	spec.DNSConfig = config
}

// replaceNameservers substitutes the peer's nameservers for home's cluster DNS in a pod that lists the latter by
// address, usually to set its own search list or ndots.
func replaceNameservers(podConfig *corev1.PodDNSConfig, dns DNS) {
	if podConfig == nil || dns.AtHome == nil || len(dns.Nameservers) == 0 {
		return
	}

	var servers []string
	for _, text := range podConfig.Nameservers {
		a, err := netip.ParseAddr(text)
		if err != nil || !dns.AtHome(a) {
			servers = append(servers, text)
			continue
		}
		for _, replacement := range dns.Nameservers {
			servers = append(servers, replacement.String())
		}
	}
	podConfig.Nameservers = uniquePrefix(servers, maxNameservers)
}

// uniquePrefix removes duplicates and truncates the list to limit, as the kubelet does.
func uniquePrefix(list []string, limit int) []string {
	var out []string
	for _, s := range list {
		if !slices.Contains(out, s) && len(out) < limit {
			out = append(out, s)
		}
	}
	return out
}

// truncateSearches drops search domains from the end until the list fits in maxSearchListChars.
func truncateSearches(searches []string) []string {
	for len(strings.Join(searches, " ")) > maxSearchListChars {
		searches = searches[:len(searches)-1]
	}
	return searches
}

// dnsOptions adds the kubelet's default for ClusterFirst, ndots:5, unless the pod sets ndots itself.
func dnsOptions(podConfig []corev1.PodDNSConfigOption) []corev1.PodDNSConfigOption {
	dots := "ndots"
	value := "5"
	if slices.ContainsFunc(podConfig, func(o corev1.PodDNSConfigOption) bool { return o.Name == dots }) {
		return podConfig
	}
	return append([]corev1.PodDNSConfigOption{{Name: dots, Value: &value}}, podConfig...)
}
