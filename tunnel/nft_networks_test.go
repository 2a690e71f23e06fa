//go:build linux && privileged

package tunnel

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/internal/network/address"
)

// TestNetworks gives a provider two tenants that declare the same networks, which contain their own pods and nodes. Each
// twin must reach the host through its own home, and nothing else.
func TestNetworks(t *testing.T) {
	t.Parallel()
	for _, slots := range []int{1, 2} {
		t.Run(fmt.Sprint(slots, " slots"), func(t *testing.T) {
			t.Parallel()
			testNetworks(t, slots)
		})
	}
}

func testNetworks(t *testing.T, slots int) {
	w := newTestNetwork(t, "10.1.0.0/16", "10.2.0.0/16", "10.3.0.0/16")
	provider := w.clusters[0]
	homes := w.clusters[1:]
	aliases := func(i int) []address.Alias {
		return []address.Alias{alias("10.0.0.0/8", fmt.Sprintf("%d.0.0.0/8", 241+i)), alias("192.168.0.0/16", fmt.Sprintf("240.%d.0.0/16", i))}
	}

	for _, c := range w.clusters {
		c.topo = w.topology(c, aliasAll, slots)
	}

	for _, host := range []string{"10.77.7.7/32", "10.77.8.8/32"} {
		w.wan.addAddr("lo", host)
	}

	for i, home := range homes {
		for j := range slots {
			home.topo.Nodes[j].Gateway = true
		}

		home.topo.NodeIPs = []netip.Addr{home.nodeAddr(0), home.nodeAddr(1)}
		home.topo.Peers[0].Networks = Networks{Aliases: aliases(i), Allowed: []NetworkPorts{
			{netip.MustParsePrefix("10.77.7.0/24"), unix.IPPROTO_TCP, podPort - 1, podPort},
			{netip.MustParsePrefix("10.77.8.0/24"), unix.IPPROTO_TCP, podPort + 1, podPort + 9},
			{netip.MustParsePrefix("10.0.0.0/12"), unix.IPPROTO_TCP, 1, 65535}, {netip.MustParsePrefix("192.168.0.0/16"), unix.IPPROTO_TCP, 1, 65535},
		}}

		home.nodes[0].addAddr("eth0", home.nodeAddr(50).String()+"/24") // a virtual IP
		for j, n := range home.nodes {
			n.setTopology(home.nodeTopology(j))
		}
	}

	setTwins := func(isOpen bool) {
		for j, n := range provider.nodes {
			topo := provider.nodeTopology(j)
			for i := range homes {
				for _, a := range aliases(i) {
					topo.Peers[i].Remote = append(topo.Peers[i].Remote[:len(topo.Peers[i].Remote):len(topo.Peers[i].Remote)], a)
					topo.Peers[i].TenantNetworks = append(topo.Peers[i].TenantNetworks, TenantNetwork{a, []netip.Prefix{provider.podCIDR}})
				}
			}

			if isOpen {
				topo.Peers[j].OpenTwins = []netip.Addr{provider.podAddr(j)} // pod j is a twin of tenant j
			}
			n.setTopology(topo)
		}
	}

	call := func(pod int, to netip.Addr, brief bool) string {
		return provider.pods[pod].call(probeRequest{"tcp", netip.AddrPortFrom(to, podPort), 3000, brief})
	}
	host := netip.MustParseAddr("10.77.7.7")
	setTwins(true)

	for i, home := range homes {
		for range 4 * slots { // flows are spread over the slots
			if got := call(i, host, false); got != home.nodeAddr(0).String() && got != home.nodeAddr(1).String() {
				t.Errorf("twin of tenant %d: the host sees %s, want a gateway of that tenant", i, got)
			}
		}

		if got := call(i, provider.podAddr(1-i), false); got != provider.podAddr(i).String() {
			t.Errorf("twin of tenant %d to a pod of the provider: %s", i, got)
		}

		for what, to := range map[string]netip.Addr{
			"an undeclared port": netip.MustParseAddr("10.77.8.8"), "a pod": home.podAddr(0), "another pod": home.podAddr(1), "the gateway": home.nodeAddr(0),
			"a node": home.nodeAddr(1), "a virtual IP": home.nodeAddr(50), "the other tenant's alias": mapAddr(host, aliases(1 - i)[0].Range, aliases(1 - i)[0].As),
		} {
			if got := call(i, to, true); !strings.HasPrefix(got, "error") && !(slots == 2 && what == "a virtual IP") { // only the gateway that has the virtual IP can block it
				t.Errorf("twin of tenant %d reaches %s: %s", i, what, got)
			}
		}
	}

	setTwins(false)
	if got := call(0, host, false); got != provider.nodeAddr(0).String() {
		t.Errorf("a pod that is no twin takes another route than the provider's own: the host sees %s", got)
	}
}
