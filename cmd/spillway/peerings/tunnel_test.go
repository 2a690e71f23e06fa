package peerings

import (
	"strconv"
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestGatewayPort_WithoutLocalNetwork(t *testing.T) {
	p := &v1alpha1.Peering{Status: v1alpha1.PeeringStatus{Tunnel: &v1alpha1.TunnelStatus{}}}
	if got, want := gatewayPort(p), strconv.Itoa(v1alpha1.TunnelPort); got != want {
		t.Errorf("gatewayPort() = %s, want %s", got, want)
	}
}
