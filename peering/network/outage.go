package network

import (
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// OutageGracePeriod is how long a pod may be without a network and stay Ready. It is far longer than a gateway failover.
// With the time for detection, it is shorter than the 40 to 50 s that Kubernetes gives a partitioned node.
const OutageGracePeriod = 20 * time.Second

// The limits of status.tunnel.isolatedNodes. A longer value would make the API server refuse the whole status.
const (
	maxIsolatedNodes  = 1000
	maxNodeNameLength = 253
	maxPortLength     = 32
)

// IsolatedNodeOf returns the node that reports its isolation with a Lease, which may be nil. It returns the zero value for
// any other Lease, including one that is released or expired.
func IsolatedNodeOf(lease *coordinationv1.Lease, now time.Time) v1alpha1.IsolatedNode {
	if lease == nil || !strings.HasPrefix(lease.Name, v1alpha1.IsolationLeasePrefix) || lease.Spec.RenewTime == nil {
		return v1alpha1.IsolatedNode{}
	}

	node := v1alpha1.IsolatedNode{Name: ptr.Deref(lease.Spec.HolderIdentity, ""), Port: lease.Annotations[v1alpha1.AnnotationBlockedPort]}
	duration := time.Duration(ptr.Deref(lease.Spec.LeaseDurationSeconds, 0)) * time.Second
	if !isValidReport(node) || now.Sub(lease.Spec.RenewTime.Time) >= duration {
		return v1alpha1.IsolatedNode{}
	}
	return node
}

func isValidReport(node v1alpha1.IsolatedNode) bool {
	unprintable := strings.ContainsFunc(node.Name+node.Port, func(r rune) bool { return r < ' ' || r > '~' })
	return node.Name != "" && len(node.Name) <= maxNodeNameLength && len(node.Port) <= maxPortLength && !unprintable
}

// ValidIsolatedNodes returns a sorted copy of nodes within the limits of the API. Agents and peers are not trusted to keep
// those.
func ValidIsolatedNodes(nodes []v1alpha1.IsolatedNode) (valid []v1alpha1.IsolatedNode) {
	for _, node := range nodes {
		if isValidReport(node) {
			valid = append(valid, node)
		}
	}

	slices.SortFunc(valid, func(a, b v1alpha1.IsolatedNode) int { return strings.Compare(a.Name, b.Name) })
	return valid[:min(len(valid), maxIsolatedNodes)]
}

// CarriesNoTraffic reports whether a tunnel is known to pass no packets. remote is the status of the peer's Peering, and
// empty if it is unknown. Both sides count, because a failed gateway cannot report its own failure.
//
// IsTunnelDown does not tell: TunnelUp is also False while one new CIDR lacks its alias, or a gateway's kubelet is down.
func CarriesNoTraffic(spec *v1alpha1.PeeringSpec, local, remote *v1alpha1.PeeringStatus) bool {
	if !HasTunnel(spec) || spec.Tunnel.Remote == nil || local.Tunnel == nil || local.Tunnel.Local == nil {
		return false
	}

	slots := min(len(local.Tunnel.Local.Gateways), len(spec.Tunnel.Remote.Gateways))
	bothGatewaysLost := hasLostProbes(local) && hasLostProbes(remote)
	return areAllDown(Paths(local), slots) || areAllDown(Paths(remote), slots) || bothGatewaysLost
}

// areAllDown reports whether paths were measured, and none in the first slots is up.
func areAllDown(paths []v1alpha1.TunnelPath, slots int) bool {
	return len(paths) > 0 && !slices.ContainsFunc(paths, func(p v1alpha1.TunnelPath) bool { return p.Up && int(p.Slot) < slots })
}

func hasLostProbes(status *v1alpha1.PeeringStatus) bool {
	up := meta.FindStatusCondition(status.Conditions, v1alpha1.ConditionTunnelUp)
	return up != nil && up.Reason == v1alpha1.ReasonProbesLost
}
