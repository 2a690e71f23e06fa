package netcontroller

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// publishInterval batches changes of the pod CIDRs, because each update costs a scan of all pods and one write.
const publishInterval = 300 * time.Millisecond

const publishRetryInterval = 5 * time.Second

// podCIDRTracker tracks the pod CIDRs of each node in clusters where spec.podCIDRs is missing or wrong. It starts no
// watches until it sees such a pod.
type podCIDRTracker struct {
	cfg        *Config
	finder     *podnet.Finder
	changes    chan struct{} // capacity 1
	needed     chan struct{} // closed once a pod is outside its node's spec.podCIDRs
	neededOnce sync.Once
	ready      chan struct{} // closed once the caches have synced and publishing has been attempted
}

func newPodCIDRTracker(cfg *Config) *podCIDRTracker {
	p := &podCIDRTracker{cfg: cfg, changes: make(chan struct{}, 1), needed: make(chan struct{}), ready: make(chan struct{})}
	p.finder = podnet.NewFinder(p.changed)
	return p
}

func (p *podCIDRTracker) changed() { loop.Trigger(p.changes) }

func (p *podCIDRTracker) nodeChanged(name string, node *corev1.Node) {
	if node != nil && node.Labels[v1alpha1.LabelPeer] != "" {
		node = nil
	}
	p.finder.SetNode(name, node)
}

// checkPod activates the tracker if the pod has an IP outside its node's spec.podCIDRs.
func (p *podCIDRTracker) checkPod(node *corev1.Node, pod *corev1.Pod) {
	cidrs := network.Prefixes(node.Spec.PodCIDRs)
	for _, a := range network.PodAddrs(pod) {
		if !slices.ContainsFunc(cidrs, func(cidr netip.Prefix) bool { return cidr.Contains(a) }) {
			p.activate()
		}
	}
}

// resume activates the tracker if the previous leader needed it. The first poll may see no pod that does, and the CIDRs
// of all pods would then be withdrawn.
func (p *podCIDRTracker) resume(peerings []*v1alpha1.Peering) {
	for _, peering := range peerings {
		if t := peering.Status.Tunnel; t != nil && t.PodSource != "" && t.PodSource != string(podnet.PodCIDRs) {
			p.activate()
		}
	}
}

func (p *podCIDRTracker) activate() { p.neededOnce.Do(func() { close(p.needed) }) }

// isScattered reports whether the pods' addresses follow no blocks that the API shows.
func (p *podCIDRTracker) isScattered() bool {
	return isClosed(p.needed) && p.finder.Network().Source == podnet.Pods
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// hasSynced reports whether byNode and source may be called.
func (p *podCIDRTracker) hasSynced() bool { return !isClosed(p.needed) || isClosed(p.ready) }

// byNode returns the pod CIDRs of each node, or nil if spec.podCIDRs is correct.
func (p *podCIDRTracker) byNode() map[string][]netip.Prefix {
	if !isClosed(p.needed) {
		return nil
	}
	return p.finder.Network().Nodes
}

// source returns where the pod CIDRs come from.
func (p *podCIDRTracker) source() podnet.Source {
	if !isClosed(p.needed) {
		return podnet.PodCIDRs
	}
	return p.finder.Network().EffectiveSource()
}

// run waits until the tracker is needed, then publishes the pod CIDRs to the gateways until ctx is canceled.
func (p *podCIDRTracker) run(ctx context.Context) {
	publisher := podnet.Publisher{Client: p.cfg.Client}
	select {
	case <-ctx.Done():
		return
	case <-p.needed:
	}

	objects, err := podnet.NewObjects(p.cfg.REST, p.finder)
	if err != nil {
		p.cfg.Log.Error("failed to watch the CNI's IPAM objects", zap.Error(err))
		return
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { objects.Run(ctx) })
	wg.Go(func() { p.cfg.Caches.RunPods(ctx) })
	for _, synced := range []<-chan struct{}{objects.Synced(), p.cfg.Caches.Nodes.Synced(), p.cfg.Caches.Pods.Synced()} {
		select {
		case <-ctx.Done():
			return
		case <-synced:
		}
	}

	for first := true; ; first = false {
		current := p.finder.Network()
		wait := publishInterval
		if err := publisher.Publish(ctx, current); err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("failed to publish pod CIDRs; gateways may route to the wrong nodes", zap.Error(err))
			p.changed() // retry
			wait = publishRetryInterval
		}
		if first {
			p.cfg.Log.Info("spec.podCIDRs of the Nodes does not cover all pods",
				zap.String("source", string(current.Source)), zap.Int("nodes", len(current.Nodes)))
			close(p.ready) // the ConfigMap is written before the status points gateways to it
		}

		p.cfg.OnChange()
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}

		select {
		case <-ctx.Done():
			return
		case <-p.changes:
		}
	}
}
