//go:build linux

package soak

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	extraNodeLabel     = "extra"
	extraNodesPerRound = 3
)

// scaleProvider adds nodes in new subnets to the round's peer, and removes the empty ones as an autoscaler would. The
// others stay cordoned until a later round. Its own random source leaves the rest of a seed's round as it is.
func (r *round) scaleProvider() error {
	random := newRandom(^r.seed)
	provider := r.clusters[r.peer]
	errs := []error{r.removeEmptyNodes(provider)}
	for i := range extraNodesPerRound {
		pause(r.ctx, random.between(500*time.Millisecond, 2*time.Second))
		errs = append(errs, r.addNode(provider, random, byte(r.seed*extraNodesPerRound)+byte(i)))
	}

	pause(r.ctx, random.between(time.Second, 3*time.Second))
	return errors.Join(append(errs, r.removeEmptyNodes(provider))...)
}

// addNode adds a node that is like an existing one, but has few pods, so that its pool can still be full. Its pod CIDR
// is in a /16 near the cluster's own, so the provider has to announce a CIDR that it could merge with one in use.
func (r *round) addNode(c *cluster, random random, number byte) error {
	nodes := c.Kube.CoreV1().Nodes()
	model, err := nodes.Get(r.ctx, pick(random, c.Nodes...), metav1.GetOptions{})
	if err != nil {
		return err
	}

	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("extra-%d-%d", r.seed, number), Labels: model.Labels}}
	node.Labels[corev1.LabelHostname] = node.Name
	node.Labels[extraNodeLabel] = "true"
	delete(node.Labels, v1alpha1.LabelGateway)

	own := netip.MustParsePrefix(model.Spec.PodCIDR).Addr().As4()
	node.Spec.PodCIDR = fmt.Sprintf("%d.%d.%d.0/24", own[0], own[1]^(1+number%extraNodesPerRound), number)
	node.Status = corev1.NodeStatus{
		Capacity: model.Status.Capacity, Allocatable: model.Status.Allocatable, NodeInfo: model.Status.NodeInfo,
		Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("172.20.%d.200", number)}},
	}
	node.Status.Allocatable[corev1.ResourcePods] = apiresource.MustParse("2")

	r.record("", "add the node %s with %s to %s", node.Name, node.Spec.PodCIDR, c.Name())
	_, err = nodes.Create(r.ctx, node, metav1.CreateOptions{})
	return err
}

func (r *round) removeEmptyNodes(c *cluster) error {
	list, err := c.Kube.CoreV1().Nodes().List(r.ctx, metav1.ListOptions{LabelSelector: extraNodeLabel})
	if err != nil {
		return err
	}
	return inParallel(list.Items, func(node corev1.Node) error { return r.removeIfEmpty(c, node.Name) })
}

func (r *round) removeIfEmpty(c *cluster, name string) error {
	nodes := c.Kube.CoreV1().Nodes()
	cordon := []byte(`{"spec": {"unschedulable": true}}`)
	if _, err := nodes.Patch(r.ctx, name, types.MergePatchType, cordon, metav1.PatchOptions{}); err != nil {
		return err
	}

	pause(r.ctx, 2*time.Second) // the scheduler may be binding a pod
	bound, err := c.Kube.CoreV1().Pods("").List(r.ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + name})
	if err != nil || len(bound.Items) > 0 {
		return err
	}

	r.record("", "remove the node %s from %s", name, c.Name())
	return nodes.Delete(r.ctx, name, metav1.DeleteOptions{})
}
