//go:build linux

package main

import (
	"context"
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/cost/meter"
	"github.com/spillway-dev/spillway/internal/rules/residency"
	"github.com/spillway-dev/spillway/peering"
	"github.com/spillway-dev/spillway/peering/offload"
	"github.com/spillway-dev/spillway/provider"
)

// virtualNodes adapts provider.Nodes to the interfaces of the peering controller.
type virtualNodes struct {
	nodes *provider.Nodes
	costs *meter.Meter
}

func (v virtualNodes) Ensure(n peering.Node) {
	pools := map[string]string{n.NodeName: ""}
	for _, node := range n.Pools {
		pools[node.Name] = node.Pool
	}
	v.costs.SetPools(n.Peer, pools)
	v.nodes.Ensure(provider.Peer(n))
}

func (v virtualNodes) Pods() ([]*corev1.Pod, bool) { return v.nodes.Pods() }

func (v virtualNodes) Namespace(name string) (*corev1.Namespace, bool) {
	return v.nodes.Namespace(name)
}

func (v virtualNodes) Outside() ([]netip.Addr, bool) { return v.nodes.ExternalIPs() }

func (v virtualNodes) Busy(peer string) bool { return v.nodes.Busy(peer) }

func (v virtualNodes) State(peer string) (peering.NodeState, bool) {
	s, ok := v.nodes.State(peer)
	return peering.NodeState(s), ok
}

func (v virtualNodes) Remove(ctx context.Context, peer, nodeName string, force bool) (bool, int, error) {
	return v.nodes.Remove(ctx, peer, nodeName, force)
}

var _ peering.PoolRemover = virtualNodes{}

func (v virtualNodes) RemovePool(ctx context.Context, peer, nodeName string) (bool, error) {
	return v.nodes.RemovePool(ctx, peer, nodeName)
}

var _ peering.PeerVolumes = virtualNodes{}

func (v virtualNodes) Volumes(peer string) []string { return v.nodes.Volumes(peer) }

func (v virtualNodes) AbandonVolumes(ctx context.Context, peer string) error {
	return v.nodes.AbandonVolumes(ctx, peer)
}

// policyRules adapts offload.Policies to provider.Rules.
type policyRules struct{ policies *offload.Policies }

func (r policyRules) Synced() bool { return r.policies.Synced() }

func (r policyRules) Namespace(ns *corev1.Namespace) provider.NamespaceRules {
	return provider.NamespaceRules(r.policies.Namespace(ns))
}

func (r policyRules) Grant(ns *corev1.Namespace, node string) residency.Grant {
	return r.policies.Grant(ns, node)
}

func (r policyRules) StorageClass(namespace, node string) string {
	return r.policies.StorageClass(namespace, node)
}

func (r policyRules) Pod(ns *corev1.Namespace, pod *corev1.Pod, node string) provider.PodRules {
	return provider.PodRules(r.policies.Pod(ns, pod, node))
}
