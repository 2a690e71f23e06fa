//go:build linux

package names

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"
)

func TestRewrite(t *testing.T) {
	names := Of(map[string]string{"a": "b", "b": "c", "app": "app-8f3c1d2e", "same": "same"})
	for name, row := range map[string]struct{ qname, upstreamName string }{
		"a Service":                   {"svc.app.svc.cluster.local.", "svc.app-8f3c1d2e.svc.cluster.local."},
		"a pod of a headless Service": {"db-0.db.app.svc.cluster.local.", "db-0.db.app-8f3c1d2e.svc.cluster.local."},
		"a port": {"_http._tcp.svc.app.svc.cluster.local.",
			"_http._tcp.svc.app-8f3c1d2e.svc.cluster.local."},
		"a pod by address":                      {"10-1-2-3.app.pod.cluster.local.", "10-1-2-3.app-8f3c1d2e.pod.cluster.local."},
		"a namespace":                           {"app.svc.cluster.local.", "app-8f3c1d2e.svc.cluster.local."},
		"upper case":                            {"SVC.App.Svc.Cluster.LOCAL.", "SVC.app-8f3c1d2e.Svc.Cluster.LOCAL."},
		"mappings are not chained":              {"svc.a.svc.cluster.local.", "svc.b.svc.cluster.local."},
		"a local name that is also a home name": {"svc.b.svc.cluster.local.", "svc.c.svc.cluster.local."},
		"a namespace with the same name":        {"svc.same.svc.cluster.local.", ""},
		"an unmapped namespace":                 {"svc.other.svc.cluster.local.", ""},
		"a local namespace name":                {"svc.app-8f3c1d2e.svc.cluster.local.", ""},
		"a search list expansion":               {"example.com.app.svc.cluster.local.", "example.com.app-8f3c1d2e.svc.cluster.local."},
		"the namespace in another label":        {"app.other.svc.cluster.local.", ""},
		"another domain":                        {"svc.app.svc.example.com.", ""},
		"no namespace":                          {"svc.cluster.local.", ""},
		"the domain":                            {"cluster.local.", ""},
		"the root":                              {".", ""},
		"an external name":                      {"www.example.com.", ""},
		"a dot inside a label":                  {`svc\.app.svc.cluster.local.`, ""},
		"a dot at the end of a label":           {`app\.svc.cluster.local.`, ""},
		"an escaped backslash before a dot":     {`x\\.app.svc.cluster.local.`, `x\\.app-8f3c1d2e.svc.cluster.local.`},
		"a suffix that starts inside a label":   {"app.xsvc.cluster.local.", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if row.upstreamName == "" {
				row.upstreamName = row.qname
			}

			r := newRewrite(zonesOf("cluster.local"), names, row.qname)
			if r.upstreamName != row.upstreamName {
				t.Errorf("%s is forwarded as %s, want %s", row.qname, r.upstreamName, row.upstreamName)
			}
			if got := r.restoreName(strings.ToLower(r.upstreamName)); got != row.qname {
				t.Errorf("the answer to %s names %s", row.qname, got)
			}
			if r := newRewrite(zonesOf("cluster.local"), nil, row.qname); r.upstreamName != row.qname {
				t.Errorf("without a translation, the query is forwarded as %s", r.upstreamName)
			}
		})
	}
}

// TestRewrite_ReverseLookup: a reverse lookup of a Service's home address resolves.
func TestRewrite_ReverseLookup(t *testing.T) {
	names := Of(map[string]string{"app": "app-8f3c1d2e"})
	names.Address(netip.MustParseAddr("10.96.0.7"), netip.MustParseAddr("10.3.0.9"))
	qname := "7.0.96.10.in-addr.arpa."
	r := newRewrite(zonesOf("cluster.local"), names, qname)
	m := &dns.Msg{Answer: records(t, []string{"9.0.3.10.in-addr.arpa. 5 IN PTR web.app-8f3c1d2e.svc.cluster.local."})}
	r.restoreResponse(m)
	if got, want := recordStrings(m.Answer), recordStrings(records(t,
		[]string{qname + " 5 IN PTR web.app.svc.cluster.local."})); r.upstreamName != "9.0.3.10.in-addr.arpa." || !slices.Equal(got, want) {
		t.Errorf("forwarded as %s, answered %v", r.upstreamName, got)
	}
}

