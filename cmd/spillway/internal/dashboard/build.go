package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/exchanged"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/podview"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/services"
	"github.com/spillway-dev/spillway/cmd/spillway/status"
	"github.com/spillway-dev/spillway/internal/cost"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// buildState returns the state for s. It concludes nothing from the absence of objects that the user may not see.
func buildState(s *snapshot) state {
	out := state{Context: s.context, Loading: s.loading, Stale: s.stale}
	if s.loading {
		return out
	}

	inv := newInventory(s)
	overview := status.Summarize(statusObjects(s, inv), "")
	out.Version = overview.Version
	out.Namespaces = s.scope.namespaces
	if s.has(resourcePods) {
		out.Namespaces = slices.DeleteFunc(slices.Clone(out.Namespaces), func(ns string) bool { return slices.Contains(s.forbiddenNamespaces, ns) })
	}

	for _, resource := range slices.Sorted(maps.Keys(s.availability)) {
		if s.availability[resource] == forbidden {
			out.Forbidden = append(out.Forbidden, resource)
		}
	}

	out.Problems = sortProblems(slices.Concat(overview.Problems(), accessProblems(s, inv)), s.flags)
	out.Workloads = inv.workloads()
	out.Home = buildHome(s.nodes, out.Workloads)
	out.Peers = buildPeers(s, overview, out.Workloads)
	if s.has(resourcePeerings) && len(out.Peers) == 0 {
		out.PeerCommand = s.flags.WithContext(s.context).Spillway("peer") + " --remote-context OTHER"
	}

	out.Pools = buildPools(overview, s.scope.namespaces != nil || !s.has(resourcePods))
	out.Migrations = buildMigrations(s.migrations)
	out.Services = buildServices(s)
	out.Cost = buildCost(s, inv)
	out.Tenants = inv.tenantNamespaces(s.peerings)
	out.Policies = buildPolicies(s.policies)

	for _, h := range overview.Handovers {
		out.Handovers = append(out.Handovers, h.Lines()...)
	}
	return out
}

func buildPolicies(policies []v1alpha1.OffloadPolicy) (all []policy) {
	for _, p := range cluster.Pointers(policies) {
		row := policy{Namespace: p.Namespace, Name: p.Name, When: string(p.Spec.When), RemotePods: p.Status.RemotePods, Ready: string(metav1.ConditionUnknown)}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady); c != nil {
			row.Ready = string(c.Status)
			row.Message = c.Message
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionBursting); c != nil && row.Ready == string(metav1.ConditionTrue) {
			row.Message = c.Message
		}
		all = append(all, row)
	}

	return all
}

func statusObjects(s *snapshot, inv inventory) status.Objects {
	o := status.Objects{Context: s.context, Flags: s.flags, Now: s.now, Controller: s.controller, AgentNamespace: s.agentNamespace,
		Peerings: s.peerings, Offloaded: inv.offloaded, Twins: inv.twins, Migrations: s.migrations, Policies: s.policies, Transfers: s.transfers,
		PeersByNode: inv.peerOf, PVs: s.pvs, Pods: inv.own, Mistakes: s.polled.mistakes, Handovers: s.polled.handovers}
	if s.has(resourceLeases) && s.availability[resourcePeerings] != notServed {
		o.ControllerAlive, o.ControllerReason = cluster.CheckLease(s.lease, s.now)
	}

	for _, node := range s.nodes {
		if node.Labels[v1alpha1.LabelPeer] != "" {
			o.Nodes = append(o.Nodes, *node)
		}
	}

	o.Services = &services.Objects{Exports: s.exports, Imports: slices.DeleteFunc(slices.Clone(s.imports),
		func(i mcs.ServiceImport) bool { return !metav1.HasLabel(i.ObjectMeta, v1alpha1.LabelExchange) })}
	return o
}

func buildHome(nodes []*corev1.Node, workloads []workload) (h home) {
	for _, node := range nodes {
		if node.Labels[v1alpha1.LabelPeer] != "" {
			continue
		}
		h.Nodes++
		if cluster.IsNodeReady(node) {
			h.ReadyNodes++
		}
	}

	for _, w := range workloads {
		h.Pods = h.Pods + w.Home
		h.Unscheduled = h.Unscheduled + w.Unscheduled
	}
	return h
}

