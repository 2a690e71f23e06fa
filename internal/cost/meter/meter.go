// Package meter counts the resource seconds that pods request in peers, and their cost, and exports both as metrics.
// It starts no watch: the leading controller passes it the changes of its caches.
//
// The counters of a peer continue across leaders. A ConfigMap holds their values and rates, so it has to be written
// only when a rate changes. The next leader advances the counters at those rates until its own caches have synced. A
// crash therefore loses only the changes of the last checkpointInterval, which take effect at the takeover instead.
package meter

import (
	"cmp"
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/spillway-dev/spillway/internal/cost"
	"github.com/spillway-dev/spillway/internal/runtime/loop"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Config configures a Meter.
type Config struct {
	// ConfigMaps is the client for the namespace of the checkpoints.
	ConfigMaps typedcore.ConfigMapInterface
	// Now returns the time of a clock that all replicas share.
	Now func() time.Time
	Log *zap.Logger
}

// Meter counts during one term of a leader. Create it with New and call Run once. It is safe for concurrent use, and
// only Run blocks.
type Meter struct {
	cfg  Config
	wake chan struct{} // has a value when a checkpoint has to be loaded; capacity 1

	mu    sync.Mutex
	peers map[string]*peer // guarded by mu; by Peering name
}

// peer is the state of one peer. Its fields are guarded by Meter.mu.
type peer struct {
	name    string
	peering *v1alpha1.Peering    // nil once it is deleted
	pools   map[string]string    // pool names by virtual node
	watches map[string]*podWatch // the last watch that has synced, by virtual node
	synced  bool                 // the pods of all nodes are known; until then the rates of the checkpoint apply

	counters counters  // nil until the checkpoint is loaded
	dirty    bool      // a rate has changed since the last checkpoint
	savedAt  time.Time // the time of the last checkpoint
	failing  bool      // the last attempt to load or save has failed
	store    store     // used only by Run
}

// New returns a Meter without peers.
func New(cfg Config) *Meter {
	return &Meter{cfg: cfg, wake: make(chan struct{}, 1), peers: map[string]*peer{}}
}

// Run exports the metrics and writes checkpoints until ctx is done. It then writes a last checkpoint, so it must return
// before the leader releases its Lease.
func (m *Meter) Run(ctx context.Context) {
	defer m.saveOnExit(ctx)
	term := m.cfg.Now().Unix()
	defer collector.Add(m.collect(term))()

	ticker := time.NewTicker(checkpointInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
			m.forEachPeer(ctx, m.load)
		case <-ticker.C:
			m.forEachPeer(ctx, m.load)
			m.expire()
			m.forEachPeer(ctx, m.save)
		}
	}
}

// OnPeeringChange takes the prices from a Peering. before is nil for an added one, and after for a deleted one.
func (m *Meter) OnPeeringChange(before, after *v1alpha1.Peering) {
	m.mu.Lock()
	defer m.mu.Unlock()

	p := m.peerLocked(cmp.Or(after, before).Name)
	p.peering = after
	if after == nil {
		p.failing = false
		clear(p.pools)
		clear(p.watches)
	}
	if p.needsLoad() {
		loop.Trigger(m.wake)
	}
	if before == nil || after == nil || before.UID != after.UID || before.Generation != after.Generation {
		p.updateAll(m.cfg.Now())
	}
}

// SetPools sets the pool of each virtual node of a peer. The first call must name all nodes. Nodes of earlier calls
// keep their pools.
func (m *Meter) SetPools(peerName string, pools map[string]string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peerLocked(peerName)
	before := maps.Clone(p.pools)
	maps.Copy(p.pools, pools)
	if !maps.Equal(before, p.pools) {
		p.updateAll(m.cfg.Now())
	}
}

// WatchPods returns the handlers for a new watch of the pods on a virtual node. Once synced is called, its pods replace
// those of the node's previous watch.
func (m *Meter) WatchPods(peerName, node string) (changed func(before, after *corev1.Pod), synced func()) {
	w := &podWatch{pods: map[types.UID]requests{}, namespaces: map[string]requests{}}
	changed = func(before, after *corev1.Pod) {
		pod := cmp.Or(after, before)
		now := requestsOf(after)
		m.mu.Lock()
		defer m.mu.Unlock()
		replaced := before != nil && before.UID != pod.UID && w.set(before, requests{})
		if p := m.peers[peerName]; (w.set(pod, now) || replaced) && p != nil && p.watches[node] == w {
			p.update(cost.Key{Namespace: pod.Namespace, Peer: peerName, Pool: p.pools[node]}, m.cfg.Now())
		}
	}

	return changed, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		p := m.peerLocked(peerName)
		p.watches[node] = w
		p.updateAll(m.cfg.Now())
	}
}

