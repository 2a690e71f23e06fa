package peering

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// isolationPollInterval is how often the reports of isolated nodes are checked for expiry.
	isolationPollInterval = 15 * time.Second
	// maxNamedNodes limits the isolated nodes of one cluster that a message names.
	maxNamedNodes = 5
)

// peerOutage says which of a consumer's pods in a peer have no network.
type peerOutage struct {
	downSince     time.Time // since when the tunnel has carried no traffic; zero while it does
	tunnelLost    bool      // downSince is older than the grace period
	isolatedNodes []v1alpha1.IsolatedNode
}

// next returns the outage at now. remote is the provider's Peering, or nil if it is unknown.
func (o peerOutage) next(p, remote *v1alpha1.Peering, now time.Time) (out peerOutage) {
	if !network.HasTunnel(&p.Spec) {
		return out
	}

	if remote == nil {
		remote = &v1alpha1.Peering{}
	}
	if remote.Status.Tunnel != nil {
		out.isolatedNodes = network.ValidIsolatedNodes(remote.Status.Tunnel.IsolatedNodes)
	}
	if !network.CarriesNoTraffic(&p.Spec, &p.Status, &remote.Status) {
		return out
	}

	out.downSince = o.downSince
	if out.downSince.IsZero() {
		out.downSince = now
	}

	// A new leader must not return the pods to their Services for another grace period.
	reported := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionNetworkAvailable)
	wasLost := reported != nil && reported.Reason == v1alpha1.ReasonTunnelDown
	out.tunnelLost = wasLost || now.Sub(out.downSince) >= network.OutageGracePeriod
	return out
}

// blockedPorts returns the value of Node.IsolatedNodes.
func (o peerOutage) blockedPorts() map[string]string {
	ports := map[string]string{}
	for _, node := range o.isolatedNodes {
		ports[node.Name] = node.Port
	}
	return ports
}

// observeOutage updates the outage of a consumer's Peering, and requeues the Peering for the end of the grace period.
func (c *Controller) observeOutage(p *v1alpha1.Peering, obs *observation) {
	now := time.Now()
	obs.outage = c.outages[p.Name].next(p, obs.link.Remote, now)
	c.outages[p.Name] = obs.outage

	if since := obs.outage.downSince; !since.IsZero() && !obs.outage.tunnelLost {
		c.queue.AddAfter(p.Name, since.Add(network.OutageGracePeriod).Sub(now))
	}
}

// publishIsolatedNodes copies the reports of this cluster's agents to the status, where a consumer can read them.
func (c *Controller) publishIsolatedNodes(name string, status *v1alpha1.PeeringStatus, obs *observation) {
	if status.Tunnel == nil {
		return
	}

	if !obs.tunnel.Syncing {
		status.Tunnel.IsolatedNodes = c.network.IsolatedNodes(time.Now())
	}

	obs.isolatedNodes = status.Tunnel.IsolatedNodes
	if len(obs.isolatedNodes) > 0 {
		c.queue.AddAfter(name, isolationPollInterval)
	}
}

func (o observation) lacksNetwork() bool {
	return o.outage.tunnelLost || len(o.outage.isolatedNodes) > 0 || len(o.isolatedNodes) > 0
}

func networkAvailableCondition(o observation) conditionState {
	if o.outage.tunnelLost {
		return conditionState{metav1.ConditionFalse, v1alpha1.ReasonTunnelDown,
			"the tunnel is down, so the pods in the peer are not Ready: spillway doctor finds the hop that fails"}
	}

	var problems []string
	if nodes := o.outage.isolatedNodes; len(nodes) > 0 {
		problems = append(problems, "in the peer, "+describeIsolation(nodes)+", so offloaded pods there are not Ready")
	}
	if nodes := o.isolatedNodes; len(nodes) > 0 {
		problems = append(problems, "in this cluster, "+describeIsolation(nodes)+", so pods there do not reach the peer")
	}

	return conditionState{metav1.ConditionFalse, v1alpha1.ReasonNodesIsolated, strings.Join(problems, "; ")}
}

// describeIsolation names the first nodes, and their ports.
func describeIsolation(nodes []v1alpha1.IsolatedNode) string {
	var names, ports []string
	for _, node := range nodes[:min(len(nodes), maxNamedNodes)] {
		names = append(names, node.Name)
		if !slices.Contains(ports, node.Port) {
			ports = append(ports, node.Port)
		}
	}

	subject := "node " + names[0]
	if len(names) > 1 {
		subject = "nodes " + strings.Join(names, ", ")
	}
	if more := len(nodes) - len(names); more > 0 {
		subject += fmt.Sprintf(" and %d more", more)
	}
	return subject + " cannot reach a gateway on " + strings.Join(ports, " or ")
}
