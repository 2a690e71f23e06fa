package doctor

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// checkForwardPolicy reports nodes whose firewall drops forwarded packets by default. Most network plug-ins accept the
// packets of a node's own pods, so the check only fails for a gateway that forwards for other nodes, or if packets are
// being lost.
func checkForwardPolicy(snap snapshot) finding {
	if snap.hasNoReports() {
		return skipped("no agent responded")
	}

	var found, fixes []string
	onGateway := false
	for _, s := range snap.clusters {
		for _, d := range s.dropPolicies() {
			nodes := strings.Join(d.nodes, ", ")
			if len(d.nodes) > 1 && len(d.nodes) == len(s.nodes) {
				nodes = "all nodes of " + s.context
			}
			found = append(found, fmt.Sprintf("%s: chain %s has the policy DROP on %s", s.context, d.chain, nodes))
			fixes = append(fixes, fmt.Sprintf("on %s run `%s`", nodes, d.command))
			onGateway = onGateway || (d.onGateway && len(s.nodes) > 1)
		}
	}

	message := strings.Join(found, "; ")
	fix := strings.Join(fixes, "; ")
	switch {
	case len(found) == 0:
		return passed("no agent reports a DROP policy for Spillway's links")
	case onGateway || snap.losesForwardedPackets():
		return failed("Accept Spillway's links: "+fix+
			". Add the rules to the firewall's configuration too, so that they survive a reboot.", "%s", message)
	}
	return passed("%s. If pods there cannot reach the peer, %s", message, fix)
}

// dropPolicy groups the nodes that need the same command.
type dropPolicy struct {
	chain, command string
	nodes          []string
	onGateway      bool
}

func (s clusterState) dropPolicies() []dropPolicy {
	var out []dropPolicy
	for _, n := range s.nodes {
		if n.report == nil {
			continue
		}

		for _, d := range n.report.ForwardDrops {
			command := strings.Join(d.Commands, " && ")
			i := slices.IndexFunc(out, func(p dropPolicy) bool { return p.command == command })
			if i < 0 {
				i = len(out)
				out = append(out, dropPolicy{chain: d.Chain, command: command})
			}
			out[i].nodes = append(out[i].nodes, n.name)
			out[i].onGateway = out[i].onGateway || n.gateway
		}
	}

	return out
}

// losesForwardedPackets reports whether probes or test pods fail to reach pods.
func (snap snapshot) losesForwardedPackets() bool {
	if snap.pods != nil && (snap.pods.OutboundError != "" || snap.pods.InboundError != "") {
		return true
	}
	return snap.canaries.losesPackets() || slices.ContainsFunc(snap.clusters, func(s clusterState) bool {
		up := meta.FindStatusCondition(s.peering.Status.Conditions, v1alpha1.ConditionTunnelUp)
		return up != nil && up.Reason == v1alpha1.ReasonPodsUnreached
	})
}