func (m *Meter) peerLocked(name string) *peer {
	if m.peers[name] == nil {
		m.peers[name] = &peer{name: name, pools: map[string]string{}, watches: map[string]*podWatch{},
			store: store{client: m.cfg.ConfigMaps, name: CheckpointPrefix + name}}
	}
	return m.peers[name]
}

// expire deletes idle counters and deleted peers, and requests the periodic checkpoint of a peer that is in use.
func (m *Meter) expire() {
	m.mu.Lock()
	defer m.mu.Unlock()

	now := m.cfg.Now()
	for name, p := range m.peers {
		inUse := p.counters.expire(now)
		age := now.Sub(p.savedAt)
		switch {
		case p.peering == nil && len(p.counters) == 0:
			delete(m.peers, name)
		case inUse && p.synced && age >= refreshInterval:
			p.dirty = true
		case inUse && !p.synced && age >= maxCheckpointAge:
			m.cfg.Log.Warn("the cost counters stop until the peer's virtual nodes are running", zap.String("peer", name))
			p.counters.stop(now)
		}
	}
}

// needsLoad reports whether the peer may have pods, and its checkpoint has not been loaded.
func (p *peer) needsLoad() bool {
	return p.counters == nil && p.peering != nil && (p.peering.Spec.Borrow != nil || len(p.peering.Status.Nodes) > 0)
}

// hasSynced reports whether the pods on all virtual nodes are known. It stays false while a new leader cannot start the
// peer's virtual nodes, for example because the provider offers nothing. The rates of the checkpoint apply meanwhile,
// up to maxCheckpointAge.
func (p *peer) hasSynced() bool {
	for node := range p.pools {
		if p.watches[node] == nil {
			return false
		}
	}
	return len(p.pools) > 0 || p.peering == nil || p.peering.Spec.Borrow == nil
}

// updateAll applies the current pods, pools and prices to all counters.
func (p *peer) updateAll(now time.Time) {
	if p.counters == nil {
		return
	}

	p.synced = p.synced || p.hasSynced()
	for key := range p.counters {
		p.update(key, now)
	}

	for node, w := range p.watches {
		for namespace := range w.namespaces {
			p.update(cost.Key{Namespace: namespace, Peer: p.name, Pool: p.pools[node]}, now)
		}
	}
}

// update applies the current pods and prices to the counters of one key.
func (p *peer) update(key cost.Key, now time.Time) {
	if !p.synced {
		return
	}

	var sum requests
	for node, w := range p.watches {
		if pool, known := p.pools[node]; known && pool == key.Pool {
			sum = sum.add(w.namespaces[key.Namespace], 1)
		}
	}

	amounts := cost.Amounts{cost.CPU: sum.milliCPU / 1000, cost.Memory: sum.gib, cost.GPU: sum.gpus, cost.Other: sum.other, cost.NoRequests: sum.without}
	p.dirty = p.counters.set(key, amounts, cost.PricesOf(p.peering, key.Pool), now) || p.dirty
}

// requests is the sum of the requests of some pods. Its units are exact in binary, so that the sum does not depend on
// the order in which pods were added and removed.
type requests struct{ pods, milliCPU, gib, gpus, other, without float64 }

// requestsOf returns the requests of a pod, which may be nil.
func requestsOf(pod *corev1.Pod) requests {
	if pod == nil {
		return requests{}
	}

	amounts := cost.Requests(pod)
	if len(amounts) == 0 {
		return requests{}
	}

	r := requests{pods: 1, milliCPU: math.Round(amounts[cost.CPU] * 1000), gib: amounts[cost.Memory], gpus: amounts[cost.GPU],
		without: amounts[cost.NoRequests]}
	for _, resource := range amounts.Unpriceable() {
		if resource != cost.NoRequests {
			r.other += math.Ceil(amounts[resource])
		}
	}
	return r
}

// add returns r + sign × other.
func (r requests) add(other requests, sign float64) requests {
	return requests{pods: r.pods + sign*other.pods, milliCPU: max(0, r.milliCPU+sign*other.milliCPU),
		gib: max(0, r.gib+sign*other.gib), gpus: max(0, r.gpus+sign*other.gpus),
		other: max(0, r.other+sign*other.other), without: max(0, r.without+sign*other.without)}
}

// podWatch holds the requests on one virtual node, as one watch has seen them. Its fields are guarded by Meter.mu.
type podWatch struct {
	pods       map[types.UID]requests
	namespaces map[string]requests
}

// set records the requests of a pod, and reports whether they have changed.
func (w *podWatch) set(pod *corev1.Pod, now requests) bool {
	before := w.pods[pod.UID]
	if before == now {
		return false
	}

	w.pods[pod.UID] = now
	if now.pods == 0 {
		delete(w.pods, pod.UID)
	}

	sum := w.namespaces[pod.Namespace].add(before, -1).add(now, 1)
	w.namespaces[pod.Namespace] = sum
	if sum.pods == 0 {
		delete(w.namespaces, pod.Namespace)
	}
	return true
}
