//go:build linux && privileged

package tunnel

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// TestNftProgram checks that nft works beside a table with every feature. It parses the rules of all tables, so one that
// it cannot read also breaks the firewall and the CNI plugin.
func TestNftProgram(t *testing.T) {
	t.Parallel()
	node := startProcess(t, "pod") // runs no Engine, which would remove the table
	packets := packetsWithEveryFeature()
	expectAllFieldsSet(t, packets, "Resume", "PodsAnswer")
	expectAllFieldsSet(t, packets.Peers[0])

	if err := node.enterNetwork(); err != nil {
		t.Fatal(err)
	}
	if _, err := new(tableSyncer).sync(packets); err != nil {
		t.Fatal(err)
	}

	for _, args := range []string{
		"list ruleset", "--json list ruleset", "--handle --numeric list ruleset", "list tables", "list table inet " + tableName,
		"list chains", "list sets", "list maps", "list counters",
		"add table ip other", "add chain ip other c", "add rule ip other c counter", "replace rule ip other c handle 2 accept",
		"insert rule ip other c index 0 counter", "delete rule ip other c handle 2", "--json list table ip other",
		"flush table ip other", "delete table ip other",
	} {
		node.expectNftSucceeds(args)
	}
}

// expectNftSucceeds checks the exit code of nft, and that it prints no error: it skips some rules that it cannot parse.
func (p *process) expectNftSucceeds(args string) {
	p.t.Helper()
	if out := p.command("sh", "-c", "nft "+args+" >/dev/null; echo exit code $?"); out != "exit code 0\n" {
		p.t.Errorf("nft %s: %s", args, out)
	}
}

// enterNetwork moves the calling goroutine into the process's network namespace. Its thread ends with the goroutine.
func (p *process) enterNetwork() error {
	ns, err := netns.GetFromPid(p.cmd.Process.Pid)
	if err != nil {
		return err
	}
	defer ns.Close()

	runtime.LockOSThread()
	return netns.Set(ns)
}

// expectAllFieldsSet fails when a new feature is missing from packetsWithEveryFeature.
func expectAllFieldsSet(t *testing.T, config any, except ...string) {
	t.Helper()
	for field, value := range reflect.ValueOf(config).Fields() {
		if value.IsZero() && !slices.Contains(except, field.Name) {
			t.Errorf("the test does not set %T.%s", config, field.Name)
		}
	}
}

// packetsWithEveryFeature has one peer for each IP family.
func packetsWithEveryFeature() Packets {
	p := Packets{Devices: []string{DeviceName(0), DeviceName(1)}, Underlay: underlayLink, Uplink: "eth0", APIPort: 443}
	for i, pattern := range []string{"10.%d.0.0/16", "fd00:%d::/64"} {
		cidr := func(n int) netip.Prefix { return netip.MustParsePrefix(fmt.Sprintf(pattern, n)) }
		addr := func(n int) netip.Addr { return cidr(n).Addr().Next() }
		aliases := func(from, to int) []address.Alias { return []address.Alias{{Range: cidr(from), As: cidr(to)}} }
		pods := []netip.Addr{addr(1)}
		ports := []AllowedPort{{addr(1), unix.IPPROTO_TCP, 80}}
		name := fmt.Sprint("peer-", i)

		p.Own = append(p.Own, cidr(1))
		p.Nodes = append(p.Nodes, addr(2))
		p.Self = append(p.Self, addr(2))
		p.API = append(p.API, netip.AddrPortFrom(addr(2), 6443), netip.AddrPortFrom(addr(3), 6443))
		p.Peers = append(p.Peers, PacketPeer{
			Name: name, Remote: []netip.Prefix{cidr(4), cidr(5), cidr(6)}, SlotRange: cidr(7), Translate: aliases(1, 8),
			Reachable: pods, Ports: ports, Doors: ports, Services: []ServiceAddress{{addr(9), addr(10)}}, Twins: pods,
			Guarded: true, Strangers: pods, Exchanges: true, Offered: pods, Offers: ports,
			Shortcuts: []Shortcut{{As: cidr(5), Tenant: name}},
			Opened:    []PacketAllowedCIDR{{As: cidr(11), Translate: aliases(1, 11), Reachable: pods, Ports: ports}},
			Networks: Networks{
				Aliases: aliases(12, 13), Allowed: []NetworkPorts{{cidr(12), unix.IPPROTO_TCP, 80, 90}}, Excluded: []netip.Prefix{cidr(1)},
			},
			TenantNetworks: []TenantNetwork{{aliases(14, 6)[0], []netip.Prefix{cidr(1)}}}, OpenTwins: pods,
			DNS: []netip.AddrPort{netip.AddrPortFrom(addr(15), 5353)}, API: addr(16), Slots: 2, First: i == 0,
		})
	}
	return p
}

// TestUpgradeReplacesRules lets a new agent take over tables with the rules of 0.4.0 that nft cannot read, while pods
// exchange datagrams. None is lost, and connections to pods and to the API server survive.
func TestUpgradeReplacesRules(t *testing.T) {
	t.Parallel()
	w := newLegacyNetwork(t, 2)
	w.checkStreams("before the upgrade")

	ctx, stop := context.WithCancel(t.Context())
	defer stop()

	var clients errgroup.Group
	for j, pod := range w.clusters[0].pods {
		for _, to := range podEndpoints(w.clusters[1], w.clusters[0], j) {
			clients.Go(func() error { return pod.exchangeDatagrams(ctx, to) })
		}
	}

	for _, c := range w.clusters {
		for j, n := range c.nodes {
			n.addUnreadableRules()
			n.runUpgradeStep(takeOverTable, c.nodeTopology(j))
			n.expectNftSucceeds("list ruleset")
		}
	}

	stop()
	if err := clients.Wait(); err != nil {
		t.Error(err)
	}
	w.checkStreams("after the upgrade")
}

func (p *process) addUnreadableRules() {
	p.t.Helper()
	f := families()[0]
	conn := p.nftables()
	conn.AddRule(&nftables.Rule{
		Table: tunnelTable(), Chain: &nftables.Chain{Name: "any-peer"},
		Exprs: append(f.match(), &expr.Ct{Key: expr.CtKeyDST, Register: 1}, lookup("api4")),
	})
	conn.AddRule(&nftables.Rule{
		Table: tunnelTable(), Chain: &nftables.Chain{Name: "translate-out"},
		Exprs: append(f.match(), f.loadDestination(1), f.loadSource(f.secondRegister()),
			&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: "out4"},
			&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.proto), RegAddrMin: 1, RegAddrMax: f.secondRegister(), Prefix: true}),
	})

	if err := conn.Flush(); err != nil {
		p.t.Fatal(err)
	}
}

// exchangeDatagrams sends one datagram after the other until ctx is canceled, and fails if one gets no reply.
func (p *process) exchangeDatagrams(ctx context.Context, to netip.AddrPort) error {
	if err := p.enterNetwork(); err != nil {
		return err
	}

	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return err
	}
	defer conn.Close()

	for sent := 0; sent == 0 || ctx.Err() == nil; sent++ {
		_ = conn.SetDeadline(time.Now().Add(3 * callTimeout))
		if _, err := conn.Write([]byte("ping")); err != nil {
			return err
		}
		if _, err := conn.Read(make([]byte, 100)); err != nil {
			return fmt.Errorf("datagram %d: %w", sent, err)
		}
	}
	return nil
}
