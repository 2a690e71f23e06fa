package network

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// shortcutPeering returns a Peering whose peer has the pod CIDR 10.1.0.0/16.
func shortcutPeering(name string, edit func(*v1alpha1.Peering)) *v1alpha1.Peering {
	p := &v1alpha1.Peering{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.PeeringSpec{
		ClusterID: "id-of-" + name, Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: &v1alpha1.ClusterNetwork{
			Ranges: []v1alpha1.NetworkRange{{CIDR: "10.1.0.0/16", Kind: v1alpha1.RangePods},
				{CIDR: "10.96.0.1/32", Kind: v1alpha1.RangeAPI}},
		}},
	}}
	edit(p)
	return p
}

// twoPeers returns the Peerings of west and far, which lend to home and are peered with each other. Home's alias for
// far's pods is 100.80.0.0/16, and west's alias for that is 100.90.0.0/16.
func twoPeers() (west, far []*v1alpha1.Peering) {
	transit := func(as, owner string) v1alpha1.NetworkRange {
		return v1alpha1.NetworkRange{CIDR: as, Kind: v1alpha1.RangeNodes,
			StandsFor: CIDRDigest("id-of-"+owner, netip.MustParsePrefix("10.1.0.0/16"))}
	}

	tenant := func(r v1alpha1.NetworkRange, as string) *v1alpha1.Peering {
		return shortcutPeering("home", func(p *v1alpha1.Peering) {
			p.Spec.Share = &v1alpha1.Share{}
			p.Spec.Tunnel.Remote.Ranges = append(p.Spec.Tunnel.Remote.Ranges, r)
			p.Spec.Tunnel.Aliases = []v1alpha1.Alias{{Range: "10.1.0.0/16", As: "100.70.0.0/16"}, {Range: r.CIDR, As: as}}
		})
	}

	peer := func(name, as string) *v1alpha1.Peering {
		return shortcutPeering(name, func(p *v1alpha1.Peering) {
			p.Spec.Borrow = &v1alpha1.Borrow{}
			p.Spec.Tunnel.Aliases = []v1alpha1.Alias{{Range: "10.1.0.0/16", As: as}}
		})
	}

	return []*v1alpha1.Peering{tenant(transit("100.80.0.0/16", "far"), "100.90.0.0/16"), peer("far", "100.71.0.0/16")},
		[]*v1alpha1.Peering{tenant(transit("100.81.0.0/16", "west"), "100.91.0.0/16"), peer("west", "100.72.0.0/16")}
}

// Two providers negotiate until home's pods in west reach those in far directly.
func TestShortcuts_Negotiation(t *testing.T) {
	west, far := twoPeers()
	wanted := DesiredShortcuts(west[1], west)
	text := func(list []Shortcut) string {
		out := ""
		for _, s := range list {
			out += fmt.Sprintf("%s: %s as %s; ", s.Tenant.Name, s.Alias.Range, s.Alias.As)
		}
		return out
	}

	const want = "home: 10.1.0.0/16 as 100.90.0.0/16; "
	if got := text(wanted); got != want {
		t.Fatalf("desired: %q", got)
	}
	if got := text(ActiveShortcuts(west[1], west)); got != "" {
		t.Errorf("active before far has accepted it: %q", got)
	}

	far[1].Spec.Tunnel.Remote.Shortcuts = ShortcutsToAPI(wanted)
	if got := text(RequestedShortcuts(far[1], far)); got != want {
		t.Fatalf("requested: %q", got)
	}
	if got := ShortcutSourceCIDRs(far[0], far); got != nil {
		t.Errorf("west reaches home's pods in far before anything is open: %v", got)
	}

	open, conflict := Occupied{}.AcceptShortcuts(far[1], far, LocalCIDRs{Pods: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}})
	if diff := cmp.Diff([]string{"100.90.0.0/16"}, open); diff != "" || conflict {
		t.Fatalf("open (conflict %t):\n%s", conflict, diff)
	}

	far[1].Status.Tunnel = &v1alpha1.TunnelStatus{Local: &v1alpha1.ClusterNetwork{OpenShortcuts: open}}
	if got := text(AcceptedShortcuts(far[1], far)); got != want {
		t.Errorf("accepted: %q", got)
	}
	if diff := cmp.Diff([]string{"100.72.0.0/16"}, ShortcutSourceCIDRs(far[0], far)); diff != "" {
		t.Errorf("source CIDRs in far:\n%s", diff)
	}

	west[1].Spec.Tunnel.Remote.OpenShortcuts = open
	if got := text(ActiveShortcuts(west[1], west)); got != want {
		t.Errorf("active: %q", got)
	}
	if diff := cmp.Diff("[100.90.0.0/16]", fmt.Sprint(ReachedDirectly(west[0], west))); diff != "" {
		t.Errorf("CIDRs reached directly:\n%s", diff)
	}

	west[1].Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: metav1.ConditionFalse}}
	if got := text(ActiveShortcuts(west[1], west)); got != "" {
		t.Errorf("active while the tunnel is down: %q", got)
	}
}

