package podnet

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/internal/address"
	"github.com/spillway-dev/spillway/internal/podstatus"
)

// Finder keeps what is known of nodes and pods. Make it with NewFinder. Safe for concurrent use; nothing of it blocks.
type Finder struct {
	changed func()

	mu       sync.Mutex
	nodes    map[string][]netip.Addr // guarded by mu; real ones, by name: their own addresses
	seats    map[types.UID]taken     // guarded by mu; of pods with a network of their own
	order    int                     // guarded by mu; of the seat that was taken last
	declared map[Source]map[string]map[string][]netip.Prefix
	network  Network // guarded by mu; as divided last
	where    owners  // guarded by mu; of network
	stale    bool    // guarded by mu
}

// taken is a seat, and when it was.
type taken struct {
	Seat
	order int
}

// NewFinder returns a Finder that knows nothing. changed is called when Network gives something else.
func NewFinder(changed func()) *Finder {
	return &Finder{
		changed: changed, nodes: map[string][]netip.Addr{}, seats: map[types.UID]taken{}, stale: true,
		declared: map[Source]map[string]map[string][]netip.Prefix{},
	}
}

// SetNode takes a real node as it is; nil: it is gone.
func (f *Finder) SetNode(name string, node *corev1.Node) {
	var own []netip.Addr
	says := map[Source][]netip.Prefix{PodCIDRs: nil, OVN: nil}
	if node != nil {
		for _, a := range node.Status.Addresses {
			if addr, err := netip.ParseAddr(a.Address); err == nil {
				own = append(own, addr)
			}
		}
		maps.Copy(says, ofNode(node))
	}
	f.mu.Lock()
	_, known := f.nodes[name]
	different := known != (node != nil)
	if node == nil {
		delete(f.nodes, name)
	} else {
		f.nodes[name] = own
	}
	for source, parts := range says {
		different = f.declare(source, name, name, parts) || different
	}
	f.mark(different)
}

// SetObject takes what one object of a network plug-in says; no node: it is gone, or says nothing.
func (f *Finder) SetObject(source Source, object, node string, parts []netip.Prefix) {
	f.mu.Lock()
	f.mark(f.declare(source, object, node, parts))
}

// declare notes the ranges that an object gives a node, and says whether that is new. mu is held.
func (f *Finder) declare(source Source, object, node string, parts []netip.Prefix) bool {
	if f.declared[source] == nil {
		f.declared[source] = map[string]map[string][]netip.Prefix{}
	}
	before, objects := f.declared[source][object], f.declared[source]
	if node == "" || len(parts) == 0 {
		delete(objects, object)
		return before != nil
	}
	if slices.Equal(before[node], parts) {
		return false
	}
	objects[object] = map[string][]netip.Prefix{node: parts}
	return true
}

// SetPod takes a pod as it is; nil: it is gone. One whose address is where it is expected changes nothing.
func (f *Finder) SetPod(uid types.UID, pod *corev1.Pod) {
	f.mu.Lock()
	if pod == nil || pod.Spec.HostNetwork || pod.Spec.NodeName == "" || podstatus.IsTerminal(pod) {
		delete(f.seats, uid) // that its address is free matters when another node has it
		f.mu.Unlock()
		return
	}
	seat := Seat{Node: pod.Spec.NodeName}
	for _, ip := range pod.Status.PodIPs {
		if a, err := netip.ParseAddr(ip.IP); err == nil {
			seat.Addrs = append(seat.Addrs, a)
		}
	}
	if len(seat.Addrs) == 0 {
		f.mu.Unlock()
		return
	}
	if slices.Equal(f.seats[uid].Addrs, seat.Addrs) {
		f.mu.Unlock()
		return
	}
	f.order++
	f.seats[uid] = taken{seat, f.order}
	_, real := f.nodes[seat.Node]
	f.mark(real && slices.ContainsFunc(seat.Addrs, func(a netip.Addr) bool { return f.where.find(a) != seat.Node }))
}

// mark ends a change: mu is held, and is not any more.
func (f *Finder) mark(different bool) {
	tell := different && !f.stale
	f.stale = f.stale || different
	f.mu.Unlock()
	if tell {
		f.changed()
	}
}

// Network is where pods are now. Its maps are shared: do not change them.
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
			for node, parts := range object {
				if _, real := f.nodes[node]; real {
					in.Declared[source][node] = append(in.Declared[source][node], parts...)
				}
			}
		}
	}
	for _, seat := range slices.SortedFunc(maps.Values(f.seats), func(a, b taken) int { return a.order - b.order }) {
		if _, real := f.nodes[seat.Node]; real {
			in.Seats = append(in.Seats, seat.Seat)
		}
	}
	for node, own := range f.nodes {
		in.Own = append(in.Own, Seat{node, own})
	}
	f.network = Divide(in)
	f.network.Plain = f.network.Source == PodCIDRs && maps.EqualFunc(f.network.Nodes, in.Declared[PodCIDRs], func(a, b []netip.Prefix) bool {
		return slices.Equal(a, address.Merge(b))
	})
	f.where, f.stale = ownersOf(f.network.Nodes), false
	return f.network
}
