package peering

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/internal/rules/nodepool"
	"github.com/spillway-dev/spillway/internal/rules/podcidr"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// removedPoolPollInterval is how often the node of a removed pool is checked for pods. They can run for days.
const removedPoolPollInterval = 2 * time.Second

// PoolRemover is implemented by VirtualNodes that run a node for each of Node.Pools.
type PoolRemover interface {
	// RemovePool deletes the node of a removed pool if it has no pods left, and reports whether it is gone.
	RemovePool(ctx context.Context, peer, nodeName string) (gone bool, err error)
}

// ensureNode updates the virtual nodes from the peer's status or, if that is unavailable, from their last known state.
func (c *Controller) ensureNode(ctx context.Context, p *v1alpha1.Peering, l *link.Link, s link.State, tunnelDown bool) error {
	last, known := c.lastNodes[p.Name]
	offered := hasOffer(s.Remote) && s.Answered
	var existing []corev1.Node
	if !known && (offered || (s.Lost && len(p.Status.Nodes) > 0)) {
		// All nodes must be known from the start: the twins of pods on any other would be deleted as leftovers.
		list, err := c.cfg.Client.CoreV1().Nodes().List(ctx, metav1.ListOptions{LabelSelector: v1alpha1.LabelPeer + "=" + p.Name})
		if err != nil {
			return fmt.Errorf("list the virtual nodes of peer %s: %w", p.Name, err)
		}
		existing = list.Items
		last.Pools = existingPoolNodes(p, list.Items)
	}

	own := slices.IndexFunc(existing, func(n corev1.Node) bool { return n.Name == v1alpha1.VirtualNodeOf(p.Name, p.Spec.Borrow) })
	switch {
	case offered:
		previous := last.Pools
		last = desiredNode(p, l, s, c.namespaceMayExist)
		last.Pools = withRemovedNodes(last.Pools, previous)
	case known && s.Answered && l.Peering.HasSynced():
		if !last.Lost {
			last.Since = time.Now()
		}
		last.Lost = true
		last.Reason = v1alpha1.ReasonNoOffer
		last.Message = "the provider no longer offers capacity: pods there may have terminated"
	case known && s.Lost && !s.Answered: // the link was recreated and has had no response yet
		if !last.Lost {
			last.Since = s.Last
		}
		last.Lost = true
		last.Reason = "PeerUnreachable"
		last.Message = lostMessage(l.Server(), s.Err)
	case own >= 0:
		last = lastKnownNode(p, l, &existing[own], last.Pools, s)
	case !known:
		return nil
	}

	last.Addresses = network.PeerAddressTable(&p.Spec, c.network.KnownCIDRs()...)
	last.OwnAddresses = network.LocalAddressTable(&p.Spec)
	last.OwnPods = network.OwnPods(p)
	last.PodCIDRs = podcidr.Of(p)
	last.HomeAPI = network.OwnAPI(p, last.OwnAddresses)
	last.TunnelLost = c.outages[p.Name].tunnelLost
	last.TunnelDown = tunnelDown || last.TunnelLost
	last.IsolatedNodes = c.outages[p.Name].blockedPorts()
	last.Networks = network.OwnNetworks(p)
	last.HomeZones = len(p.Spec.Borrow.DNSZones) > 0

	for _, n := range last.Pools {
		c.cfg.Policies.SetVirtualNode(p.Name, n.Name, n.Labels, n.LabelsKnown)
	}

	c.cfg.Nodes.Ensure(last)
	last.Pools = c.removeEmptyPools(ctx, p.Name, last.Pools)
	c.lastNodes[p.Name] = last
	return nil
}

// removeEmptyPools deletes the extra nodes of removed pools that have no pods left, and returns the other nodes.
func (c *Controller) removeEmptyPools(ctx context.Context, peer string, nodes []nodepool.Node) []nodepool.Node {
	remover, ok := c.cfg.Nodes.(PoolRemover)
	return slices.DeleteFunc(slices.Clone(nodes), func(n nodepool.Node) bool {
		if !ok || !n.Removed || n.Name == nodes[0].Name {
			return false
		}

		gone, err := remover.RemovePool(ctx, peer, n.Name)
		if err != nil {
			c.cfg.Log.Warn("failed to remove the node of a pool", zap.String("peer", peer), zap.Error(err))
		}
		if gone {
			c.cfg.Policies.DeleteVirtualNode(n.Name)
		} else {
			c.queue.AddAfter(peer, removedPoolPollInterval)
		}
		return gone
	})
}
