package peer

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/invitation"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestJoinAPI(t *testing.T) {
	inv := &invitation.Invitation{ID: "2", PeeringName: "home", Server: "https://new", CABundle: []byte("NEW\n")}
	api := func(server, ca string) *v1alpha1.APIEndpoint {
		return &v1alpha1.APIEndpoint{Server: server, CABundle: []byte(ca), SecretName: "from-git", TenantNamespace: "spillway-tenant-home",
			PeeringName: "home", Via: v1alpha1.APIDirect, RotateAfterDays: new(int32(7))}
	}
	for name, row := range map[string]struct {
		authenticated metav1.ConditionStatus
		abandoned     *invitation.Invitation
		server        string
		want          *v1alpha1.APIEndpoint
	}{
		"a working Peering is kept":        {metav1.ConditionTrue, nil, "", api("https://old", "OLD\n")},
		"a restored Peering learns the CA": {metav1.ConditionFalse, nil, "", api("https://old", "OLD\nNEW\n")},
		"the flag changes the address":     {metav1.ConditionTrue, nil, "https://flag", api("https://flag", "OLD\n")},
		"the address of an unused invitation is replaced": {metav1.ConditionUnknown,
			&invitation.Invitation{ID: "1", Server: "https://old"}, "", api("https://new", "NEW\n")},
		"the user's address outlasts an unused invitation": {metav1.ConditionUnknown,
			&invitation.Invitation{ID: "1", Server: "https://first"}, "", api("https://old", "OLD\nNEW\n")},
	} {
		t.Run(name, func(t *testing.T) {
			existing := newPeering("cloud", v1alpha1.PeeringSpec{API: api("https://old", "OLD\n")})
			existing.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAuthenticated, Status: row.authenticated}}
			if diff := cmp.Diff(row.want, joinAPI(existing, inv, row.abandoned, peerOptions{name: "cloud", remoteServer: row.server})); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestJoinBorrow_Pools(t *testing.T) {
	joined := newPeering("cloud", v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{}})
	labels := map[string]string{"a": "b"}
	for name, row := range map[string]struct {
		existing *v1alpha1.Peering
		pools    []poolOptions
		want     []v1alpha1.BorrowedPool
	}{
		"no flags leave the choice to the API": {nil, nil, nil},
		"a new Peering borrows what is named":  {nil, []poolOptions{{name: "gpu", chosen: true}}, []v1alpha1.BorrowedPool{{Name: "gpu"}}},
		"an existing node keeps its pool": {joined, []poolOptions{{name: "gpu", chosen: true}},
			[]v1alpha1.BorrowedPool{{Name: "web"}, {Name: "gpu"}}},
		"labels for the first pool": {nil, []poolOptions{{name: "web", nodeLabels: labels}}, []v1alpha1.BorrowedPool{{Name: "web", Labels: labels}}},
	} {
		t.Run(name, func(t *testing.T) {
			plan, err := joinBorrow(row.existing, []string{"web", "gpu"}, peerOptions{name: "cloud", pools: row.pools})
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if diff := cmp.Diff(row.want, plan.borrow.Pools); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}

func TestBorrow_KeepsPrices(t *testing.T) {
	ofPeer := &v1alpha1.Prices{Currency: "USD", CPUHour: "0.04"}
	ofPool := &v1alpha1.Prices{Currency: "USD", GPUHour: "2"}
	existing := newPeering("cloud", v1alpha1.PeeringSpec{Borrow: &v1alpha1.Borrow{
		Prices: ofPeer, Pools: []v1alpha1.BorrowedPool{{Name: "gpu", Prices: ofPool}},
	}})
	labels := map[string]string{"a": "b"}
	for name, options := range map[string]peerOptions{
		"no flags":    {},
		"node labels": {nodeLabels: labels},
		"pool flags":  {pools: []poolOptions{{name: "web", chosen: true}, {name: "gpu", chosen: true, nodeLabels: labels}}},
	} {
		t.Run(name, func(t *testing.T) {
			joined, err := joinBorrow(existing, []string{"web", "gpu"}, options)
			if err != nil {
				t.Fatalf("join with %s: %v", name, err)
			}

			peered := &poolPlan{peered: true, borrow: desiredBorrow(existing, "cloud", options),
				share: &v1alpha1.Share{Pools: []v1alpha1.SharedPool{linuxPool("web", nil), linuxPool("gpu", []string{"gpu"})}}}
			if err := peered.apply(options.pools); err != nil {
				t.Fatalf("peer with %s: %v", name, err)
			}

			for command, borrow := range map[string]*v1alpha1.Borrow{"join": joined.borrow, "peer": peered.borrow} {
				if !cmp.Equal(borrow.Prices, ofPeer) || !cmp.Equal(borrow.Pools[0].Prices, ofPool) {
					t.Errorf("%s with %s changes prices: %+v", command, name, borrow)
				}
			}
		})
	}
}

func TestChooseJoinMode_ExternalNeedsTheFlag(t *testing.T) {
	external := v1alpha1.TunnelModeExternal
	if got := chooseJoinMode(nil, nil, external, gatewayInfo{gateways: 1}); got.mode != "" {
		t.Errorf("without the flag: %s", got)
	}
	if got := chooseJoinMode(&external, nil, external, gatewayInfo{}); got.mode != external {
		t.Errorf("with the flag: %s", got)
	}
}
