//go:build linux

package names

import (
	"context"
	"net/netip"
	"slices"

	"github.com/miekg/dns"
)

// PeerZones are the DNS zones that this cluster resolves for the clients in Sources.
type PeerZones struct {
	Sources []netip.Prefix
	Zones   []string
}

// WithZones returns a copy of n whose queries for names in zones go to the server home.
func (n *Names) WithZones(zones []string, home netip.AddrPort) *Names {
	out := *n
	out.homeZones = zones
	out.home = home
	return &out
}

// inZones reports whether a name is in one of zones. It is false for the name of a Service, even if a zone contains
// it.
func (s *Server) inZones(name string, zones ...string) bool {
	contains := func(zone string) bool { return dns.IsSubDomain(dns.CanonicalName(zone), dns.CanonicalName(name)) }
	return slices.ContainsFunc(zones, contains) && !contains(s.domain) && !s.set.contains(name)
}

// isResolvedAtHome reports whether a client's home cluster resolves a name. names may be nil.
func (s *Server) isResolvedAtHome(names *Names, name string) bool {
	return names != nil && s.inZones(name, names.homeZones...)
}

// servePeer resolves a query that a peer forwards for one of its twins, if the name is in a zone that is open to it.
func (s *Server) servePeer(ctx context.Context, from netip.Addr, query *dns.Msg, tcp bool) *dns.Msg {
	s.mu.Lock()
	table := s.table
	s.mu.Unlock()
	isOpen := func(p PeerZones) bool {
		return slices.ContainsFunc(p.Sources, func(r netip.Prefix) bool { return r.Contains(from) }) && s.inZones(query.Question[0].Name, p.Zones...)
	}
	if table == nil || !isForwardable(query) || !slices.ContainsFunc(table.Peers, isOpen) {
		return (&dns.Msg{}).SetRcode(query, dns.RcodeRefused)
	}
	return s.forward(ctx, table.Upstream, nil, query, tcp)
}

// withExternalName returns a response with the CNAME record of an ExternalName Service whose target is in one of the
// client's zones, or else resp. The cluster DNS cannot resolve such a target, and may then omit the record.
func (s *Server) withExternalName(ctx context.Context, upstream []netip.AddrPort, r rewrite, resp *dns.Msg, tcp bool) *dns.Msg {
	hasZones := r.names != nil && len(r.names.homeZones) > 0
	if !hasZones {
		return resp
	}

	conclusive := len(resp.Answer) > 0 || resp.Rcode == dns.RcodeNameError
	if conclusive || !dns.IsSubDomain(r.zones[0][1:], dns.CanonicalName(r.upstreamName)) {
		return resp
	}
	cname, err := queryUpstream(ctx, upstream, (&dns.Msg{}).SetQuestion(r.upstreamName, dns.TypeCNAME), tcp)
	if err != nil || len(cname.Answer) == 0 {
		return resp
	}
	if c, ok := cname.Answer[0].(*dns.CNAME); ok && s.isResolvedAtHome(r.names, c.Target) {
		return cname
	}
	return resp
}