// A shortcut is rejected unless the tenant confirms that it has pods in the requester and the alias is unambiguous.
func TestShortcuts_Rejected(t *testing.T) {
	west, far := twoPeers()
	requested := ShortcutsToAPI(DesiredShortcuts(west[1], west))
	own := LocalCIDRs{Pods: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}}
	for name, row := range map[string]struct {
		edit     func(home, west *v1alpha1.Peering, o *Occupied)
		conflict bool
	}{
		"home has no pods in west": {edit: func(home, _ *v1alpha1.Peering, _ *Occupied) {
			home.Spec.Tunnel.Remote.Ranges = home.Spec.Tunnel.Remote.Ranges[:2]
		}},
		"home's pods are in another cluster": {edit: func(home, _ *v1alpha1.Peering, _ *Occupied) { home.Spec.Tunnel.Remote.Ranges[2].StandsFor = "else" }},
		"home is not a tenant":               {edit: func(home, _ *v1alpha1.Peering, _ *Occupied) { home.Spec.Share = nil }},
		"west names another tenant":          {edit: func(_, west *v1alpha1.Peering, _ *Occupied) { west.Spec.Tunnel.Remote.Shortcuts[0].Tenant = "else" }},
		"the CIDR is not local": {edit: func(_, west *v1alpha1.Peering, _ *Occupied) {
			west.Spec.Tunnel.Remote.Shortcuts[0].Range = "10.2.0.0/16"
		}},
		"the alias overlaps a local CIDR": {edit: func(_, _ *v1alpha1.Peering, o *Occupied) {
			o.Own = []netip.Prefix{netip.MustParsePrefix("100.90.0.0/24")}
		}},
		"the alias is in use for another peer": {conflict: true, edit: func(_, _ *v1alpha1.Peering, o *Occupied) {
			o.Used = []netip.Prefix{netip.MustParsePrefix("100.90.0.0/16")}
		}},
		"the alias is in use for west": {conflict: true, edit: func(_, west *v1alpha1.Peering, _ *Occupied) {
			west.Spec.Tunnel.Aliases[0].As = "100.90.0.0/16"
		}},
		"this cluster yields": {edit: func(home, west *v1alpha1.Peering, o *Occupied) {
			west.Status.ClusterID = "zz"
			home.Spec.Tunnel.Aliases[1].As = "100.90.0.0/16"
			o.Used = []netip.Prefix{netip.MustParsePrefix("100.90.0.0/16")}
		}},
		"west yields": {conflict: true, edit: func(home, west *v1alpha1.Peering, o *Occupied) {
			west.Status.ClusterID = "aa"
			home.Spec.Tunnel.Aliases[1].As = "100.90.0.0/16"
			o.Used = []netip.Prefix{netip.MustParsePrefix("100.90.0.0/16")}
		}},
		"home uses the alias for another local CIDR": {edit: func(home, _ *v1alpha1.Peering, _ *Occupied) {
			home.Spec.Tunnel.Remote.SeenRanges = []string{"192.168.0.0/24"}
			home.Spec.Tunnel.Remote.Aliases = []v1alpha1.Alias{{Range: "192.168.0.0/24",
				As: "100.90.1.0/24"}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			home := far[0].DeepCopy()
			west := far[1].DeepCopy()
			o := Occupied{}
			west.Spec.Tunnel.Remote.Shortcuts = append([]v1alpha1.Shortcut{}, requested...)
			row.edit(home, west, &o)
			if open, conflict := o.AcceptShortcuts(west, []*v1alpha1.Peering{home, west}, own); len(open) > 0 || conflict != row.conflict {
				t.Errorf("%v is open (conflict %t)", open, conflict)
			}
		})
	}
}

// Only the transit alias moves if the peer reports it as taken.
func TestShortcuts_Move(t *testing.T) {
	west, _ := twoPeers()
	home := west[0]
	home.Spec.Tunnel.Remote.Ranges[2].CIDR = "100.80.0.0/16"
	home.ManagedFields = []metav1.ManagedFieldsEntry{{
		Manager: v1alpha1.FieldManagerAddress, Operation: metav1.ManagedFieldsOperationApply,
		FieldsV1: metav1.NewFieldsV1(`{"f:spec":{"f:tunnel":{"f:aliases":{
			"k:{\"range\":\"10.1.0.0/16\"}":{"f:range":{},"f:as":{}},"k:{\"range\":\"100.80.0.0/16\"}":{"f:range":{},"f:as":{}}}}}}`),
	}}

	aliases := func() (pods, transit string) {
		for _, a := range Allocate(home, Occupied{All: west}, nil).All {
			switch a.Range.String() {
			case "10.1.0.0/16":
				pods = a.As.String()
			case "100.80.0.0/16":
				transit = a.As.String()
			}
		}
		return pods, transit
	}

	if pods, transit := aliases(); pods != "100.70.0.0/16" || transit != "100.90.0.0/16" {
		t.Errorf("aliases move without a reason: %s and %s", pods, transit)
	}

	west[1].Spec.Tunnel.Remote.TakenRanges = []string{"100.70.0.0/16", "100.90.0.0/16"}
	if pods, transit := aliases(); pods != "100.70.0.0/16" || transit == "100.90.0.0/16" || transit == "" {
		t.Errorf("aliases are %s and %s, want the first as before and the second somewhere else", pods, transit)
	}
}

