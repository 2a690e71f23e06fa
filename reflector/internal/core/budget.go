package core

import (
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/spillway-dev/spillway/internal/runtime/informer"
)

const (
	// minMemory is the chart's default memory limit. All budgets grow with GOMEMLIMIT above it.
	minMemory = 1 << 30
	// namespaceShare and peerShare divide the memory limit to give the budget of one namespace and of one peer.
	namespaceShare = 16
	peerShare      = 4
	// guaranteedBytes is what a namespace may send even if others have filled the budget of a peer, or the total.
	guaranteedBytes = 1 << 20
	// ObjectOverhead is what an object costs in a cache beside its serialized size.
	ObjectOverhead = 1 << 10
	// SuspendDuration is how long the watches of a peer that exceeded its budget stay stopped.
	SuspendDuration = 5 * time.Minute
	// ReasonTooLarge is the Event reason for a pod or object that does not fit into the budget of its namespace.
	ReasonTooLarge = "OffloadLimitExceeded"
)

func memoryLimit() int {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return max(int(limit), minMemory)
	}
	return minMemory
}

// Cost returns how many bytes of a budget an object takes.
func Cost(o any) int { return o.(interface{ Size() int }).Size() + ObjectOverhead }

// ByteBudget limits the bytes that caches hold: for each namespace, for each virtual node, and in total. Safe for
// concurrent use.
//
// It does not limit the number of objects at home: each takes a small cache entry, and a pod on a virtual node up to
// 32 KiB. It does not refuse changes to a running pod either. The placer's cache of all pods and the exchange's cache of
// all Services are outside of it.
type ByteBudget struct {
	PerNamespace, perNode, Total int
	guaranteed                   int  // bytes that each namespace may use even if perNode or total is exhausted
	limitsPods                   bool // pods may use only 7/8 of each limit

	mu         sync.Mutex
	used       int
	nodes      map[string]int
	namespaces map[string]*namespaceUsage
}

type namespaceUsage struct {
	used    int
	objects map[Key]int
}

// newSendBudget limits what home sends to peers. Its limit for a virtual node is below that of newPeerBudget, so that
// new objects wait long before the watches of a peer are suspended.
func newSendBudget() *ByteBudget {
	limit := memoryLimit()
	return &ByteBudget{
		PerNamespace: limit / namespaceShare, perNode: limit / peerShare * 3 / 4, Total: limit / 2,
		guaranteed: guaranteedBytes, limitsPods: true,
		nodes: map[string]int{}, namespaces: map[string]*namespaceUsage{},
	}
}

// newPeerBudget limits what the watches of one peer deliver.
func newPeerBudget() *ByteBudget {
	return &ByteBudget{
		PerNamespace: math.MaxInt, perNode: math.MaxInt, Total: memoryLimit() / peerShare, nodes: map[string]int{},
		namespaces: map[string]*namespaceUsage{},
	}
}

// Fits reports whether Reserve would succeed.
func (b *ByteBudget) Fits(k Key, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fitsLocked(k, size)
}

func (b *ByteBudget) fitsLocked(k Key, size int) bool {
	used := 0
	delta := size
	if ns := b.namespaces[k.Namespace]; ns != nil {
		used = ns.used
		delta = size - ns.objects[k]
	}

	within := func(used, limit int) bool {
		if k.Kind == KindPod && b.limitsPods {
			limit -= limit / 8 // leave capacity for the endpoints and Secrets of running pods
		}
		return used+delta <= limit
	}

	shared := used+delta <= b.guaranteed || ((k.Node == "" || within(b.nodes[k.Node], b.perNode)) && within(b.used, b.Total))
	return delta <= 0 || (within(used, b.PerNamespace) && shared)
}

// Reserve sets the size of an object. If that would exceed a limit, it changes nothing and returns false.
func (b *ByteBudget) Reserve(k Key, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.fitsLocked(k, size) {
		return false
	}
	b.chargeLocked(k, size)
	return true
}

