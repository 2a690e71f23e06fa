package reflector

import (
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/informer"
)

const (
	// minMemory is the chart's default memory limit. All budgets grow with GOMEMLIMIT above it.
	minMemory = 1 << 30
	// namespaceShare and peerShare divide the memory limit to give the budget of one namespace and of one peer.
	namespaceShare, peerShare = 16, 4
	// guaranteedBytes is what a namespace may send even if others have filled the budget of a peer, or the total.
	guaranteedBytes = 1 << 20
	// objectOverhead is what an object costs in a cache beside its serialized size.
	objectOverhead = 1 << 10
	// suspendDuration is how long the watches of a peer that exceeded its budget stay stopped.
	suspendDuration = 5 * time.Minute
	// reasonTooLarge is the Event reason for a pod or object that does not fit into the budget of its namespace.
	reasonTooLarge = "OffloadLimitExceeded"
)

func memoryLimit() int {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return max(int(limit), minMemory)
	}
	return minMemory
}

// cost returns how many bytes of a budget an object takes.
func cost(o any) int { return o.(interface{ Size() int }).Size() + objectOverhead }

// byteBudget limits the bytes that caches hold: for each namespace, for each virtual node, and in total. Safe for concurrent use.
type byteBudget struct {
	perNamespace, perNode, total int
	guaranteed                   int  // bytes that each namespace may use even if perNode or total is exhausted
	limitsPods                   bool // pods may use only 7/8 of each limit

	mu         sync.Mutex
	used       int
	nodes      map[string]int
	namespaces map[string]*namespaceUsage
}

type namespaceUsage struct {
	used    int
	objects map[key]int
}

// newSendBudget limits what home sends to peers. Its limit for a virtual node is below that of newPeerBudget, so that new objects wait long
// before the watches of a peer are suspended.
func newSendBudget() *byteBudget {
	limit := memoryLimit()
	return &byteBudget{
		perNamespace: limit / namespaceShare, perNode: limit / peerShare * 3 / 4, total: limit / 2, guaranteed: guaranteedBytes, limitsPods: true,
		nodes: map[string]int{}, namespaces: map[string]*namespaceUsage{},
	}
}

// newPeerBudget limits what the watches of one peer deliver.
func newPeerBudget() *byteBudget {
	return &byteBudget{
		perNamespace: math.MaxInt, perNode: math.MaxInt, total: memoryLimit() / peerShare, nodes: map[string]int{}, namespaces: map[string]*namespaceUsage{},
	}
}

// fits reports whether reserve would succeed.
func (b *byteBudget) fits(k key, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fitsLocked(k, size)
}

func (b *byteBudget) fitsLocked(k key, size int) bool {
	used, delta := 0, size
	if ns := b.namespaces[k.namespace]; ns != nil {
		used, delta = ns.used, size-ns.objects[k]
	}
	within := func(used, limit int) bool {
		if k.kind == kindPod && b.limitsPods {
			limit -= limit / 8 // leave capacity for the endpoints and Secrets of running pods
		}
		return used+delta <= limit
	}
	shared := used+delta <= b.guaranteed || (k.node == "" || within(b.nodes[k.node], b.perNode)) && within(b.used, b.total)
	return delta <= 0 || within(used, b.perNamespace) && shared
}

// reserve sets the size of an object. If that would exceed a limit, it changes nothing and returns false.
func (b *byteBudget) reserve(k key, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.fitsLocked(k, size) {
		return false
	}
	b.chargeLocked(k, size)
	return true
}

func (b *byteBudget) chargeLocked(k key, size int) {
	ns := b.namespaces[k.namespace]
	if ns == nil {
		ns = &namespaceUsage{objects: map[key]int{}}
		b.namespaces[k.namespace] = ns
	}
	delta := size - ns.objects[k]
	b.used, b.nodes[k.node], ns.used, ns.objects[k] = b.used+delta, b.nodes[k.node]+delta, ns.used+delta, size
}

func (b *byteBudget) release(k key) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.releaseLocked(k)
}

// releaseNode releases the objects of a namespace that belong to a virtual node.
func (b *byteBudget) releaseNode(namespace, node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ns := b.namespaces[namespace]; ns != nil {
		for k := range ns.objects {
			if k.node == node {
				b.releaseLocked(k)
			}
		}
	}
}

func (b *byteBudget) releaseLocked(k key) {
	ns := b.namespaces[k.namespace]
	if ns == nil {
		return
	}
	b.chargeLocked(k, 0)
	if b.nodes[k.node] == 0 {
		delete(b.nodes, k.node)
	}
	if delete(ns.objects, k); len(ns.objects) == 0 {
		delete(b.namespaces, k.namespace)
	}
}

// budgetError returns the syncError of an object that does not fit into the budget.
func (s *remoteNamespace) budgetError(k key) syncError {
	b := s.pair.home.budget
	return syncError{reasonTooLarge, s.copyFailedMessage(k, fmt.Sprintf("offloaded objects may take %d MiB for each namespace, counted at home and in each peer, "+
		"%d MiB for each peer and %d MiB in total: offload less, or raise the memory limit of Spillway's controller", b.perNamespace>>20, b.perNode>>20, b.total>>20))}
}

// newRemoteCache returns a cache of a tenant namespace whose objects count against the budget of the peer.
func newRemoteCache[T informer.Object](s *remoteNamespace, k kind, o informer.Options[T]) *informer.Cache[T] {
	p, trim, changed := s.pair, o.Trim, o.Changed
	keyOf := func(o T) key { return key{p.cfg.Node, k, s.local, o.GetName()} }
	o.Trim = func(o T) {
		trim(o)
		if !s.closed.Load() && !p.budget.reserve(keyOf(o), cost(o)) {
			p.suspend()
		}
	}
	o.Changed = func(before, now T) {
		var none T
		if now == none {
			p.budget.release(keyOf(before))
		}
		changed(before, now)
	}
	return informer.New(o)
}

// suspend stops all watches of a peer that sends more than its budget, so that it cannot exhaust the memory of the process that serves the
// others. Nothing is created or deleted there until they start again.
func (p *Pair) suspend() {
	if p.suspended.Swap(true) {
		return
	}
	p.home.cfg.Log.Error("watches of a peer are suspended", zap.String("peer", p.cfg.Peer), zap.Error(p.Err()))
	p.closeNamespaces(nil)
	p.notifyWantedChanged()
	time.AfterFunc(suspendDuration, func() {
		p.suspended.Store(false)
		p.openNamespaces(p.state.Load().Namespaces)
		p.notifyWantedChanged()
	})
}

// Err returns an error while the watches of the peer are suspended.
func (p *Pair) Err() error {
	if !p.suspended.Load() {
		return nil
	}
	return fmt.Errorf("the objects in peer %s take more than %d MiB, so it is not reconciled for %s: offload less, or raise the memory limit of Spillway's controller",
		p.cfg.Peer, p.budget.total>>20, suspendDuration)
}
