//go:build linux

package names

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"
)

func testClusterSet() ClusterSet {
	return ClusterSet{
		Domain: "clusterset.local", Service: func(name string) string { return "derived-" + name },
		Host:    func(host, cluster string) string { return host + "-of-" + cluster },
		Pod:     func(name string) string { return map[string]string{"db-0-of-east": "db-0.east"}[name] },
		Derived: func(service string) bool { return strings.HasPrefix(service, "derived-") },
	}
}

// TestClusterSet: a query for an exported Service is forwarded for the derived Service, and the response has the
// queried names.
func TestClusterSet(t *testing.T) {
	tenant := Of(map[string]string{"shop": "shop-1f2e"})
	for name, row := range map[string]struct {
		qname, upstreamName string // upstreamName is empty if the query is not forwarded
		answer              string
		want                string
	}{
		"a Service": {"Web.shop.svc.clusterset.local.", "derived-web.shop-1f2e.svc.cluster.local.",
			"derived-web.shop-1f2e.svc.cluster.local. 5 IN A 10.2.0.7", "Web.shop.svc.clusterset.local. 5 IN A 10.2.0.7"},
		"a port": {"_http._tcp.web.shop.svc.clusterset.local.", "_http._tcp.derived-web.shop-1f2e.svc.cluster.local.",
			"_http._tcp.derived-web.shop-1f2e.svc.cluster.local. 5 IN SRV 0 100 80 x1.derived-web.shop-1f2e.svc.cluster.local.",
			"_http._tcp.web.shop.svc.clusterset.local. 5 IN SRV 0 100 80 x1.web.shop.svc.clusterset.local."},
		"an SRV target": {"x1.web.shop.svc.clusterset.local.", "x1.derived-web.shop-1f2e.svc.cluster.local.",
			"x1.derived-web.shop-1f2e.svc.cluster.local. 5 IN A 10.2.0.7", "x1.web.shop.svc.clusterset.local. 5 IN A 10.2.0.7"},
		"a pod": {"db-0.East.web.shop.svc.clusterset.local.", "db-0-of-east.derived-web.shop-1f2e.svc.cluster.local.",
			"db-0-of-east.derived-web.shop-1f2e.svc.cluster.local. 5 IN A 10.2.0.7",
			"db-0.East.web.shop.svc.clusterset.local. 5 IN A 10.2.0.7"},
		"a namespace":      {qname: "shop.svc.clusterset.local."},
		"the domain":       {qname: "clusterset.local."},
		"the pod zone":     {qname: "web.shop.pod.clusterset.local."},
		"an escaped dot":   {qname: `web\.shop.svc.clusterset.local.`},
		"a similar domain": {qname: "web.shop.svc.myclusterset.local."},
	} {
		t.Run(name, func(t *testing.T) {
			i, ok := testClusterSet().parse(row.qname, "cluster.local")
			if ok != (row.upstreamName != "") {
				t.Fatalf("parsed: %t", ok)
			}
			if !ok {
				return
			}

			r := i.newRewrite(zonesOf("cluster.local"), tenant, row.qname)
			if r.upstreamName != row.upstreamName {
				t.Errorf("forwarded as %s, want %s", r.upstreamName, row.upstreamName)
			}

			m := &dns.Msg{Answer: records(t, []string{row.answer})}
			r.restoreResponse(m)
			if diff := cmp.Diff(recordStrings(records(t, []string{row.want})), recordStrings(m.Answer)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestServer_ClusterSet: pods and DNS servers resolve exported Services. DNS servers are refused other names, which
// would loop.
func TestServer_ClusterSet(t *testing.T) {
	u := newUpstream(t, map[string][]string{
		"derived-web.app-1.svc.cluster.local.": {"derived-web.app-1.svc.cluster.local. 5 IN A 10.2.0.1"},
		"derived-web.app.svc.cluster.local.":   {"derived-web.app.svc.cluster.local. 5 IN A 10.2.0.2"},
	})
	s, pods, servers := startServerWithSetPort(t)
	s.Set(tenantTable(u, "app-1"))

	for name, row := range map[string]struct {
		addr  netip.AddrPort
		qname string
		code  int
		want  string
	}{
		"a pod":                          {pods, "web.app.svc.clusterset.local.", dns.RcodeSuccess, "10.2.0.1"},
		"a DNS server":                   {servers, "web.app.svc.clusterset.local.", dns.RcodeSuccess, "10.2.0.2"},
		"not exported":                   {servers, "db.app.svc.clusterset.local.", dns.RcodeNameError, ""},
		"not a Service name":             {servers, "svc.clusterset.local.", dns.RcodeNameError, ""},
		"outside the cluster set domain": {servers, "web.app.svc.cluster.local.", dns.RcodeRefused, ""},
	} {
		for _, protocol := range []string{"udp", "tcp"} {
			t.Run(name+" over "+protocol, func(t *testing.T) {
				got := exchange(t, protocol, row.addr, newQuery(row.qname, dns.TypeA))
				address := ""
				if len(got.Answer) > 0 {
					address = got.Answer[0].(*dns.A).A.String()
				}
				if got.Rcode != row.code || address != row.want {
					t.Errorf("%s %q, want %s %q", dns.RcodeToString[got.Rcode], address, dns.RcodeToString[row.code], row.want)
				}
			})
		}
	}
}

// TestServer_HidesInternalNames: no answer has the name of a derived Service or the hash of a pod.
func TestServer_HidesInternalNames(t *testing.T) {
	const (
		derived = "derived-db.app-1.svc.cluster.local."
		set     = "db.app.svc.clusterset.local."
	)
	u := newUpstream(t, map[string][]string{
		"_sql._tcp." + derived: {
			"_sql._tcp." + derived + " 5 IN SRV 0 50 8080 db-0-of-east." + derived, "db-0-of-east." + derived + " 5 IN A 10.2.0.1",
		},
		"db-0-of-east." + derived:        {"db-0-of-east." + derived + " 5 IN A 10.2.0.1"},
		"alias.app-1.svc.cluster.local.": {"alias.app-1.svc.cluster.local. 5 IN CNAME db-0.east." + set},
		"1.0.2.10.in-addr.arpa.": {
			"1.0.2.10.in-addr.arpa. 5 IN PTR db-0-of-east." + derived, "1.0.2.10.in-addr.arpa. 5 IN PTR db-0.db.app-1.svc.cluster.local.",
		},
		"9.0.96.10.in-addr.arpa.": {"9.0.96.10.in-addr.arpa. 5 IN PTR " + derived},
	})

	s, addr := startServer(t)
	s.Set(tenantTable(u, "app-1"))
	for name, row := range map[string]struct {
		qname string
		qtype uint16
		want  []string
	}{
		"SRV target and its address": {"_sql._tcp." + set, dns.TypeSRV,
			[]string{"_sql._tcp." + set + " 5 IN SRV 0 50 8080 db-0.east." + set, "db-0.east." + set + " 5 IN A 10.2.0.1"}},
		"the target resolves": {"db-0.east." + set, dns.TypeA, []string{"db-0.east." + set + " 5 IN A 10.2.0.1"}},
		"CNAME to an exported Service": {"alias.app.svc.cluster.local.", dns.TypeA,
			[]string{"alias.app.svc.cluster.local. 5 IN CNAME db-0.east." + set, "db-0.east." + set + " 5 IN A 10.2.0.1"}},
		"PTR of a pod": {"1.0.2.10.in-addr.arpa.", dns.TypePTR,
			[]string{"1.0.2.10.in-addr.arpa. 5 IN PTR db-0.db.app.svc.cluster.local."}},
		"PTR of an import": {"9.0.96.10.in-addr.arpa.", dns.TypePTR, nil},
	} {
		t.Run(name, func(t *testing.T) {
			got := exchange(t, "udp", addr, newQuery(row.qname, row.qtype))
			if diff := cmp.Diff(recordStrings(records(t, row.want)), recordStrings(got.Answer)); diff != "" ||
				(got.Rcode == dns.RcodeNameError) != (row.want == nil) {
				t.Errorf("%s (-want +got): %s", dns.RcodeToString[got.Rcode], diff)
			}
		})
	}
}
