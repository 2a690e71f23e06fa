//go:build linux

package names

import (
	"cmp"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// ClusterSet maps the names of Services that other clusters export to names in the cluster DNS. The zero value disables
// these names.
type ClusterSet struct {
	// Domain is the domain that clients query, for example clusterset.local.
	Domain string
	// Service returns the name of the derived Service that represents an exported Service in the same namespace.
	Service func(name string) string
	// Host returns the local host name of a pod of a headless Service, given its host name and cluster.
	Host func(host, cluster string) string
	// Pod reverses Host: it returns HOST.CLUSTER, or nothing if the name is unknown. It may be nil.
	Pod func(name string) string
	// Derived reports whether a Service only represents an import, so that PTR records must not name it. It may be nil.
	Derived func(service string) bool
}

// importQuery is a query for an exported Service, translated to the derived Service.
type importQuery struct {
	upstreamName            string                   // the query name in the cluster DNS, before namespace translation
	service, derivedService string                   // the Service's FQDN as queried and in the cluster DNS
	pod                     func(name string) string // ClusterSet.Pod
}

// contains reports whether a name is in the cluster set domain, for which the derived Services are authoritative.
func (c ClusterSet) contains(name string) bool {
	return c.Domain != "" && dns.IsSubDomain(dns.CanonicalName(c.Domain), dns.CanonicalName(name))
}

// parse translates a name at or below NAME.NAMESPACE.svc in the cluster set domain. It returns false for other names.
func (c ClusterSet) parse(qname, domain string) (importQuery, bool) {
	zone := ".svc." + dns.CanonicalName(c.Domain)
	head := len(qname) - len(zone)
	if c.Domain == "" || head <= 0 || !strings.EqualFold(qname[head:], zone) || strings.Contains(qname, `\`) {
		return importQuery{}, false
	}

	labels := strings.Split(qname[:head], ".")
	if len(labels) < 2 {
		return importQuery{}, false
	}

	prefix := labels[:len(labels)-2]
	name := labels[len(labels)-2]
	namespace := labels[len(labels)-1]
	i := importQuery{
		service:        name + "." + namespace + qname[head:],
		derivedService: c.Service(strings.ToLower(name)) + "." + namespace + ".svc." + dns.CanonicalName(domain),
		pod:            c.Pod,
	}

	if len(prefix) == 2 && !strings.HasPrefix(prefix[0], "_") {
		prefix = []string{c.Host(strings.ToLower(prefix[0]), strings.ToLower(prefix[1]))}
	}

	i.upstreamName = strings.Join(append(prefix, i.derivedService), ".")
	return i, true
}

// newRewrite returns the rewrite for the query, including the client's namespace translation.
func (i importQuery) newRewrite(z zones, names *Names, qname string) rewrite {
	r := newRewrite(z, cmp.Or(names, &Names{}), i.upstreamName)
	r.clientName = qname
	r.imported = i
	return r
}

// restoreName translates a name in the cluster DNS back to the cluster set domain, if it belongs to the queried
// Service.
func (i importQuery) restoreName(name string) string {
	head := len(name) - len(i.derivedService)
	hasSuffix := i.derivedService != "" && head >= 0 && strings.EqualFold(name[head:], i.derivedService)
	splitsLabel := head > 0 && name[head-1] != '.'
	if !hasSuffix || splitsLabel {
		return name
	}

	if head > 0 && i.pod != nil {
		pod := i.pod(strings.ToLower(name[:head-1]))
		if _, valid := dns.IsDomainName(pod + "." + i.service); pod != "" && valid {
			return pod + "." + i.service
		}
	}
	return name[:head] + i.service
}

// hideDerived removes the PTR records that name a derived Service or one of its endpoints. The Multi-Cluster Services
// API defines no PTR records, and a pod's reverse lookup must not depend on whether its Service is exported.
func (c ClusterSet) hideDerived(m *dns.Msg, domain string) {
	if c.Derived == nil || len(m.Answer) == 0 {
		return
	}

	m.Answer = slices.DeleteFunc(m.Answer, func(rr dns.RR) bool {
		ptr, ok := rr.(*dns.PTR)
		if !ok {
			return false
		}
		prefix, inZone := strings.CutSuffix(strings.ToLower(ptr.Ptr), ".svc."+dns.CanonicalName(domain))
		labels := strings.Split(prefix, ".")
		return inZone && len(labels) >= 2 && c.Derived(labels[len(labels)-2])
	})
	if len(m.Answer) == 0 && !m.Truncated {
		m.Rcode = dns.RcodeNameError
	}
}
