//go:build linux

package names

import (
	"context"
	"errors"
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

// maxCNAMEChain is the maximum number of names that are resolved for one query.
const maxCNAMEChain = 5

// errCNAMEChain usually means that CNAME records form a loop.
var errCNAMEChain = errors.New("CNAME chain is too long")

// resolve forwards the rewritten query and returns the response with home names. The target of an ExternalName Service
// is a home name, which upstream would follow as if it were local. So resolve follows such a CNAME itself.
func (s *Server) resolve(ctx context.Context, upstream []netip.AddrPort, r rewrite, query *dns.Msg, tcp bool) (*dns.Msg, error) {
	var cnames []dns.RR
	for range maxCNAMEChain {
		forwarded := query.Copy()
		forwarded.Id = dns.Id()
		forwarded.Question[0].Name = r.upstreamName
		servers := upstream
		atHome := s.isResolvedAtHome(r.names, r.upstreamName)
		if atHome {
			servers = []netip.AddrPort{r.names.home}
		}

		resp, err := queryUpstream(ctx, servers, forwarded, tcp)
		if err != nil {
			return nil, err
		}

		resp = s.withExternalName(ctx, upstream, r, resp, tcp)
		cname := s.cnameToFollow(r, resp, query.Question[0].Qtype)
		if cname == nil || atHome { // home has followed the chain
			r.restoreResponse(resp)
			resp.Answer = append(cnames, resp.Answer...)
			return resp, nil
		}

		cname.Hdr.Name = r.clientName
		cnames = append(cnames, cname)
		next, ok := s.translate(r.names, cname.Target)
		if !ok {
			resp.Rcode = dns.RcodeNameError
			resp.Answer = cnames
			return resp, nil
		}
		r = next
	}

	return nil, errCNAMEChain
}

// cnameToFollow returns the CNAME record whose target needs translation, or nil. That is the case if a rewritten query
// leads to a home name, or if any query of a tenant leads to an exported Service or into its own DNS zones.
func (s *Server) cnameToFollow(r rewrite, m *dns.Msg, qtype uint16) *dns.CNAME {
	if r.names == nil || qtype == dns.TypeCNAME || qtype == dns.TypeANY {
		return nil
	}

	for _, rr := range m.Answer {
		c, ok := rr.(*dns.CNAME)
		if !ok || !strings.EqualFold(c.Hdr.Name, r.upstreamName) {
			continue
		}
		if _, isHomeName := r.zones.replaceNamespace(c.Target, r.names.toLocal); (isHomeName &&
			r.upstreamName != r.clientName) || s.set.contains(c.Target) || s.isResolvedAtHome(r.names, c.Target) {
			return c
		}
		return nil
	}

	return nil
}
