//go:build linux

package agent

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/gateway"
)

// The controller opens no slot that the data plane cannot use, however many gateways there are.
func TestSlots_AllCarryTraffic(t *testing.T) {
	var cluster network.ClusterNetworkInfo
	for range 2 * v1alpha1.MaxSlots {
		cluster.Nodes = append(cluster.Nodes, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{v1alpha1.LabelGateway: "true"}}})
	}
	for _, cluster.Gateways = range []int{0, v1alpha1.MaxSlots} {
		if got := cluster.Slots(); got != tunnel.MaxSlots || got > gateway.MaxSlots {
			t.Errorf("--gateways %d: %d slots, want %d", cluster.Gateways, got, tunnel.MaxSlots)
		}
	}
}
