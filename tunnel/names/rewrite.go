//go:build linux

package names

import (
	"strings"

	"github.com/miekg/dns"
)

// zones are the Service and pod suffixes that follow the namespace in a DNS name
// (https://github.com/kubernetes/dns/blob/master/docs/specification.md).
type zones [2]string

func zonesOf(domain string) zones {
	domain = dns.CanonicalName(domain)
	return zones{".svc." + domain, ".pod." + domain}
}

// replaceNamespace replaces the namespace in a fully qualified name in presentation format, and reports whether the
// mapping had an entry for it.
func (z zones) replaceNamespace(name string, mapping map[string]string) (string, bool) {
	for _, zone := range z {
		head := len(name) - len(zone)
		if head <= 0 || !strings.EqualFold(name[head:], zone) || isEscaped(name, head) {
			continue
		}

		start := strings.LastIndexByte(name[:head], '.')
		if start > 0 && isEscaped(name, start) {
			return name, false // a namespace cannot contain a dot
		}
		if other, ok := mapping[strings.ToLower(name[start+1:head])]; ok {
			return name[:start+1] + other + name[head:], true
		}
		return name, false
	}

	return name, false
}

// isEscaped reports whether the byte at index i of a name in presentation format is escaped by a backslash.
func isEscaped(name string, i int) bool {
	backslashes := 0
	for i--; i >= 0 && name[i] == '\\'; i-- {
		backslashes++
	}
	return backslashes%2 == 1
}

// rewrite translates the names of one query and its response.
type rewrite struct {
	zones                    zones
	names                    *Names
	clientName, upstreamName string
	imported                 importQuery // zero unless the query is for an exported Service
}

// newRewrite returns the rewrite for a query name. If names is nil, nothing is translated.
func newRewrite(z zones, names *Names, qname string) rewrite {
	r := rewrite{zones: z, names: names, clientName: qname, upstreamName: qname}
	if names != nil {
		r.upstreamName, _ = z.replaceNamespace(qname, names.toLocal)
		if local, ok := names.reverse[strings.ToLower(qname)]; ok {
			r.upstreamName = local
		}
	}
	return r
}

// restoreName translates a name in a response to its home name. The query name is returned exactly as the client sent
// it, because resolvers compare it, some case-sensitively.
func (r rewrite) restoreName(name string) string {
	if strings.EqualFold(name, r.upstreamName) {
		return r.clientName
	}
	out, _ := r.zones.replaceNamespace(name, r.names.toHome)
	return r.imported.restoreName(out)
}

// restoreResponse translates all names in a response to home names, in place.
func (r rewrite) restoreResponse(m *dns.Msg) {
	if r.names == nil {
		return
	}

	for _, section := range [][]dns.RR{m.Answer, m.Ns, m.Extra} {
		for _, rr := range section {
			header := rr.Header()
			header.Name = r.restoreName(header.Name)
			if target := targetOf(rr); target != nil {
				*target = r.restoreName(*target)
			}
		}
	}
}

// targetOf returns a pointer to the name that a record refers to, or nil.
func targetOf(rr dns.RR) *string {
	switch rr := rr.(type) {
	case *dns.CNAME:
		return &rr.Target
	case *dns.DNAME:
		return &rr.Target
	case *dns.SRV:
		return &rr.Target
	case *dns.PTR:
		return &rr.Ptr
	case *dns.MX:
		return &rr.Mx
	case *dns.NS:
		return &rr.Ns
	case *dns.SVCB:
		return &rr.Target
	case *dns.HTTPS:
		return &rr.Target
	}

	return nil
}
