package podnet

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/network/address"
	"github.com/spillway-dev/spillway/internal/rules/podstatus"
)

// Finder tracks the pod CIDRs of the nodes. Create it with NewFinder. It is safe for concurrent use and does no I/O.
type Finder struct {
	onChange func()

	mu       sync.Mutex
	nodes    map[string][]netip.Addr   // guarded by mu; the IPs of real nodes, by name
	pods     map[types.UID]podEntry    // guarded by mu; excludes hostNetwork pods
	order    int                       // guarded by mu; sequence number of the latest podEntry
	ipPools  map[string][]netip.Prefix // guarded by mu; by object
	declared map[Source]map[string]map[string][]netip.Prefix
	network  Network   // guarded by mu; the last result of AssignCIDRs
	index    nodeIndex // guarded by mu; built from network
	stale    bool      // guarded by mu
}

// podEntry holds a pod's IPs and the order in which they were observed.
type podEntry struct {
	addrs NodeAddrs
	order int
}

// NewFinder returns an empty Finder. onChange is called when the result of Network may have changed.
func NewFinder(onChange func()) *Finder {
	return &Finder{
		onChange: onChange, nodes: map[string][]netip.Addr{}, pods: map[types.UID]podEntry{}, stale: true,
		declared: map[Source]map[string]map[string][]netip.Prefix{}, ipPools: map[string][]netip.Prefix{},
	}
}

// SetNode records a real node, or its deletion if node is nil.
func (f *Finder) SetNode(name string, node *corev1.Node) {
	var own []netip.Addr
	declared := map[Source][]netip.Prefix{PodCIDRs: nil, OVN: nil}
	if node != nil {
		for _, a := range node.Status.Addresses {
			if addr, err := netip.ParseAddr(a.Address); err == nil {
				own = append(own, addr)
			}
		}
		maps.Copy(declared, declaredByNode(node))
	}

	f.mu.Lock()
	_, known := f.nodes[name]
	changed := known != (node != nil)
	if node == nil {
		delete(f.nodes, name)
	} else {
		f.nodes[name] = own
	}

	for source, cidrs := range declared {
		changed = f.declare(source, name, name, cidrs) || changed
	}
	f.markAndUnlock(changed)
}

// SetObject records the CIDRs that a CNI object assigns to a node. An empty node removes the object.
func (f *Finder) SetObject(source Source, object, node string, cidrs []netip.Prefix) {
	f.mu.Lock()
	f.markAndUnlock(f.declare(source, object, node, cidrs))
}

// setIPPool records an IPPool, or its deletion if cidrs is empty. It needs no onChange: a pool matters only to new blocks.
func (f *Finder) setIPPool(object string, cidrs []netip.Prefix) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if len(cidrs) == 0 {
		delete(f.ipPools, object)
		return
	}
	f.ipPools[object] = cidrs
}

// IPPools returns the sorted CIDRs of Calico's IPPools.
func (f *Finder) IPPools() []netip.Prefix {
	f.mu.Lock()
	defer f.mu.Unlock()

	pools := slices.Concat(slices.Collect(maps.Values(f.ipPools))...)
	slices.SortFunc(pools, netip.Prefix.Compare)
	return slices.Compact(pools)
}

// declare records the CIDRs that an object assigns to a node and reports whether they changed. mu must be held.
func (f *Finder) declare(source Source, object, node string, cidrs []netip.Prefix) bool {
	if f.declared[source] == nil {
		f.declared[source] = map[string]map[string][]netip.Prefix{}
	}

	before := f.declared[source][object]
	objects := f.declared[source]
	if node == "" || len(cidrs) == 0 {
		delete(objects, object)
		return before != nil
	}
	if slices.Equal(before[node], cidrs) {
		return false
	}

	objects[object] = map[string][]netip.Prefix{node: cidrs}
	return true
}

// SetPod records a pod, or its deletion if pod is nil. A pod whose IPs match the current result causes no
// recomputation.
func (f *Finder) SetPod(uid types.UID, pod *corev1.Pod) {
	f.mu.Lock()
	if pod == nil || pod.Spec.HostNetwork || pod.Spec.NodeName == "" || podstatus.IsTerminal(pod) {
		delete(f.pods, uid) // a freed IP matters only once another node uses it
		f.mu.Unlock()
		return
	}

	entry := NodeAddrs{Node: pod.Spec.NodeName}
	for _, ip := range pod.Status.PodIPs {
		if a, err := netip.ParseAddr(ip.IP); err == nil {
			entry.Addrs = append(entry.Addrs, a)
		}
	}

	if len(entry.Addrs) == 0 {
		f.mu.Unlock()
		return
	}
	if slices.Equal(f.pods[uid].addrs.Addrs, entry.Addrs) {
		f.mu.Unlock()
		return
	}

	f.order++
	f.pods[uid] = podEntry{entry, f.order}
	_, isRealNode := f.nodes[entry.Node]
	f.markAndUnlock(isRealNode && slices.ContainsFunc(entry.Addrs, func(a netip.Addr) bool { return f.index.find(a) != entry.Node }))
}

// markAndUnlock marks the result as stale if changed, releases mu, and calls onChange if the result was fresh before.
func (f *Finder) markAndUnlock(changed bool) {
	notify := changed && !f.stale
	f.stale = f.stale || changed
	f.mu.Unlock()
	if notify {
		f.onChange()
	}
}

// Network returns the current pod CIDRs. The caller must not modify its maps.
func (f *Finder) Network() Network {
	f.mu.Lock()
	defer f.mu.Unlock()

	if !f.stale {
		return f.network
	}

	in := Input{Declared: map[Source]map[string][]netip.Prefix{}, Before: f.network.Source}
	for source, objects := range f.declared {
		if len(objects) == 0 {
			continue
		}

		in.Declared[source] = map[string][]netip.Prefix{}
		for _, object := range objects {
			for node, cidrs := range object {
				if _, isRealNode := f.nodes[node]; isRealNode {
					in.Declared[source][node] = append(in.Declared[source][node], cidrs...)
				}
			}
		}
	}

	for _, entry := range slices.SortedFunc(maps.Values(f.pods), func(a, b podEntry) int { return a.order - b.order }) {
		if _, isRealNode := f.nodes[entry.addrs.Node]; isRealNode {
			in.Seats = append(in.Seats, entry.addrs)
		}
	}

	for node, own := range f.nodes {
		in.Own = append(in.Own, NodeAddrs{node, own})
	}

	f.network = AssignCIDRs(in)
	f.network.Plain = f.network.Source == PodCIDRs &&
		maps.EqualFunc(f.network.Nodes, in.Declared[PodCIDRs], func(a, b []netip.Prefix) bool {
			return slices.Equal(a, address.Merge(b))
		})
	f.index = newNodeIndex(f.network.Nodes)
	f.stale = false
	return f.network
}
