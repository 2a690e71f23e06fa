//go:build linux

package agent

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel/names"
)

func providerSnapshot() view.Snapshot {
	return view.Snapshot{
		Nodes: []view.Node{{Name: "n1", PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.1.1.0/24")}}},
		Pods:  []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")},
		DNS:   []netip.AddrPort{netip.MustParseAddrPort("10.2.0.10:53")},
		Peers: []view.Peer{
			{Name: "east", Shares: true, Namespaces: map[string]string{"app": "app-1"},
				Twins: []netip.Addr{netip.MustParseAddr("10.1.1.5")}},
			{Name: "far", Shares: true, Namespaces: map[string]string{"app": "app-2"},
				Twins: []netip.Addr{netip.MustParseAddr("10.1.1.6")}},
			{Name: "west"},
		},
	}
}

// TestSetNameservers checks that the API's nameserver constants match the addresses on which agents listen.
func TestSetNameservers(t *testing.T) {
	for text, a := range map[string]netip.Addr{v1alpha1.SetNameserver4: names.Address4(), v1alpha1.SetNameserver6: names.Address6()} {
		t.Run(text, func(t *testing.T) {
			if want := netip.AddrPortFrom(a, names.SetPort).String(); text != want {
				t.Errorf("%s, want %s", text, want)
			}
		})
	}
}

func TestDNSTable(t *testing.T) {
	table, tenants := dnsTable(providerSnapshot(), nil)
	if len(tenants) != 2 || !slices.Equal(table.Upstream, providerSnapshot().DNS) || !slices.Equal(table.Pods, providerSnapshot().Pods) {
		t.Errorf("table %+v of %d tenants", table, len(tenants))
	}

	east := table.Askers[netip.MustParseAddr("10.1.1.5")]
	far := table.Askers[netip.MustParseAddr("10.1.1.6")]
	if len(table.Askers) != 2 || east == nil || far == nil || east == far {
		t.Errorf("clients %v", table.Askers)
	}

	override := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.53:5353")}
	flat := providerSnapshot()
	flat.Pods = nil
	flat.NodeRanges = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	if table, _ := dnsTable(flat, override); !slices.Equal(table.Upstream, override) || !slices.Equal(table.Pods, flat.NodeRanges) {
		t.Errorf("flat network: %+v", table)
	}
}

func TestDNSListenAddrs(t *testing.T) {
	dual := providerSnapshot()
	dual.Pods = append(dual.Pods, netip.MustParsePrefix("fd00:1::/56"))
	borrowing := providerSnapshot()
	borrowing.Peers = borrowing.Peers[2:]
	exchanging := borrowing
	exchanging.Peers = []view.Peer{{Name: "west", Exchanges: true}}

	for name, row := range map[string]struct {
		s    view.Snapshot
		off  bool
		want []netip.Addr
	}{
		"flat network": {view.Snapshot{Peers: providerSnapshot().Peers, NodeRanges: dual.Pods[1:]}, false,
			[]netip.Addr{names.Address6()}},
		"shares":         {providerSnapshot(), false, []netip.Addr{names.Address4()}},
		"dual stack":     {dual, false, []netip.Addr{names.Address4(), names.Address6()}},
		"only borrows":   {borrowing, false, nil},
		"only exchanges": {exchanging, false, []netip.Addr{names.Address4()}},
		"disabled":       {providerSnapshot(), true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if got := (Config{DNS: DNS{Off: row.off}}).dnsListenAddrs(row.s); !slices.Equal(got, row.want) {
				t.Errorf("listens on %v, want %v", got, row.want)
			}
		})
	}
}

// TestDNSForwarder_StartsOnce checks that the forwarder starts once the cluster has a tenant, and applies later
// changes.
func TestDNSForwarder_StartsOnce(t *testing.T) {
	f := newDNSForwarder(Config{Node: "n1", DNS: DNS{Domain: "cluster.local"}, Log: zap.NewNop()})
	start := f.start
	now := time.Unix(1000, 0)
	set := func(s view.Snapshot) {
		t.Helper()
		if err := f.sync(s, now); err != nil {
			t.Error(err)
		}
	}

	set(view.Snapshot{})
	if len(start) != 0 {
		t.Error("the forwarder started although the cluster has no tenants")
	}

	set(providerSnapshot())
	set(providerSnapshot())
	later := providerSnapshot()
	later.Peers[0].Twins = nil
	set(later)
	if len(start) != 1 || len(f.last.Askers) != 1 {
		t.Errorf("started %d times with %d clients, want 1 and 1", len(start), len(f.last.Askers))
	}
}

// TestDNSForwarder_ReportsMissingUpstream checks that a missing upstream is reported only after the grace period.
func TestDNSForwarder_ReportsMissingUpstream(t *testing.T) {
	f := newDNSForwarder(Config{Node: "n1", DNS: DNS{Domain: "cluster.local"}, Log: zap.NewNop()})
	noUpstream := providerSnapshot()
	start := time.Unix(1000, 0)
	noUpstream.DNS = nil

	for _, row := range []struct {
		s     view.Snapshot
		after time.Duration
		want  error
	}{{noUpstream, 0, nil}, {noUpstream, 9 * time.Second, nil}, {noUpstream, 11 * time.Second, errNoUpstream},
		{providerSnapshot(), 12 * time.Second, nil}, {noUpstream, 13 * time.Second, nil}, {noUpstream, 30 * time.Second, nil}} {
		if err := f.sync(row.s, start.Add(row.after)); err != row.want {
			t.Errorf("after %s: %v, want %v", row.after, err, row.want)
		}
	}
}
