package peering

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// isTunnelDown reports whether the Peering has a tunnel, and that is down.
func (o observation) isTunnelDown() bool {
	if !network.HasTunnel(&o.spec) {
		return false
	}
	c := tunnelUpCondition(o)
	return network.IsTunnelDown([]metav1.Condition{{Type: v1alpha1.ConditionTunnelUp, Status: c.status, Reason: c.reason}})
}

func tunnelUpCondition(o observation) conditionState {
	failed := func(reason, format string, args ...any) conditionState {
		return conditionState{metav1.ConditionFalse, reason, fmt.Sprintf(format, args...)}
	}
	result := o.tunnel
	remote := o.spec.Tunnel.Remote
	switch {
	case o.spec.IsRevoked():
		return failed(v1alpha1.ReasonRevoked, "the tunnel is closed, because the peer's access is revoked (share.revoked)")
	case result.Syncing:
		return conditionState{metav1.ConditionUnknown, v1alpha1.ReasonStarting, "reading this cluster's nodes, Services and Leases"}
	case result.KeysErr != nil:
		return failed(v1alpha1.ReasonNoGateway, "%v", result.KeysErr)
	case result.Cluster.Slots() == 0:
		return failed(v1alpha1.ReasonNoGateway, "no node is a gateway: kubectl label node NAME %s=", v1alpha1.LabelGateway)
	case errors.Is(result.RemoteErr, network.ErrKey):
		return failed(v1alpha1.ReasonKeyTaken, "%v", result.RemoteErr)
	case result.RemoteErr != nil:
		return failed(v1alpha1.ReasonRangesRefused, "%v", result.RemoteErr)
	case result.Pending:
		return failed(v1alpha1.ReasonNoNetwork,
			"waiting for spillway peer to write the peer's network; if it has stopped, run it again or remove the annotation %s",
			v1alpha1.AnnotationNetworkPending)
	case remote == nil || len(remote.Ranges) == 0:
		return failed(v1alpha1.ReasonNoNetwork,
			"the peer has not announced its network yet: check that its Peering has a tunnel of mode Tunnel")
	case len(remote.Gateways) == 0:
		return failed(v1alpha1.ReasonNoGateway, "the peer has no gateway: kubectl label node NAME %s= there", v1alpha1.LabelGateway)
	case result.AliasErr != nil:
		return failed(v1alpha1.ReasonRangesRefused, "a CIDR of the peer has no usable alias: %v", result.AliasErr)
	}

	// A CIDR that is added as the cluster grows must not take down the tunnel of the pods in the others.
	podCIDRs := network.PodCIDRs(&v1alpha1.ClusterNetwork{Ranges: result.LocalCIDRs.Announced()})
	carriesPods := address.Overlapping(podCIDRs, network.Prefixes(remote.SeenRanges))
	if r, ok := firstUnacknowledgedCIDR(result.LocalCIDRs.Pods, remote); ok && !carriesPods {
		return failed(v1alpha1.ReasonAliasPending, "the peer has not announced its alias for the local CIDR %s yet", r)
	}

	v := pathsCondition(o)
	if e := overlappingEndpoint(remote, result.LocalCIDRs); e != "" && v.status != metav1.ConditionTrue {
		v.message += "; " + e + " is skipped, because it is in a pod or Service CIDR of this cluster"
	}
	return v
}

// overlappingEndpoint returns a gateway endpoint of the peer that is in a local pod or Service CIDR, or "" if there is
// none.
func overlappingEndpoint(remote *v1alpha1.ClusterNetwork, local network.LocalCIDRs) string {
	cidrs := slices.Clone(local.Pods)
	for _, api := range local.API {
		cidrs = append(cidrs, network.GuessServices([]netip.Addr{api.Addr()})...) // agents make the same guess
	}

	for _, g := range remote.Gateways {
		for _, e := range slices.Concat(g.Endpoints, g.TLSEndpoints) {
			addr, err := netip.ParseAddrPort(e)
			if err == nil && address.Overlapping([]netip.Prefix{network.Single(addr.Addr().Unmap().WithZone(""))}, cidrs) {
				return e
			}
		}
	}

	return ""
}

// firstUnacknowledgedCIDR returns the first local CIDR that is missing from the peer's seenRanges.
func firstUnacknowledgedCIDR(local []netip.Prefix, remote *v1alpha1.ClusterNetwork) (netip.Prefix, bool) {
	i := slices.IndexFunc(local, func(p netip.Prefix) bool { return !slices.Contains(remote.SeenRanges, p.String()) })
	if i < 0 {
		return netip.Prefix{}, false
	}
	return local[i], true
}