// buildPeers returns a peer for each Peering, and for each peer that is known only from virtual nodes or pods.
func buildPeers(s *snapshot, overview status.Overview, workloads []workload) []peer {
	pods := map[string]int{}
	for _, node := range s.nodes {
		if name := node.Labels[v1alpha1.LabelPeer]; name != "" {
			pods[name] = 0
		}
	}

	for _, w := range workloads {
		for name, count := range w.Peers {
			pods[name] += count
		}
	}

	var all []peer
	for i, r := range overview.Peerings {
		p := peer{Name: r.Name, Role: r.Role, Ready: r.Ready, Removing: r.Removing, Cordoned: r.Cordoned, Pods: pods[r.Name],
			Tunnel: buildTunnel(r.Tunnel)}
		if c := meta.FindStatusCondition(s.peerings[i].Status.Conditions, v1alpha1.ConditionReady); c != nil && c.Status != metav1.ConditionTrue {
			p.Reason = c.Reason
		}

		p.Unreachable = r.Borrowed != nil && r.Borrowed.Stale
		if r.Shared != nil {
			p.Hosted = r.Shared.Pods
		}

		all = append(all, p)
		delete(pods, r.Name)
	}

	for name, count := range pods {
		all = append(all, peer{Name: name, Role: peerings.RoleBorrow, Ready: string(metav1.ConditionUnknown), Pods: count})
	}

	slices.SortFunc(all, func(a, b peer) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func buildTunnel(r *status.TunnelRow) *tunnel {
	if r == nil {
		return nil
	}

	t := &tunnel{State: r.Summary(), Paths: len(r.Paths)}
	for _, path := range r.Paths {
		t.ReceivedBytes = t.ReceivedBytes + path.ReceivedBytes
		t.SentBytes = t.SentBytes + path.SentBytes
		if !path.Up {
			continue
		}

		t.PathsUp = t.PathsUp + 1
		t.LossPercent = max(t.LossPercent, path.LossPercent)
		if path.RTTMicros >= t.RTTMicros {
			t.RTTMicros = path.RTTMicros
			t.Transport = path.Transport
		}
	}

	return t
}

// buildPools returns the pools of all Peerings. With partial, some of their pods may be unknown.
func buildPools(overview status.Overview, partial bool) (all []pool) {
	for _, r := range overview.Peerings {
		borrowed, shared := r.Pools()
		for i, row := range slices.Concat(borrowed, shared) {
			p := pool{Peer: r.Name, Name: row.Name, Role: peerings.RoleBorrow, State: row.State, Cordoned: row.Cordoned, Pods: row.Pods,
				FreeAtMost: partial || (row.Capacity.CanGrow() && row.Nodes > 0)}
			if i >= len(borrowed) {
				p.Role = peerings.RoleShare
			}
			if row.Name != "" {
				p.Nodes = &row.Nodes
			}

			for _, name := range row.Resources() {
				c := capacity{Name: string(name), Used: amount(row.Used, name), Free: amount(row.Free, name), CanGrowTo: amount(row.CanGrowTo, name)}
				if row.Capacity.CanGrow() {
					c.Free = min(c.Free, max(existingCapacity(row.Capacity, name)-c.Used, 0))
				} else if row.Capacity.Grows != nil { // exhausted
					c.Free = min(c.Free, freeOnNodes(row.Capacity, name))
				}
				p.Resources = append(p.Resources, c)
			}
			all = append(all, p)
		}
	}

	return all
}

// freeOnNodes returns the sum of FreeNodes.
func freeOnNodes(c v1alpha1.PoolCapacity, name corev1.ResourceName) (total float64) {
	for _, group := range c.FreeNodes {
		total += float64(group.Count) * amount(group.Free, name)
	}
	return total
}

// existingCapacity returns an upper bound for what the existing nodes of a pool that can grow have for the tenant's
// pods, including those that they run. FreeNodes lists only the nodes that have more than a new one.
func existingCapacity(c v1alpha1.PoolCapacity, name corev1.ResourceName) float64 {
	others := c.Nodes
	for _, group := range c.FreeNodes {
		others -= group.Count
	}
	size := c.Grows.NodeSize
	if _, found := size[name]; !found {
		size = c.Grows.UpTo
	}
	return freeOnNodes(c, name) + float64(max(others, 0))*amount(size, name)
}

func amount(list corev1.ResourceList, name corev1.ResourceName) float64 {
	quantity := list[name]
	return quantity.AsApproximateFloat64()
}

func buildServices(s *snapshot) (all []service) {
	clusters := exchanged.Clusters{Peerings: s.peerings}
	for i := range s.peerings {
		clusters.LocalID = cmp.Or(clusters.LocalID, s.peerings[i].Status.ClusterID)
	}

	for _, r := range services.BuildRows(s.exports, s.imports, s.endpoints, clusters) {
		if !s.has(resourceEndpointSlices) {
			r.Ready = nil // unknown, not zero
		}
		all = append(all, service{Namespace: r.Namespace, Name: r.Name, Exported: r.Exported, IPs: r.IPs, Endpoints: r.Ready, Problems: r.Problems})
	}
	return all
}

// buildCost returns the rates. Without nodes, it takes the pools from the Peerings.
func buildCost(s *snapshot, inv inventory) []cost.Rate {
	if s.has(resourceNodes) {
		return cost.Rates(cluster.Pointers(s.peerings), s.nodes, inv.offloaded)
	}
	if s.has(resourcePeerings) {
		return cost.Rates(cluster.Pointers(s.peerings), cost.NodesOf(s.peerings), inv.offloaded)
	}
	return cost.Rates(nil, podview.VirtualNodes(inv.peerOf), inv.offloaded)
}
