package network

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// invitedNetwork returns the network that both clusters of these tests have.
func invitedNetwork(key string) *v1alpha1.ClusterNetwork {
	return &v1alpha1.ClusterNetwork{Gateways: []v1alpha1.GatewaySlot{{PublicKey: key}}, Ranges: []v1alpha1.NetworkRange{
		{CIDR: "10.244.0.0/16", Kind: v1alpha1.RangePods}, {CIDR: "192.168.1.0/24", Kind: v1alpha1.RangeNodes},
		{CIDR: "10.96.0.1/32", Kind: v1alpha1.RangeAPI},
	}}
}

// afterReceiving returns n as its cluster announces it after allocating aliases for remote, the network of peerID.
func afterReceiving(n *v1alpha1.ClusterNetwork, peerID string, remote *v1alpha1.ClusterNetwork, used ...string) *v1alpha1.ClusterNetwork {
	p := &v1alpha1.Peering{Spec: v1alpha1.PeeringSpec{
		ClusterID: peerID, Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: remote},
	}}
	p.Spec.Tunnel.Aliases = Allocate(p, Occupied{
		Own:  peeringtest.Ranges("10.244.0.0/16", "192.168.1.0/24", "10.96.0.0/12"),
		Used: Prefixes(used), SeenAs: OwnAliases(p), Taken: Prefixes(remote.TakenRanges),
	}, nil).Apply

	n = n.DeepCopy()
	n.Aliases = p.Spec.Tunnel.Aliases
	for _, a := range n.Aliases {
		n.SeenRanges = append(n.SeenRanges, a.Range)
	}
	return n
}

func TestFromInvitation(t *testing.T) {
	invited := invitedNetwork("provider")
	local := invitedNetwork("consumer")
	answered := afterReceiving(local, "provider", invited)
	allocated := afterReceiving(invited, "consumer", answered)
	moved := afterReceiving(invited, "consumer", answered, allocated.Aliases[0].As)
	for name, row := range map[string]struct{ local, known, invited, want *v1alpha1.ClusterNetwork }{
		"the first network comes from the invitation":           {local, nil, invited, invited},
		"other keys replace the known network":                  {answered, allocated, invitedNetwork("new"), invitedNetwork("new")},
		"nothing is expected without a local network":           {nil, invited, invited, nil},
		"nothing is expected before the consumer has aliases":   {local, invited, invited, nil},
		"the consumer expects what the provider will allocate":  {answered, invited, invited, allocated},
		"the invitation does not undo the expected aliases":     {answered, allocated, invited, nil},
		"a second invitation corrects the expected aliases":     {answered, allocated, moved, moved},
		"an invitation with the known aliases causes no writes": {answered, moved, moved, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, FromInvitation("consumer", row.local, row.known, row.invited)); diff != "" {
				t.Errorf("spec.tunnel.remote (-want +got):\n%s", diff)
			}
		})
	}
}

// With 20 tenants, some of the aliases that the provider tries first are in use.
func TestFromInvitation_ManyTenants(t *testing.T) {
	var used []string
	for _, letter := range "abcdefghijklmnopqrst" {
		id := string(letter)
		invited := invitedNetwork("provider")
		invited.TakenRanges = used
		answered := afterReceiving(invitedNetwork(id), "provider", invited)
		allocated := afterReceiving(invited, id, answered, used...)
		if got := FromInvitation(id, answered, invited, invited).Aliases; !slices.Equal(got, allocated.Aliases) {
			t.Errorf("tenant %s expects %v, and the provider allocates %v", id, got, allocated.Aliases)
		}

		for _, a := range allocated.Aliases {
			used = append(used, a.As)
		}
	}
}
