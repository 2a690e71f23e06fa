package network

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// DNSConfig configures the resolver on each node that answers tenants' pods with the DNS names of their home cluster.
type DNSConfig struct {
	// Nameservers are the addresses on which every node listens, one per IP family. Empty disables the resolver.
	Nameservers []netip.Addr
	// Domain is the domain of this cluster's Services.
	Domain string
	// Upstream has the addresses of the cluster DNS, to which the nodes forward queries. If it is empty they are
	// discovered.
	Upstream []netip.AddrPort
}

// maxUpstreams is the API's limit on cluster DNS addresses.
const maxUpstreams = 8

// HasClusterWideUpstream reports whether an upstream is reachable from every node. A link-local address belongs to a
// cache that may run on only some nodes.
func (c DNSConfig) HasClusterWideUpstream() bool {
	return slices.ContainsFunc(c.Upstream, func(a netip.AddrPort) bool { return !a.Addr().IsLinkLocalUnicast() })
}

// With returns a copy of c with more upstreams, link-local ones last.
func (c DNSConfig) With(found []netip.AddrPort) DNSConfig {
	c.Upstream = LinkLocalLast(slices.Concat(c.Upstream, found))
	return c
}

// LinkLocalLast removes duplicate addresses and moves the link-local ones to the end.
func LinkLocalLast(list []netip.AddrPort) []netip.AddrPort {
	var out, local []netip.AddrPort
	for _, a := range list {
		switch {
		case slices.Contains(out, a), slices.Contains(local, a):
		case a.Addr().IsLinkLocalUnicast():
			local = append(local, a)
		default:
			out = append(out, a)
		}
	}

	return append(out, local...)
}

// DNSServices returns the addresses of the cluster DNS among the Services of kube-system. Distributions name the
// Service differently, but keep the label k8s-app=kube-dns.
func DNSServices(services []corev1.Service) []netip.AddrPort {
	var out []netip.AddrPort
	for i := range services {
		svc := &services[i]
		isDNSPort := func(p corev1.ServicePort) bool { return p.Port == dnsPort && p.Protocol == corev1.ProtocolUDP }
		if (svc.Name != "kube-dns" && svc.Labels["k8s-app"] != "kube-dns") || !slices.ContainsFunc(svc.Spec.Ports, isDNSPort) {
			continue
		}
		for _, a := range Addrs(svc.Spec.ClusterIPs) { // skips the None of a headless Service
			out = append(out, netip.AddrPortFrom(a, dnsPort))
		}
	}

	return out
}

const dnsPort = 53

// TenantDNS returns the DNS settings for a tenant, with the first nameserver of an IP family that this cluster's pods
// have. It returns nil if there is no such nameserver, no known upstream, or no tunnel, without which no agent runs the
// resolver. New twins then query the cluster DNS directly, which knows only this cluster's namespace names.
func (c DNSConfig) TenantDNS(spec *v1alpha1.PeeringSpec, status *v1alpha1.PeeringStatus) *v1alpha1.TenantDNS {
	if !HasTunnel(spec) || status.Tunnel == nil || status.Tunnel.Local == nil || len(c.Upstream) == 0 {
		return nil
	}

	var upstream []string
	for _, a := range c.Upstream[:min(len(c.Upstream), maxUpstreams)] {
		upstream = append(upstream, a.String())
	}

	ranges := status.Tunnel.Local.Ranges
	// in a flat network, pods are in the node CIDRs
	for _, kind := range []v1alpha1.RangeKind{v1alpha1.RangePods, v1alpha1.RangeNodes} {
		for _, a := range c.Nameservers {
			if slices.ContainsFunc(ranges, func(r v1alpha1.NetworkRange) bool { return r.Kind == kind && is4(r.CIDR) == a.Is4() }) {
				return &v1alpha1.TenantDNS{Nameservers: []string{a.String()}, ClusterDomain: c.Domain, Upstream: upstream}
			}
		}
	}
	return nil
}

func is4(cidr string) bool {
	p, err := netip.ParsePrefix(cidr)
	return err == nil && p.Addr().Is4()
}

// AnnouncedDNS parses a provider's DNS settings and drops values that are invalid in a pod.
func AnnouncedDNS(dns *v1alpha1.TenantDNS) (nameservers []netip.Addr, domain string) {
	if dns == nil || len(validation.IsDNS1123Subdomain(dns.ClusterDomain)) > 0 {
		return nil, ""
	}
	for _, text := range dns.Nameservers {
		if a, err := netip.ParseAddr(text); err == nil && a.Zone() == "" {
			nameservers = append(nameservers, a)
		}
	}
	return nameservers, dns.ClusterDomain
}
