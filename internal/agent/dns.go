//go:build linux

package agent

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel/names"
)

// DNS configures the forwarder that serves DNS to tenants' pods.
type DNS struct {
	// Off disables the forwarder.
	Off bool
	// Upstream overrides the DNS servers that the controller reports.
	Upstream []netip.AddrPort
	// Domain is the cluster domain, for example cluster.local.
	Domain string
}

// dnsForwarder serves DNS once the cluster shares capacity or exchanges Services. Only the reconcile loop may call its
// methods.
type dnsForwarder struct {
	cfg                  Config
	server               *names.Server
	hosts                *view.Hostnames
	start                chan []netip.Addr // receives the listen addresses when the server must start
	last                 names.Table
	tenants              []tenantNames
	upstreamMissingSince time.Time // since when no upstream has been known, or zero
}

var errNoUpstream = errors.New("the address of the cluster's DNS server is unknown: the controller has not discovered it, and there is no Service kube-system/kube-dns. " +
	"Set the chart value network.dns.upstream (--dns-upstream) to the nameserver in a pod's /etc/resolv.conf")

// upstreamGracePeriod is how long the upstream may be unknown before the agent reports a problem.
const upstreamGracePeriod = 10 * time.Second

// tenantNames is the input from which one tenant's names.Names is built. It is kept to detect changes.
type tenantNames struct {
	namespaces map[string]string
	twins      []netip.Addr
	services   []view.ServiceAddress
	zones      []string
	openTwins  []netip.Addr
	home       netip.Addr
}

func newDNSForwarder(cfg Config) *dnsForwarder {
	hosts := view.NewHostnames(cfg.Log.Named("dns"))
	return &dnsForwarder{
		cfg: cfg, hosts: hosts, start: make(chan []netip.Addr, 1),
		server: names.New(names.Options{Log: cfg.Log.Named("dns"), Domain: cfg.DNS.Domain, Set: names.ClusterSet{
			Domain: clusterset.Domain, Service: clusterset.ServiceName, Host: clusterset.HostName, Pod: hosts.Lookup,
			Derived: clusterset.IsDerived,
		}}),
	}
}

// sync updates the forwarder from a snapshot, and starts it when it is first needed.
func (f *dnsForwarder) sync(s view.Snapshot, now time.Time) error {
	addrs := f.cfg.dnsListenAddrs(s)
	if len(addrs) == 0 {
		return nil
	}

	table, tenants := dnsTable(s, f.cfg.DNS.Upstream)
	if len(table.Upstream) == 0 { // not read yet; keep using the previous upstream
		table.Upstream = f.last.Upstream
	}

	f.setTable(table, tenants, addrs)
	switch {
	case len(table.Upstream) > 0:
		f.upstreamMissingSince = time.Time{}
	case f.upstreamMissingSince.IsZero():
		f.upstreamMissingSince = now
	case now.Sub(f.upstreamMissingSince) > upstreamGracePeriod && hasTenants(s):
		return errNoUpstream
	}

	return nil
}

func (f *dnsForwarder) setTable(table names.Table, tenants []tenantNames, addrs []netip.Addr) {
	sameTenants := f.tenants != nil && reflect.DeepEqual(f.tenants, tenants)
	if sameTenants && slices.Equal(f.last.Upstream, table.Upstream) && slices.Equal(f.last.Pods, table.Pods) &&
		reflect.DeepEqual(f.last.Peers, table.Peers) {
		return
	}

	f.last = table
	f.tenants = tenants
	f.server.Set(table)
	if f.start != nil {
		f.start <- addrs // buffered, and sent to only once
		f.start = nil
	}
}

// runDNS waits for the listen addresses, and then runs the forwarder until ctx is done.
func (a *Agent) runDNS(ctx context.Context, start <-chan []netip.Addr) {
	select {
	case <-ctx.Done():
	case addrs := <-start:
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { a.dns.hosts.Run(ctx, a.cfg.Client) })
		a.runWithRetry(ctx, "dns", func(ctx context.Context) error { return a.dns.server.Run(ctx, addrs) })
	}
}

// hasTenants reports whether any peer's pods may run in this cluster.
func hasTenants(s view.Snapshot) bool {
	return slices.ContainsFunc(s.Peers, func(p view.Peer) bool { return p.Shares })
}

// dnsListenAddrs returns the addresses on which this node serves DNS. There are none unless the cluster has tenants,
// exchanges Services or resolves DNS zones for a peer.
func (c Config) dnsListenAddrs(s view.Snapshot) []netip.Addr {
	if c.DNS.Off || !slices.ContainsFunc(s.Peers, func(p view.Peer) bool { return p.Shares || p.Exchanges || len(p.Zones) > 0 }) {
		return nil
	}
	var out []netip.Addr
	for _, a := range []netip.Addr{names.Address4(), names.Address6()} {
		if slices.ContainsFunc(podCIDRs(s), func(p netip.Prefix) bool { return p.Addr().Is4() == a.Is4() }) {
			out = append(out, a)
		}
	}
	return out
}

// podCIDRs returns the CIDRs of this cluster's pods. In a flat network, those are the node CIDRs.
func podCIDRs(s view.Snapshot) []netip.Prefix {
	return slices.Concat(s.Pods, address.WithPods(s.NodeRanges, s.Pods))
}

// dnsTable returns the forwarder's table and the inputs of its Names.
func dnsTable(s view.Snapshot, upstream []netip.AddrPort) (names.Table, []tenantNames) {
	t := names.Table{Upstream: upstream, Askers: map[netip.Addr]*names.Names{}, Pods: podCIDRs(s)}
	if len(upstream) == 0 {
		t.Upstream = s.DNS
	}

	tenants := []tenantNames{}
	for _, p := range s.Peers {
		if len(p.Zones) > 0 {
			zones := names.PeerZones{Zones: p.Zones}
			for _, m := range p.Remote {
				zones.Sources = append(zones.Sources, m.As)
			}
			t.Peers = append(t.Peers, zones)
		}

		if !p.Shares {
			continue
		}

		tenants = append(tenants, tenantNames{p.Namespaces, p.Twins, p.Services, p.TenantZones, p.OpenTwins, p.TenantDNS})
		known := names.Of(p.Namespaces)
		for _, s := range p.Services {
			known.Address(s.Home, s.Here)
		}

		for _, a := range p.Twins {
			t.Askers[a] = known
		}

		withZones := known.WithZones(p.TenantZones, netip.AddrPortFrom(p.TenantDNS, names.Port))
		for _, a := range p.OpenTwins {
			t.Askers[a] = withZones
		}
	}

	return t, tenants
}
