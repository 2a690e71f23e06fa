package view

import (
	"testing"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestBuild_NextKeys(t *testing.T) {
	for name, row := range map[string]struct {
		inSpec    string // the peer's next key
		announced *v1alpha1.GatewaySlot
		key, next string
	}{
		"a unique next key":         {inSpec: "west-1", key: "west-0", next: "west-1"},
		"the next key is local":     {inSpec: "east-0", key: "west-0"},
		"the next key is unchanged": {inSpec: "west-0", key: "west-0"},
		"the spec has replaced keys": {announced: &v1alpha1.GatewaySlot{PublicKey: "west-1", NextPublicKey: "west-2"},
			key: "west-1", next: "west-2"},
	} {
		t.Run(name, func(t *testing.T) {
			in := exampleInput()
			p := in.peerings[0]
			p.Spec.Tunnel.Remote.Gateways[0].NextPublicKey = row.inSpec
			if row.announced != nil {
				p.Status.Tunnel.RemoteKeys = &v1alpha1.RemoteKeys{KeyVersion: 1, Gateways: []v1alpha1.GatewaySlot{*row.announced}}
			}
			if got := build(trimmed(in)).Peers[0].Slots[0]; got.PublicKey != row.key || got.NextPublicKey != row.next {
				t.Errorf("%s: keys %q and %q, want %q and %q", name, got.PublicKey, got.NextPublicKey, row.key, row.next)
			}
		})
	}
}
