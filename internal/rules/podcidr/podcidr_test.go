package podcidr

import (
	"fmt"
	"net/netip"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestOf(t *testing.T) {
	const (
		pods  = "{kind: Pods, cidr: 10.1.0.0/16}"
		nodes = "{kind: Nodes, cidr: 10.2.0.0/24}, {kind: Nodes, cidr: 10.3.0.7/32}, {kind: Nodes, cidr: 10.4.0.0/16, standsFor: other}"
	)
	for name, row := range map[string]struct{ peering, want string }{
		"no tunnel":      {"{}", "{[] [] []}"},
		"an overlay":     {"status: {tunnel: {local: {ranges: [" + pods + ", " + nodes + "]}}}", "{[10.1.0.0/16] [] [10.4.0.0/16]}"},
		"a flat network": {"status: {tunnel: {local: {ranges: [" + nodes + "]}}}", "{[10.2.0.0/24] [] [10.4.0.0/16]}"},
		"Cilium":         {"status: {tunnel: {podSource: Cilium, local: {ranges: [" + pods + "]}}}", "{[] [] []}"},
		"a flat peer": {"spec: {tunnel: {aliases: [{range: 10.2.0.0/24, as: 100.64.0.0/24}], remote: {ranges: [" + nodes + "]}}}",
			"{[] [100.64.0.0/24] []}"},
		"a peer that has grown": {"spec: {tunnel: {aliases: [{range: 10.1.2.0/23, as: 100.64.0.0/23}], remote: {ranges: [" +
			"{kind: Pods, cidr: 10.1.0.0/23}, {kind: Nodes, cidr: 10.1.2.0/23}, " + nodes + "]}}}", "{[] [10.1.0.0/23 100.64.0.0/23] []}"},
	} {
		t.Run(name, func(t *testing.T) {
			var p v1alpha1.Peering
			if err := yaml.Unmarshal([]byte(row.peering), &p); err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(Of(&p)); got != row.want {
				t.Errorf("got %s, want %s", got, row.want)
			}
		})
	}
}

func TestSet_DualStack(t *testing.T) {
	cidr := netip.MustParsePrefix
	s := Set{
		Home:    []netip.Prefix{cidr("10.1.0.0/16"), cidr("fd00:1::/56")},
		Peer:    []netip.Prefix{cidr("100.64.0.0/16"), cidr("fd00:2::/56")},
		Transit: []netip.Prefix{cidr("100.64.0.0/16"), cidr("100.65.0.0/16")},
	}

	blocks := []networkingv1.IPBlock{{CIDR: "10.0.0.0/8"}, {CIDR: "fd00:1::/48"}}
	if s.CoversHome(blocks[:1]) || !s.CoversHome(blocks) {
		t.Error("a selector matches both IP families, so it must take the blocks of both")
	}

	for except, want := range map[string]string{"10.0.0.0/8": "[100.64.0.0/16 100.65.0.0/16]", "10.1.0.7/32": "[]", "172.16.0.0/12": "[]"} {
		t.Run(except, func(t *testing.T) {
			if got := fmt.Sprint(s.MissingExceptions(networkingv1.IPBlock{CIDR: "0.0.0.0/0", Except: []string{except}})); got != want {
				t.Errorf("got the exceptions %s, want %s", got, want)
			}
		})
	}
}
