package peer

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/nodegroups"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// isGatewayGroup reports whether g is a named node group with a gateway. Each of its nodes may get the tunnel's keys.
// Gateways without such a group can move to any node, so avoiding their present nodes would protect nothing.
func (p *poolPlan) isGatewayGroup(g nodegroups.Group) bool {
	return slices.ContainsFunc(p.nodesOf(g.SharedPool), func(n corev1.Node) bool {
		key, _ := nodegroups.GroupLabel(&n)
		return key != "" && cluster.IsGateway(&n)
	})
}

// withholds reports whether --up-to leaves out a group because it has the gateways. That needs another group that can
// grow instead, and a group that is offered already stays so.
func (p *poolPlan) withholds(g nodegroups.Group) bool {
	offered := p.sharedIndex(g.Name) >= 0 || (p.peered && len(p.share.Pools) == 0)
	if offered || !p.isGatewayGroup(g) {
		return false
	}

	return slices.ContainsFunc(p.groups, func(other nodegroups.Group) bool {
		return other.Grows != nil && other.IsOrdinary(p.homeArchs) && !p.isGatewayGroup(other)
	})
}

// reportGateways names the groups that --up-to has left out, and warns if an untrusted tenant's pods can run on a gateway.
func (p *peerRun) reportGateways() []console.Finding {
	plan := p.plan
	for _, g := range plan.proposed() {
		if p.options.upTo != nil && plan.withholds(g) {
			p.steps.DeferNote("Node group %s is not shared, because it has the tunnel's keys. To share it, repeat the command with --pool %[1]s.", g.Name)
		}
	}

	var gateways []string
	for _, n := range plan.inventory.Offered(plan.share) {
		if cluster.IsGateway(&n) {
			gateways = append(gateways, n.Name)
		}
	}

	if len(gateways) == 0 || plan.share.PriorityClassName == v1alpha1.TrustedPriorityClass {
		return nil
	}
	return []console.Finding{console.Warn("gateways",
		"Unless you trust the tenant, keep the gateways in a node group that you do not share (network.gatewayNodeSelector).",
		"%s shares its gateways (%s): a pod that escapes its container there can read the keys of all its tunnels",
		p.provider.Context, console.JoinNames(gateways, v1alpha1.MaxSlots))}
}
