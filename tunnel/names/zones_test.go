//go:build linux

package names

import (
	"net/netip"
	"testing"

	"github.com/miekg/dns"
	"go.uber.org/zap"
)

func TestZones(t *testing.T) {
	provider := newUpstream(t, map[string][]string{
		"db.corp.internal.":            {"db.corp.internal. 5 IN A 203.0.113.1"},
		"db.t-app.svc.cluster.local.":  {"db.t-app.svc.cluster.local. 5 IN CNAME db.corp.internal."},
		"web.t-app.svc.cluster.local.": {"web.t-app.svc.cluster.local. 5 IN A 10.96.0.9"},
	})

	home := newUpstream(t, map[string][]string{"db.corp.internal.": {"db.corp.internal. 5 IN A 192.168.77.10"}})
	s, addr := startServer(t)
	last := func(t *testing.T, name string) string {
		answer := exchange(t, "udp", addr, newQuery(name, dns.TypeA)).Answer
		if len(answer) == 0 {
			return ""
		}
		return dns.Field(answer[len(answer)-1], 1)
	}

	table := tenantTable(provider, "t-app")
	s.Set(table)
	if got := last(t, "db.corp.internal."); got != "203.0.113.1" {
		t.Errorf("a client without zones gets %q, want the provider's answer", got)
	}

	table.Askers = map[netip.Addr]*Names{loopback: table.Askers[loopback].WithZones([]string{"corp.internal", "local"}, home.addr)}
	s.Set(table)
	for name, want := range map[string]string{
		"db.corp.internal.": "192.168.77.10", "db.app.svc.cluster.local.": "192.168.77.10", "web.app.svc.cluster.local.": "10.96.0.9",
	} {
		t.Run(name, func(t *testing.T) {
			if got := last(t, name); got != want {
				t.Errorf("%s is %q, want %s", name, got, want)
			}
		})
	}
}

func TestServePeer_OnlyItsZones(t *testing.T) {
	u := newUpstream(t, map[string][]string{"db.corp.internal.": {"db.corp.internal. 5 IN A 192.168.77.10"}})
	s := New(Options{Log: zap.NewNop(), Domain: "cluster.local", Set: testClusterSet()})
	s.Set(Table{Upstream: []netip.AddrPort{u.addr}, Peers: []PeerZones{
		{[]netip.Prefix{netip.MustParsePrefix("100.64.0.0/16")}, []string{"corp.internal", "local"}},
		{[]netip.Prefix{netip.MustParsePrefix("100.65.0.0/16")}, []string{"hr.internal"}},
	}})

	for _, row := range []struct {
		from, name string
		want       int
	}{
		{"100.64.0.1", "db.corp.internal.", dns.RcodeSuccess}, {"100.65.0.1", "db.corp.internal.", dns.RcodeRefused},
		{"10.1.0.1", "db.corp.internal.", dns.RcodeRefused}, {"100.64.0.1", "db.xcorp.internal.", dns.RcodeRefused},
		{"100.64.0.1", "vault.vault.svc.CLUSTER.local.", dns.RcodeRefused}, {"100.64.0.1", "web.shop.svc.clusterset.local.", dns.RcodeRefused},
	} {
		t.Run(row.name+" from "+row.from, func(t *testing.T) {
			if got := s.servePeer(t.Context(), netip.MustParseAddr(row.from), newQuery(row.name, dns.TypeA), false).Rcode; got != row.want {
				t.Errorf("%s asks for %s: %s, want %s", row.from, row.name, dns.RcodeToString[got], dns.RcodeToString[row.want])
			}
		})
	}
}
