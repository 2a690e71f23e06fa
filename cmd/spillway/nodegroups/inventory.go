// Package nodegroups knows how a provider's nodes are grouped and which autoscaler adds them. It proposes pools for
// them, and checks a share against them.
//
// Read collects an Inventory with the user's own permissions. Everything else is a pure function of it.
package nodegroups

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Names of autoscalers.
const (
	Karpenter         = "Karpenter"
	ClusterAutoscaler = "cluster autoscaler"
)

// Inventory describes a provider. What the user may not read is missing.
type Inventory struct {
	Nodes       []corev1.Node // real Linux nodes
	Autoscalers []string

	nodePools  []nodePool
	daemonSets []appsv1.DaemonSet
	maxSizes   map[string]int64 // of the cluster autoscaler's node groups, by name
	priorities map[string]int32 // by PriorityClass
}

// Read returns the inventory of c, which has these nodes. It ignores errors, because the result is only advice.
func Read(ctx context.Context, c *cluster.Cluster, nodes []corev1.Node) Inventory {
	ctx, cancel := context.WithTimeout(ctx, cluster.RequestTimeout)
	defer cancel()

	inv := Inventory{Nodes: cluster.RealNodes(nodes), priorities: map[string]int32{}}
	var group sync.WaitGroup
	group.Go(func() {
		var list struct{ Items []nodePool }
		if data, err := c.Get(ctx, "/apis/karpenter.sh/v1/nodepools"); err == nil && json.Unmarshal(data, &list) == nil {
			inv.nodePools = list.Items
		}
	})

	group.Go(func() {
		if status := readStatus(ctx, c); status != nil {
			inv.maxSizes = parseMaxSizes(status.Data["status"])
		}
	})

	group.Go(func() {
		if list, err := c.Kube.SchedulingV1().PriorityClasses().List(ctx, metav1.ListOptions{}); err == nil {
			for _, class := range list.Items {
				inv.priorities[class.Name] = class.Value
			}
		}
	})

	group.Go(func() {
		if list, err := c.Kube.AppsV1().DaemonSets(metav1.NamespaceAll).List(ctx, metav1.ListOptions{}); err == nil {
			inv.daemonSets = list.Items
		}
	})

	group.Wait()
	if len(inv.nodePools) > 0 || slices.ContainsFunc(nodes, func(n corev1.Node) bool { return n.Labels[labelNodePool] != "" }) {
		inv.Autoscalers = append(inv.Autoscalers, Karpenter)
	}
	if inv.maxSizes != nil {
		inv.Autoscalers = append(inv.Autoscalers, ClusterAutoscaler)
	}
	return inv
}

// NodesOf returns the nodes that have the labels of all selectors.
func (inv Inventory) NodesOf(selectors ...map[string]string) []corev1.Node {
	return slices.DeleteFunc(slices.Clone(inv.Nodes), func(n corev1.Node) bool {
		return slices.ContainsFunc(selectors, func(s map[string]string) bool { return !matches(s, n.Labels) })
	})
}

// Offered returns the nodes that a share offers.
func (inv Inventory) Offered(share *v1alpha1.Share) []corev1.Node {
	return slices.DeleteFunc(inv.NodesOf(share.NodeSelector), func(n corev1.Node) bool {
		taints := lastingTaints(n.Spec.Taints)
		if len(share.Pools) == 0 {
			return len(taints) > 0
		}
		return !slices.ContainsFunc(share.Pools, func(p v1alpha1.SharedPool) bool { return p.Selects(n.Labels, taints) })
	})
}

// Architectures returns the sorted architectures of nodes.
func Architectures(nodes []corev1.Node) []string {
	var archs []string
	for _, n := range nodes {
		if arch := n.Labels[corev1.LabelArchStable]; arch != "" {
			archs = append(archs, arch)
		}
	}
	slices.Sort(archs)
	return slices.Compact(archs)
}

func matches(selector, set map[string]string) bool {
	return labels.SelectorFromValidatedSet(selector).Matches(labels.Set(set))
}
