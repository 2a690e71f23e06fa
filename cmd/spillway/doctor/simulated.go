package doctor

import (
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
)

// isSimulated reports whether kwok simulates a node. Such a node is Ready, but runs no agent.
func isSimulated(n *corev1.Node) bool {
	return strings.HasPrefix(n.Status.NodeInfo.ContainerRuntimeVersion, "kwok")
}

// simulatedPeerNodes returns the addresses at which the cluster with index i probes simulated nodes of the other one.
func (snap snapshot) simulatedPeerNodes(i int) []string {
	if len(snap.clusters) != 2 {
		return nil
	}

	var addresses []string
	for _, n := range snap.clusters[1-i].nodes {
		if !n.simulated {
			continue
		}
		for _, a := range n.addresses {
			if ip, err := netip.ParseAddr(a.Address); err == nil {
				addresses = append(addresses, peerings.Translate(snap.clusters[i].peering.Spec.Tunnel.Aliases, ip).String())
			}
		}
	}
	return addresses
}