func TestRestoreResponse(t *testing.T) {
	names := Of(map[string]string{"app": "app-8f3c1d2e", "data": "data-8f3c1d2e"})
	for name, row := range map[string]struct {
		qname       string
		upstream    []string
		want        []string
		inAuthority bool
	}{
		"addresses": {"Svc.app.svc.cluster.local.",
			[]string{"svc.app-8f3c1d2e.svc.cluster.local. 5 IN A 10.2.0.7", "svc.app-8f3c1d2e.svc.cluster.local. 5 IN AAAA fd00::7"},
			[]string{"Svc.app.svc.cluster.local. 5 IN A 10.2.0.7", "Svc.app.svc.cluster.local. 5 IN AAAA fd00::7"}, false},
		"ports": {"_http._tcp.db.app.svc.cluster.local.",
			[]string{"_http._tcp.db.app-8f3c1d2e.svc.cluster.local. 5 IN SRV 0 50 80 db-0.db.app-8f3c1d2e.svc.cluster.local.",
				"db-0.db.app-8f3c1d2e.svc.cluster.local. 5 IN A 10.1.0.7"},
			[]string{"_http._tcp.db.app.svc.cluster.local. 5 IN SRV 0 50 80 db-0.db.app.svc.cluster.local.",
				"db-0.db.app.svc.cluster.local. 5 IN A 10.1.0.7"}, false},
		"a reverse lookup": {"7.0.2.10.in-addr.arpa.",
			[]string{"7.0.2.10.in-addr.arpa. 5 IN PTR svc.data-8f3c1d2e.svc.cluster.local."},
			[]string{"7.0.2.10.in-addr.arpa. 5 IN PTR svc.data.svc.cluster.local."}, false},
		"a CNAME to another namespace": {"out.app.svc.cluster.local.",
			[]string{"out.app-8f3c1d2e.svc.cluster.local. 5 IN CNAME in.data-8f3c1d2e.svc.cluster.local.",
				"in.data-8f3c1d2e.svc.cluster.local. 5 IN A 10.2.0.9"},
			[]string{"out.app.svc.cluster.local. 5 IN CNAME in.data.svc.cluster.local.",
				"in.data.svc.cluster.local. 5 IN A 10.2.0.9"}, false},
		"a local namespace name": {"svc.app-8f3c1d2e.svc.cluster.local.",
			[]string{"svc.app-8f3c1d2e.svc.cluster.local. 5 IN A 10.2.0.7"},
			[]string{"svc.app-8f3c1d2e.svc.cluster.local. 5 IN A 10.2.0.7"}, false},
		"an unmapped namespace": {"svc.other.svc.cluster.local.",
			[]string{"svc.other.svc.cluster.local. 5 IN A 10.2.0.8"}, []string{"svc.other.svc.cluster.local. 5 IN A 10.2.0.8"}, false},
		"no such name": {"gone.app.svc.cluster.local.",
			[]string{"cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 1 7200 1800 86400 5"},
			[]string{"cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 1 7200 1800 86400 5"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := &dns.Msg{Answer: records(t, row.upstream)}
			if row.inAuthority {
				m.Ns = m.Answer
				m.Answer = nil
			}
			newRewrite(zonesOf("cluster.local"), names, row.qname).restoreResponse(m)
			if diff := cmp.Diff(recordStrings(records(t, row.want)), recordStrings(append(m.Answer, m.Ns...))); diff != "" {
				t.Errorf("answer to %s (-want +got):\n%s", row.qname, diff)
			}
		})
	}
}

func records(t testing.TB, lines []string) []dns.RR {
	t.Helper()
	var out []dns.RR
	for _, line := range lines {
		rr, err := dns.NewRR(line)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, rr)
	}
	return out
}

func recordStrings(rrs []dns.RR) []string {
	var out []string
	for _, rr := range rrs {
		out = append(out, rr.String())
	}
	return out
}
