package peering

import (
	"fmt"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func peeringWithPath(mode v1alpha1.TunnelMode, up bool) *v1alpha1.Peering {
	announced := &v1alpha1.ClusterNetwork{Gateways: make([]v1alpha1.GatewaySlot, 1)}
	return &v1alpha1.Peering{
		Spec:   v1alpha1.PeeringSpec{Tunnel: &v1alpha1.Tunnel{Mode: mode, Remote: announced}},
		Status: v1alpha1.PeeringStatus{Tunnel: &v1alpha1.TunnelStatus{Local: announced, Paths: []v1alpha1.TunnelPath{{Up: up}}}},
	}
}

func TestPeerOutage_Tunnel(t *testing.T) {
	const tunnel = v1alpha1.TunnelModeTunnel
	for name, row := range map[string]struct {
		mode     v1alpha1.TunnelMode
		history  string // up or down, twice in each grace period
		reported string // the reason that an earlier leader has written
		want     bool
	}{
		"down for the grace period": {mode: tunnel, history: "uddd", want: true},
		"repeated failovers":        {mode: tunnel, history: "dduddudd"},
		"recovered":                 {mode: tunnel, history: "dddu", reported: v1alpha1.ReasonTunnelDown},
		"a new leader":              {mode: tunnel, history: "d", reported: v1alpha1.ReasonTunnelDown, want: true},
		"only a node was isolated":  {mode: tunnel, history: "d", reported: v1alpha1.ReasonNodesIsolated},
		"External":                  {mode: v1alpha1.TunnelModeExternal, history: "ddd"},
		"Off":                       {mode: v1alpha1.TunnelModeOff, history: "ddd"},
	} {
		t.Run(name, func(t *testing.T) {
			var outage peerOutage
			now := time.Now()
			for _, state := range row.history {
				p := peeringWithPath(row.mode, state == 'u')
				p.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionNetworkAvailable, Reason: row.reported}}
				outage = outage.next(p, nil, now)
				now = now.Add(network.OutageGracePeriod / 2)
			}

			if outage.tunnelLost != row.want {
				t.Errorf("tunnelLost is %t, want %t", outage.tunnelLost, row.want)
			}
		})
	}
}

func TestPeerOutage_IsolatedNodes(t *testing.T) {
	remote := peeringWithPath(v1alpha1.TunnelModeTunnel, true)
	observe := func(mode v1alpha1.TunnelMode) observation {
		return observation{outage: peerOutage{}.next(peeringWithPath(mode, true), remote, time.Now())}
	}
	if observe(v1alpha1.TunnelModeTunnel).lacksNetwork() {
		t.Error("a provider that reports nothing has an outage")
	}

	for i := range 7 {
		remote.Status.Tunnel.IsolatedNodes = append(remote.Status.Tunnel.IsolatedNodes, v1alpha1.IsolatedNode{Name: fmt.Sprint("n", i), Port: "UDP 5380"})
	}
	if observe(v1alpha1.TunnelModeExternal).lacksNetwork() {
		t.Error("a Peering without a tunnel has an outage")
	}

	const want = "in the peer, nodes n0, n1, n2, n3, n4 and 2 more cannot reach a gateway on UDP 5380, so offloaded pods there are not Ready"
	if got := networkAvailableCondition(observe(v1alpha1.TunnelModeTunnel)).message; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