// Two providers that chose the same transit alias converge, whatever other aliases they use.
func TestShortcuts_SameAlias(t *testing.T) {
	pools := []netip.Prefix{netip.MustParsePrefix("100.88.0.0/14"), netip.MustParsePrefix("100.64.0.0/10")}
	for name, edit := range map[string]func(west, far []*v1alpha1.Peering){
		"no other conflict":              func(_, _ []*v1alpha1.Peering) {},
		"one uses the next one for home": func(west, _ []*v1alpha1.Peering) { west[0].Spec.Tunnel.Aliases[0].As = "100.91.0.0/16" },
		"one uses it for home": func(west, far []*v1alpha1.Peering) {
			west[0].Spec.Tunnel.Aliases[0].As = "100.90.0.0/16"
			west[0].Spec.Tunnel.Aliases[1].As = "100.89.0.0/16"
		},
	} {
		t.Run(name, func(t *testing.T) {
			west, far := twoPeers()
			far[0].Spec.Tunnel.Aliases[1].As = "100.90.0.0/16"
			edit(west, far)
			sides := [][]*v1alpha1.Peering{west, far}
			west[1].Status.ClusterID = "id-of-west"
			far[1].Status.ClusterID = "id-of-far"

			state := ""
			stableRounds := 0
			for round := 0; stableRounds < 3; round++ {
				if round > 12 {
					t.Fatalf("no convergence: %s", state)
				}

				var announced []v1alpha1.ClusterNetwork
				for _, side := range sides {
					announced = append(announced, reconcileSide(side, pools))
				}

				next := ""
				for i, side := range sides {
					received := announced[1-i]
					remote := side[1].Spec.Tunnel.Remote
					remote.Shortcuts = received.Shortcuts
					remote.OpenShortcuts = received.OpenShortcuts
					remote.TakenRanges = received.TakenRanges
					next += fmt.Sprintln(side[0].Spec.Tunnel.Aliases, received.OpenShortcuts, received.TakenRanges)
				}

				stableRounds++
				if next != state {
					state = next
					stableRounds = 0
				}
			}

			for _, side := range sides {
				if len(ActiveShortcuts(side[1], side)) != 1 {
					t.Errorf("no shortcut: %s", state)
				}
			}
		})
	}
}

// reconcileSide reconciles a provider's two Peerings once and returns what it announces to the other provider.
func reconcileSide(side []*v1alpha1.Peering, pools []netip.Prefix) v1alpha1.ClusterNetwork {
	home := side[0]
	peer := side[1]
	keys := ""
	for _, a := range home.Spec.Tunnel.Aliases {
		keys += fmt.Sprintf(`,"k:{\"range\":\"%s\"}":{"f:range":{},"f:as":{}}`, a.Range)
	}

	home.ManagedFields = []metav1.ManagedFieldsEntry{{
		Manager: v1alpha1.FieldManagerAddress, Operation: metav1.ManagedFieldsOperationApply,
		FieldsV1: metav1.NewFieldsV1(`{"f:spec":{"f:tunnel":{"f:aliases":{` + keys[1:] + `}}}}`),
	}}

	o := Occupied{All: side}
	found := Allocate(home, o, pools).All
	home.Spec.Tunnel.Aliases = nil
	for _, a := range found {
		home.Spec.Tunnel.Aliases = append(home.Spec.Tunnel.Aliases, v1alpha1.Alias{Range: a.Range.String(), As: a.As.String()})
		o.Used = append(o.Used, a.As)
	}

	var open []string
	open, o.Crowded = o.AcceptShortcuts(peer, side, LocalCIDRs{Pods: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}})
	announced := v1alpha1.ClusterNetwork{Shortcuts: ShortcutsToAPI(DesiredShortcuts(peer, side)), OpenShortcuts: open,
		TakenRanges: o.TakenCIDRs()}
	peer.Status.Tunnel = &v1alpha1.TunnelStatus{Local: &announced}
	return announced
}

// A cluster that has only claimed its ID could be posing as the tenant or as the other provider.
func TestShortcuts_UnverifiedClusterID(t *testing.T) {
	for i, role := range []string{"tenant", "other provider"} {
		west, far := twoPeers()
		far[1].Spec.Tunnel.Remote.Shortcuts = ShortcutsToAPI(DesiredShortcuts(west[1], west))
		verified := far[i].DeepCopy()
		for _, p := range []*v1alpha1.Peering{west[i], far[i]} {
			p.Annotations = map[string]string{v1alpha1.AnnotationClusterIDUnverified: "true"}
		}

		desired := DesiredShortcuts(west[1], west)
		requested := RequestedShortcuts(far[1], far)
		if len(desired)+len(requested) > 0 {
			t.Errorf("unverified %s: desired %v, requested %v", role, desired, requested)
		}
		if !AffectsShortcuts(far[i], verified) {
			t.Errorf("verifying the %s causes no reconcile", role)
		}
	}
}
