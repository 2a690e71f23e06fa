package peering

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/tenant"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// placesAfter is how long a change of where pods are may wait for others: each costs a look at all pods, and one write.
const placesAfter = 300 * time.Millisecond

// placesRetry is how long to wait after a write that failed.
const placesRetry = 5 * time.Second

// places knows which addresses the pods of each node have, where the Nodes do not say so or say it wrongly. Most clusters never need it, and pay nothing.
type places struct {
	cfg     *Config
	caches  *tenant.Caches
	finder  *podnet.Finder
	wake    func()        // called when nodes gives something else
	changes chan struct{} // holds one
	needed  chan struct{} // closed once the Nodes cannot be believed
	need    sync.Once
	ready   chan struct{} // closed when the rest is known
}

func newPlaces(cfg *Config, caches *tenant.Caches, wake func()) *places {
	p := &places{cfg: cfg, caches: caches, wake: wake, changes: make(chan struct{}, 1), needed: make(chan struct{}), ready: make(chan struct{})}
	p.finder = podnet.NewFinder(p.changed)
	return p
}

func (p *places) changed() { nudge(p.changes) }

func (p *places) nodeChanged(name string, node *corev1.Node) {
	if node != nil && node.Labels[v1alpha1.LabelPeer] != "" {
		node = nil
	}
	p.finder.SetNode(name, node)
}

// look sees whether a pod is where its Node says.
func (p *places) look(node *corev1.Node, pod *corev1.Pod) {
	parts := network.Prefixes(node.Spec.PodCIDRs)
	for _, a := range network.PodAddrs(pod) {
		if !slices.ContainsFunc(parts, func(part netip.Prefix) bool { return part.Contains(a) }) {
			p.need.Do(func() { close(p.needed) })
		}
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// synced says whether nodes and source can be asked.
func (p *places) synced() bool { return !closed(p.needed) || closed(p.ready) }

// nodes are the ranges of each node's pods; nil: as the Nodes say.
func (p *places) nodes() map[string][]netip.Prefix {
	if !closed(p.needed) {
		return nil
	}
	return p.finder.Network().Nodes
}

// source says who tells.
func (p *places) source() podnet.Source {
	if !closed(p.needed) {
		return podnet.PodCIDRs
	}
	return p.finder.Network().Told()
}

// run finds out more once that is needed, and tells the gateways, until ctx ends.
func (p *places) run(ctx context.Context) {
	publisher := podnet.Publisher{Client: p.cfg.Client}
	select {
	case <-ctx.Done():
		return
	case <-p.needed:
	}
	objects, err := podnet.NewObjects(p.cfg.REST, p.finder)
	if err != nil {
		p.cfg.Log.Error("the network plug-in is not asked where pods are", zap.Error(err))
		return
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { objects.Run(ctx) })
	watching.Go(func() { p.caches.RunPods(ctx) })
	for _, known := range []<-chan struct{}{objects.Synced(), p.caches.Pods.Synced()} {
		select {
		case <-ctx.Done():
			return
		case <-known:
		}
	}
	for first := true; ; first = false {
		now, wait := p.finder.Network(), placesAfter
		if err := publisher.Publish(ctx, now); err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("gateways may send packets to the wrong nodes", zap.Error(err))
			p.changed() // again
			wait = placesRetry
		}
		if first {
			p.cfg.Log.Info("the Nodes do not say where pods are", zap.String("source", string(now.Source)), zap.Int("nodes", len(now.Nodes)))
			close(p.ready) // gateways know it before they are told to look
		}
		p.wake()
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
