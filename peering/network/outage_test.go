package network

import (
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestCarriesNoTraffic(t *testing.T) {
	const lost = v1alpha1.ReasonProbesLost
	for name, row := range map[string]struct {
		local, remote             string // a path for each letter: up or down
		localReason, remoteReason string
		slots                     int
		want                      bool
	}{
		"up":                          {local: "u", remote: "u", slots: 1},
		"down":                        {local: "d", slots: 1, want: true},
		"one of two paths is down":    {local: "du", remote: "du", slots: 2},
		"an unused slot was up":       {local: "du", slots: 1, want: true},
		"the local agent has died":    {local: "u", remote: "d", slots: 1, want: true},
		"both gateways have died":     {local: "u", remote: "u", localReason: lost, remoteReason: lost, slots: 1, want: true},
		"a gateway's kubelet is down": {local: "u", remote: "u", localReason: lost, slots: 1},
		"a new CIDR lacks its alias":  {local: "u", remote: "u", localReason: v1alpha1.ReasonAliasPending, slots: 1},
		"no gateway is left":          {local: "u", remote: "u", want: true},
		"no agent has reported":       {slots: 1},
	} {
		t.Run(name, func(t *testing.T) {
			announced := &v1alpha1.ClusterNetwork{Gateways: make([]v1alpha1.GatewaySlot, row.slots)}
			status := func(paths, reason string) *v1alpha1.PeeringStatus {
				tunnel := &v1alpha1.TunnelStatus{Local: announced}
				for slot, state := range paths {
					tunnel.Paths = append(tunnel.Paths, v1alpha1.TunnelPath{Slot: int32(slot), Up: state == 'u'})
				}
				return &v1alpha1.PeeringStatus{Tunnel: tunnel, Conditions: []metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Reason: reason}}}
			}

			spec := &v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: announced}}
			if got := CarriesNoTraffic(spec, status(row.local, row.localReason), status(row.remote, row.remoteReason)); got != row.want {
				t.Errorf("got %t, want %t", got, row.want)
			}
		})
	}
}

func TestIsolatedNodeOf(t *testing.T) {
	const leaseName = v1alpha1.IsolationLeasePrefix + "1"
	for name, row := range map[string]struct {
		lease, holder, want string
		age                 time.Duration
	}{
		"held":               {lease: leaseName, holder: "worker", want: "worker"},
		"released":           {lease: leaseName},
		"expired":            {lease: leaseName, holder: "worker", age: time.Minute},
		"a gateway's Lease":  {lease: v1alpha1.GatewayPrefix + "0", holder: "worker"},
		"an overlong name":   {lease: leaseName, holder: strings.Repeat("a", maxNodeNameLength+1)},
		"control characters": {lease: leaseName, holder: "a\nb"},
	} {
		t.Run(name, func(t *testing.T) {
			renewed := metav1.NowMicro()
			lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: row.lease},
				Spec: coordinationv1.LeaseSpec{HolderIdentity: &row.holder, RenewTime: &renewed, LeaseDurationSeconds: new(int32(60))}}
			if got := IsolatedNodeOf(lease, renewed.Add(row.age)); got.Name != row.want {
				t.Errorf("got %+v, want %q", got, row.want)
			}
		})
	}
}
