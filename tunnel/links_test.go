//go:build linux

package tunnel

import (
	"net/netip"
	"regexp"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

func TestLinkNames_ExcludedByNetworkPlugins(t *testing.T) {
	excluded := map[string]*regexp.Regexp{
		// ExcludedDevicePrefixes in pkg/defaults/node.go.
		"Cilium's device detection": regexp.MustCompile(`^(cilium_|cni|docker|lo|lxc)`),
		// DEFAULT_INTERFACES_TO_EXCLUDE in node/pkg/lifecycle/startup/autodetection, without Calico's own links.
		"Calico's address autodetection": regexp.MustCompile(`^(cbr|cni|docker|dummy|flannel|kube-ipvs|lo|lxcbr|nodelocaldns|veth|virbr)`),
	}

	topo := Topology{
		Self: "n1", Peers: []Peer{{Name: "west"}}, Answer: []netip.Addr{netip.MustParseAddr("fd53::53")},
		Nodes: []Node{{Name: "n1", Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}, {Name: "n2"}},
	}
	for range MaxSlots {
		topo.Slots = append(topo.Slots, Slot{Holder: "n1"})
	}

	links := Plan(topo, 1500).Links
	if len(links) != MaxSlots+2 {
		t.Fatalf("got links %v, want one for each slot, VXLAN and DNS", links)
	}

	for _, l := range links {
		if len(l.Name) >= unix.IFNAMSIZ {
			t.Errorf("%s is too long for a link name", l.Name)
		}
		for plugin, pattern := range excluded {
			if !pattern.MatchString(l.Name) {
				t.Errorf("%s does not exclude %s", plugin, l.Name)
			}
		}
	}
}

func TestIsOwnLink(t *testing.T) {
	for name, want := range map[string]bool{
		"cni-spill0": true, "cni-spill-vx": true, "spillway0": true, "spillway-dns": true, "cni0": false,
		"cni-podman0": false, "eth0": false,
	} {
		t.Run(name, func(t *testing.T) {
			if got := isOwnLink(name); got != want {
				t.Errorf("isOwnLink(%q) = %t, want %t", name, got, want)
			}
		})
	}
}

func TestLegacyChanges_Order(t *testing.T) {
	peer := netip.MustParsePrefix("10.2.0.0/16")
	have := Config{Links: []Link{{Name: "spillway-vx", VXLAN: true}, {Name: "spillway-dns", Dummy: true},
		{Name: "spillway0"}, {Name: DeviceName(1)}}}
	planned := Config{Routes: []Route{{Table: tableMain, Dst: peer, Link: underlayLink},
		{Table: tableMain, Dst: peer, Blackhole: true, Metric: metricBlackhole}}}
	var got []string
	for _, c := range legacyChanges(have, planned) {
		got = append(got, c.String())
	}

	want := []string{"ip route add blackhole 10.2.0.0/16 table 5380 metric 300 proto 83", "ip link del spillway0",
		"ip link del spillway-vx"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