func (b *ByteBudget) chargeLocked(k Key, size int) {
	ns := b.namespaces[k.Namespace]
	if ns == nil {
		ns = &namespaceUsage{objects: map[Key]int{}}
		b.namespaces[k.Namespace] = ns
	}
	delta := size - ns.objects[k]
	b.used = b.used + delta
	b.nodes[k.Node] = b.nodes[k.Node] + delta
	ns.used = ns.used + delta
	ns.objects[k] = size
}

// Release removes an object from the budget.
func (b *ByteBudget) Release(k Key) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.releaseLocked(k)
}

// releaseNode releases the objects of a namespace that belong to a virtual node.
func (b *ByteBudget) releaseNode(namespace, node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if ns := b.namespaces[namespace]; ns != nil {
		for k := range ns.objects {
			if k.Node == node {
				b.releaseLocked(k)
			}
		}
	}
}

func (b *ByteBudget) releaseLocked(k Key) {
	ns := b.namespaces[k.Namespace]
	if ns == nil {
		return
	}

	b.chargeLocked(k, 0)
	if b.nodes[k.Node] == 0 {
		delete(b.nodes, k.Node)
	}

	delete(ns.objects, k)
	if len(ns.objects) == 0 {
		delete(b.namespaces, k.Namespace)
	}
}

// BudgetError returns the SyncError of an object that does not fit into the budget.
func (ns *RemoteNamespace) BudgetError(k Key) SyncError {
	b := ns.Pair.Home.Budget
	return SyncError{ReasonTooLarge,
		ns.copyFailedMessage(k, fmt.Sprintf("offloaded objects may take %d MiB for each namespace, counted at home and in each peer, "+
			"%d MiB for each peer and %d MiB in total: offload less, or raise the memory limit of Spillway's controller",
			b.PerNamespace>>20, b.perNode>>20, b.Total>>20))}
}

// NewRemoteCache returns a cache of a tenant namespace whose objects count against the budget of the peer.
func NewRemoteCache[T informer.Object](ns *RemoteNamespace, k Kind, o informer.Options[T]) *informer.Cache[T] {
	p := ns.Pair
	trim := o.Trim
	changed := o.Changed
	keyOf := func(o T) Key { return p.KeyFor(k, ns.Local, o.GetName()) }
	o.Trim = func(o T) {
		trim(o)
		if !ns.closed.Load() && !p.Budget.Reserve(keyOf(o), Cost(o)) {
			p.suspend()
		}
	}

	o.Changed = func(before, after T) {
		var none T
		if after == none {
			p.Budget.Release(keyOf(before))
		}
		changed(before, after)
	}
	return informer.New(o)
}

// suspend stops all watches of a peer that sends more than its budget, so that it cannot exhaust the memory of the
// process that serves the others. Nothing is created or deleted there until they start again.
func (p *Pair) suspend() {
	if p.suspended.Swap(true) {
		return
	}

	p.Home.Config.Log.Error("watches of a peer are suspended", zap.String("peer", p.Config.Peer), zap.Error(p.Err()))
	p.closeNamespaces(nil)
	p.NotifyWantedChanged()
	time.AfterFunc(SuspendDuration, func() {
		p.suspended.Store(false)
		p.openNamespaces(p.State().Namespaces)
		p.NotifyWantedChanged()
	})
}

// Err returns an error while the watches of the peer are suspended.
func (p *Pair) Err() error {
	if !p.IsSuspended() {
		return nil
	}
	return fmt.Errorf("the objects in peer %s take more than %d MiB, so it is not reconciled for %s: offload less, or raise the memory limit of Spillway's controller",
		p.Config.Peer, p.Budget.Total>>20, SuspendDuration)
}

// LocalPodKey returns the budget key of a local pod.
func LocalPodKey(pod *corev1.Pod) Key {
	return Key{Kind: KindPod, Namespace: pod.Namespace, Name: pod.Name}
}

// IsSuspended reports whether the watches of the peer are stopped because it has exceeded its budget.
func (p *Pair) IsSuspended() bool { return p.suspended.Load() }

// Used returns the reserved bytes.
func (b *ByteBudget) Used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}
