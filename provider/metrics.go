package provider

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/spillway-dev/spillway/internal/rules/podstatus"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/reflector"
)

var (
	resourceLabels = []string{"peer", "resource", "unit"}

	collector = metrics.NewCollector()

	capacityOffered = collector.Gauge(metrics.Spec{
		Name: "spillway_capacity_offered",
		Help: "Capacity that the peer offers to pods on its virtual node. The unit is core, byte or count.",
		In:   metrics.Controller, Labels: resourceLabels,
	})
	capacityRequested = collector.Gauge(metrics.Spec{
		Name: "spillway_capacity_requested", Help: "Total resource requests of the non-terminal pods on the peer's virtual node.",
		In: metrics.Controller, Labels: resourceLabels,
	})
	podsByPhase = collector.Gauge(metrics.Spec{
		Name: "spillway_pods", Help: "Number of pods on the peer's virtual node, by their phase in the home cluster.",
		In: metrics.Controller, Labels: []string{"peer", "phase"},
	})
	podsReady = collector.Gauge(metrics.Spec{
		Name: "spillway_pods_ready", Help: "Number of pods on the peer's virtual node that are Ready in the home cluster.",
		In: metrics.Controller, Labels: []string{"peer"},
	})
	twins = collector.Gauge(metrics.Spec{
		Name: "spillway_twins", Help: "Number of twins in the tenant namespaces at the peer.", In: metrics.Controller,
		Labels: []string{"peer"},
	})
	nodeRegistered = collector.Gauge(metrics.Spec{
		Name: "spillway_virtual_node_registered", Help: "1 while the Node object exists and is kept up to date.",
		In: metrics.Controller, Labels: []string{"peer"},
	})
	peerLost = collector.Gauge(metrics.Spec{
		Name: "spillway_peer_lost", Help: "1 while the peer has been unreachable for so long that its virtual node is not Ready.",
		In: metrics.Controller, Labels: []string{"peer"},
	})

	registeredCollector = collector.Register() // must follow the declarations above
)

// nodeSnapshot is the state of a peer's virtual nodes at scrape time.
type nodeSnapshot struct {
	peer       string
	pair       *reflector.Pair
	offer      corev1.ResourceList
	registered bool
	lost       bool
}

// collectMetrics reports the metrics of all virtual nodes.
func (n *Nodes) collectMetrics(s *metrics.Sink) {
	n.mu.Lock()
	snapshots := make([]nodeSnapshot, 0, len(n.peers))
	for peer, v := range n.peers {
		c := nodeSnapshot{peer: peer, pair: v.pair, offer: corev1.ResourceList{}, registered: true, lost: v.peer.Lost}
		for _, node := range v.nodes {
			registered, _ := node.controller.status()
			c.registered = c.registered && registered
			addResources(c.offer, node.pool.Offer)
		}
		snapshots = append(snapshots, c)
	}
	n.mu.Unlock()

	for _, c := range snapshots {
		c.collect(s)
	}
}

func (c nodeSnapshot) collect(s *metrics.Sink) {
	s.Set(nodeRegistered, metrics.FromBool(c.registered), c.peer)
	s.Set(peerLost, metrics.FromBool(c.lost), c.peer)
	s.Set(twins, float64(c.pair.Twins()), c.peer)
	phases := map[corev1.PodPhase]int{corev1.PodPending: 0, corev1.PodRunning: 0, corev1.PodSucceeded: 0, corev1.PodFailed: 0}
	requested := corev1.ResourceList{}
	ready := 0
	list, _ := c.pair.Pods()
	for _, pod := range list {
		phases[pod.Status.Phase]++
		if podstatus.IsTerminal(pod) {
			continue
		}
		if podstatus.IsReady(pod) {
			ready++
		}
		addResources(requested, resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{}))
		addResources(requested, corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(1, resource.DecimalSI)})
	}

	s.Set(podsReady, float64(ready), c.peer)
	for phase, n := range phases {
		s.Set(podsByPhase, float64(n), c.peer, string(phase))
	}

	for name, q := range c.offer {
		s.Set(capacityOffered, q.AsApproximateFloat64(), c.peer, string(name), resourceUnit(name))
		used := requested[name]
		s.Set(capacityRequested, used.AsApproximateFloat64(), c.peer, string(name), resourceUnit(name))
	}
}

func addResources(total, resources corev1.ResourceList) {
	for name, q := range resources {
		sum := total[name]
		sum.Add(q)
		total[name] = sum
	}
}

// resourceUnit returns the unit of a resource, as kube-state-metrics names it.
func resourceUnit(name corev1.ResourceName) string {
	switch name {
	case corev1.ResourceCPU:
		return "core"
	case corev1.ResourceMemory, corev1.ResourceEphemeralStorage, corev1.ResourceStorage:
		return "byte"
	}
	return "count"
}
