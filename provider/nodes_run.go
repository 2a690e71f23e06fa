package provider

import (
	"context"
	"maps"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/portability"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/reflector"
)

// runningPeer is the virtual nodes of a peer, and the one pair that reconciles the pods of them all. Its fields are
// guarded by Nodes.mu.
type runningPeer struct {
	peer     Peer           // the last argument of Ensure
	nodes    []*virtualNode // the peer's own node first; elements are not overwritten, so that copies stay valid
	pair     *reflector.Pair
	stopPair func() // stops the pair and waits for it
}

// virtualNode is one running node. It survives a change of the peer's client.
type virtualNode struct {
	pool       nodepool.Node // guarded by Nodes.mu
	controller *nodeController
	api        *nodeAPI // nil without Config.Kubelet
	stop       func()   // stops the controller, the guard reconciler and the kubelet API, and waits for them
}

// node returns the node with that name, or nil.
func (v *runningPeer) node(name string) *virtualNode {
	for _, node := range v.nodes {
		if node.controller.name == name {
			return node
		}
	}
	return nil
}

// attachPair replaces a peer's pair with one that does not run yet.
func (n *Nodes) attachPair(v *runningPeer) {
	if v.pair != nil {
		v.stopPair()
		n.guards.enqueueAll() // the rejected templates went with the pair
	}
	name := v.peer.Peer
	v.pair = n.home.Attach(reflector.PairConfig{
		Node: v.peer.NodeName, Peer: name, Remote: v.peer.Remote, WantedChanged: func() { n.cfg.Changed(name) },
	})
}

func (n *Nodes) startPairLocked(v *runningPeer) {
	pair := v.pair
	nodeName := v.peer.NodeName
	stop := n.startLocked(func(ctx context.Context) {
		n.waitForCiliumDiscovery(ctx)
		pair.Run(ctx)
	})
	v.stopPair = func() {
		stop()
		n.home.Detach(nodeName)
	}
}

// newVirtualNode returns a node that does not run yet.
func (n *Nodes) newVirtualNode(peer Peer, pool nodepool.Node) *virtualNode {
	name := peer.Peer
	controller := newNodeController(pool.Name, n.cfg.Client, desiredNodeState(peer, pool), func() { n.cfg.Changed(name) })
	controller.guard = n.guards.add(name, strings.TrimPrefix(pool.Name, peer.NodeName), controller)
	node := &virtualNode{controller: controller}
	if n.cfg.Kubelet != nil {
		node.api = newNodeAPI(pool.Name, name)
		controller.resourcePath = n.cfg.Kubelet.ResourcePath(pool.Name)
		controller.internalIP = n.cfg.InternalIP
	}
	return node
}

func (n *Nodes) startNodeLocked(node *virtualNode) {
	runController := func(ctx context.Context) {
		node.api.waitForFirstAttempt(ctx)
		node.controller.run(ctx)
	}
	node.stop = n.startLocked(runController, node.controller.guard.run, func(ctx context.Context) { n.runAPI(ctx, node) })
}

// startLocked runs functions until Run ends or stop is called. stop waits for them.
func (n *Nodes) startLocked(functions ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(n.ctx)
	var wg sync.WaitGroup
	for _, run := range functions {
		n.wg.Add(1)
		wg.Go(func() {
			defer n.wg.Done()
			run(ctx)
		})
	}

	return func() {
		cancel()
		wg.Wait()
	}
}

// desiredNodeState returns the desired state of one of a peer's Nodes.
func desiredNodeState(peer Peer, pool nodepool.Node) nodeState {
	labels := map[string]string{}
	maps.Copy(labels, pool.Labels)
	for _, key := range append(topologyLabels(), karpenterTopologyKeys()...) {
		if _, own := pool.OwnLabels[key]; !own {
			delete(labels, key)
		}
	}

	labels[v1alpha1.LabelPeer] = peer.Peer
	labels[v1alpha1.LabelPeerPrefix+peer.Peer] = ""
	if pool.Pool != "" {
		labels[v1alpha1.LabelNode] = pool.Name // the topology key of template guards
	}

	s := nodeState{
		labels: labels, taints: pool.Taints, allocatable: pool.Offer,
		version: peer.Version, podSecurity: peer.TwinSecurity, volumes: peer.TwinVolumes,
		features: peer.Features, storage: peer.StorageLimit, tunnelDown: peer.TunnelDown,
		ready: true, reason: "PeerReady", message: "peer " + peer.Peer + " is reachable and accepts pods",
	}

	if pool.Info != nil {
		s.capacity = pool.Info.Encode()
	}

	switch {
	case peer.Lost:
		s.ready = false
		s.reason = peer.Reason
		s.message = peer.Message
	case pool.Removed: // it stays Ready, or its pods would be evicted
		s.message = "pool " + pool.Pool + " of peer " + peer.Peer + " is not borrowed or not offered: the node accepts no new pods"
	}

	return s
}

// reflectorStateLocked returns the state for a peer's reflector.Pair.
func (n *Nodes) reflectorStateLocked(v *runningPeer) reflector.State {
	pools := map[string]reflector.Pool{}
	offers := map[string]corev1.ResourceList{}
	for _, node := range v.nodes {
		pools[node.pool.Name] = reflectorPool(v.peer, node.pool)
		offers[node.pool.Name] = node.pool.Offer
	}

	peer := &v.peer
	return reflector.State{
		Namespaces: peer.Namespaces, NodeIPs: n.hostIPsLocked(), Addresses: peer.Addresses,
		OwnAddresses: peer.OwnAddresses, OwnPods: peer.OwnPods, PodCIDRs: peer.PodCIDRs, HomeAPI: peer.HomeAPI,
		Networks: peer.Networks, HomeZones: peer.HomeZones, HostnameOverride: portability.SupportsHostnameOverride(peer.Version),
		Nameservers: peer.Nameservers, ClusterDomain: peer.ClusterDomain, IngressClass: peer.IngressClass,
		NoIngressToNames: peer.NoIngressToNames, Lost: peer.Lost, Since: peer.Since, Pools: pools, Offers: offers,
		TunnelLost: peer.TunnelLost, IsolatedNodes: peer.IsolatedNodes,
		Terms: reflector.Terms{
			PriorityClass: peer.TwinClass, Nodes: peer.TwinNodes, Grace: peer.TwinGrace, Taints: peer.TwinTaints, Budgets: peer.TwinBudgets,
			BudgetPools: peer.TwinBudgetPools, Protection: v1alpha1.DisruptionProtection(peer.TwinProtection),
			Readiness: peer.TwinReadiness, Namespaces: peer.NamespaceUIDs,
		},
	}
}

func reflectorPool(peer Peer, node nodepool.Node) reflector.Pool {
	pool := reflector.Pool{Name: node.Pool, Terms: node.Terms, Removed: node.Removed,
		NodeLabels: nodepool.WithoutSizeLabels(desiredNodeState(peer, node).labels)}
	if node.Info != nil { // also while it is exhausted, or the twins created then could never trigger Karpenter
		pool.StartsWithin = node.Info.Grows.Timeout()
	}
	return pool
}
