package provider

import (
	"context"
	"net/netip"
	"time"

	"go.uber.org/zap"
)

// Cilium's operator registers this resource in every cluster that uses Cilium, in any IPAM mode. Tetragon, which runs
// on any CNI, serves only another version of the same group.
const (
	ciliumAPI   = "cilium.io/v2"
	ciliumNodes = "ciliumnodes"
)

// ciliumPollInterval is how often Cilium is rediscovered, since it may be installed later.
const ciliumPollInterval = 5 * time.Minute

// hostIPsLocked returns the status.hostIPs of pods on virtual nodes: the node's address, which is the controller's.
// With Cilium it returns none, because Cilium's agents send a pod's packets to its hostIP. For a pod without one they
// use the node's routes, which lead into the tunnel.
func (n *Nodes) hostIPsLocked() []netip.Addr {
	if n.cfg.Kubelet == nil || n.cilium {
		return nil
	}
	return []netip.Addr{n.cfg.Kubelet.Address()}
}

// waitForCiliumDiscovery blocks until the host IPs are known. A pod status written earlier might have to be written
// again.
func (n *Nodes) waitForCiliumDiscovery(ctx context.Context) {
	select {
	case <-n.ciliumKnown:
	case <-ctx.Done():
	}
}

// pollCilium discovers whether the cluster uses Cilium, until ctx is done.
func (n *Nodes) pollCilium(ctx context.Context) {
	for known := false; ctx.Err() == nil; {
		interval := ciliumPollInterval
		cilium, err := servesResource(ctx, n.cfg.Client.Discovery(), ciliumAPI, ciliumNodes)
		switch {
		case err == nil:
			n.setCilium(cilium)
			if !known {
				known = true
				close(n.ciliumKnown)
			}
		case !known:
			interval = registerRetryInterval
			n.cfg.Log.Warn("cannot discover the CNI; pods on virtual nodes are not synced until it is known",
				zap.Duration("again", interval), zap.Error(err))
		}

		select {
		case <-ctx.Done():
		case <-time.After(interval):
		}
	}
}

// setCilium records whether the cluster uses Cilium, and updates the host IPs of all pods on virtual nodes.
func (n *Nodes) setCilium(cilium bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cilium == cilium {
		return
	}
	n.cilium = cilium
	for _, v := range n.peers {
		v.pair.Set(n.reflectorStateLocked(v))
	}
}