// pathsCondition derives TunnelUp from the paths that the gateways have measured.
func pathsCondition(o observation) conditionState {
	usable := min(o.tunnel.Cluster.Slots(), len(o.spec.Tunnel.Remote.Gateways))
	up := 0
	down := []conditionState{}
	unreached := []string(nil)
	for _, path := range o.paths {
		if int(path.Slot) >= usable {
			continue // a slot that only one side has carries no traffic
		}
		if v := pathCondition(path, o.tunnel.Cluster); v.status == metav1.ConditionTrue {
			up = up + 1
			unreached = append(unreached, path.Unreached...)
		} else {
			down = append(down, v)
		}
	}

	slices.Sort(unreached)
	unreached = slices.Compact(unreached)
	switch {
	case up > 0 && len(unreached) > 0:
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonPodsUnreached,
			fmt.Sprintf("the tunnel works, but no packet reaches the peer's pods at %s: "+
				"check the peer's CNI, the FORWARD policy of its nodes and firewalls between them", strings.Join(unreached, ", "))}
	case up > 0 && up < usable:
		return conditionState{metav1.ConditionTrue, v1alpha1.ReasonTunnelUp,
			withWarning(o, fmt.Sprintf("%d of %d paths carry full-size packets", up, usable))}
	case up > 0:
		return conditionState{metav1.ConditionTrue, v1alpha1.ReasonTunnelUp, withWarning(o, "full-size packets pass in both directions")}
	case len(down) > 0:
		return down[0]
	}

	var names []string
	for _, n := range o.tunnel.Cluster.GatewayNodes() {
		names = append(names, n.Name)
	}

	return conditionState{metav1.ConditionUnknown, v1alpha1.ReasonStarting,
		"no gateway has reported a path yet: check that spillwayd node runs on " + strings.Join(names, ", ")}
}

// withWarning appends a warning about addresses that are unreachable although the tunnel is up.
func withWarning(o observation, message string) string {
	local := o.tunnel.LocalCIDRs
	if warning := o.tunnel.Cluster.NoPodRange(local); warning != "" {
		return message + "; but " + warning
	}
	if r, ok := firstUnacknowledgedCIDR(slices.Concat(local.Pods, local.Nodes, local.API), o.spec.Tunnel.Remote); ok {
		return message + "; but the peer cannot reach " + r.String() + " yet: it has not announced an alias for that CIDR"
	}
	if warning := unusedGateways(o.tunnel.Cluster, o.spec.Tunnel); warning != "" {
		return message + "; but " + warning
	}

	return message
}

// unusedGateways returns a warning if fewer gateways can carry traffic than network.gateways asks for, or else "".
func unusedGateways(cluster network.ClusterNetworkInfo, tunnel *v1alpha1.Tunnel) string {
	wanted := cluster.Gateways
	usable := cluster.Slots()
	cause := "too few nodes are gateways"
	if wanted == 0 {
		wanted = usable
	}
	if remote := len(tunnel.Remote.Gateways); remote < usable {
		usable = remote
		cause = "the peer has no more active gateways: raise network.gateways there too"
	}
	if usable >= wanted {
		return ""
	}

	return fmt.Sprintf("only %d of the %d gateways that network.gateways asks for can carry traffic, because %s", usable, wanted, cause)
}

// pathCondition evaluates one path. It also checks the gateway's node, because a failed gateway cannot report its own
// failure.
func pathCondition(path v1alpha1.TunnelPath, cluster network.ClusterNetworkInfo) conditionState {
	failed := func(reason, format string, args ...any) conditionState {
		return conditionState{metav1.ConditionFalse, reason, fmt.Sprintf(format, args...)}
	}
	node := cluster.Node(path.Node)
	holder := cluster.Holder[int(path.Slot)]
	switch {
	case node == nil:
		return failed(v1alpha1.ReasonProbesLost, "gateway %s is gone, and no other gateway has taken over slot %d yet",
			path.Node, path.Slot)
	case holder != "" && holder != path.Node:
		return failed(v1alpha1.ReasonProbesLost, "gateway %s is taking over slot %d from %s", holder, path.Slot, path.Node)
	case !network.Ready(node):
		return failed(v1alpha1.ReasonProbesLost, "gateway %s is not ready, and no other gateway has taken over slot %d",
			path.Node, path.Slot)
	case path.Up:
		return conditionState{status: metav1.ConditionTrue}
	}

	atEndpoint := ""
	if path.Endpoint != "" {
		atEndpoint = " at " + path.Endpoint
	}

	switch reason := downReason(path); reason {
	case v1alpha1.ReasonNoHandshake:
		return failed(reason, "gateway %s has never had a response from the peer%s: check the endpoint, firewall and key",
			path.Node, atEndpoint)
	case v1alpha1.ReasonLargePacketsLost:
		return failed(reason, "small packets from gateway %s pass, but large ones do not%s", path.Node, atEndpoint)
	default:
		return failed(v1alpha1.ReasonProbesLost, "probes from gateway %s no longer reach the peer%s", path.Node, atEndpoint)
	}
}

// downReason returns why a path is down. If the gateway reports no reason, it is derived from the RTT.
func downReason(path v1alpha1.TunnelPath) string {
	switch {
	case path.Reason != "":
		return path.Reason
	case path.RTT == nil:
		return v1alpha1.ReasonNoHandshake
	}
	return v1alpha1.ReasonProbesLost
}

// samePaths reports whether two statuses yield the same condition. Measurements alone are ignored.
func samePaths(a, b *v1alpha1.TunnelStatus) bool {
	var listA, listB []v1alpha1.TunnelPath
	if a != nil {
		listA = a.Paths
	}
	if b != nil {
		listB = b.Paths
	}

	return slices.EqualFunc(listA, listB, func(x, y v1alpha1.TunnelPath) bool {
		sameGateway := x.Slot == y.Slot && x.Node == y.Node
		sameFailure := downReason(x) == downReason(y) && slices.Equal(x.Unreached, y.Unreached)
		return sameGateway && x.Up == y.Up && x.Endpoint == y.Endpoint && sameFailure
	})
}
