//go:build linux

package main

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/peering/view"
)

// TestNames: the import table keeps some packages apart that must agree on a name.
func TestNames(t *testing.T) {
	for got, want := range map[string]string{
		systemNamespace:           v1alpha1.SystemNamespace,
		leaseName:                 v1alpha1.ControllerLease,
		v1alpha1.LabelPeer:        v1alpha1.LabelPeer,
		v1alpha1.LabelPeerPrefix:  v1alpha1.LabelPeerPrefix,
		v1alpha1.TaintVirtualNode: v1alpha1.TaintVirtualNode,
		v1alpha1.LabelGuard:       v1alpha1.LabelGuard,
		v1alpha1.LabelGateway:     v1alpha1.LabelGateway,
		view.SecretName:           v1alpha1.TunnelSecret,
		view.LeaseName(3):         v1alpha1.GatewayPrefix + "3",
	} {
		if got != want {
			t.Errorf("%q is written where the API says %q", got, want)
		}
	}
	if tunnelPort != v1alpha1.TunnelPort {
		t.Errorf("the tunnel is at port %d, where the API says %d", tunnelPort, v1alpha1.TunnelPort)
	}
	if mostGateways != v1alpha1.MaxSlots {
		t.Errorf("%d gateways at most, where the API has room for %d", mostGateways, v1alpha1.MaxSlots)
	}
}
