//go:build linux

package probe

import (
	"container/heap"
	"net/netip"
	"time"
)

// entry is a target and its probing state.
type entry struct {
	target   Target
	to       netip.AddrPort
	machine  stateMachine
	last     State // as of the last syncEntry, without Since
	since    time.Time
	nextTick time.Duration
	index    int // in the queue
}

func (e *entry) state() State {
	s := e.machine.state()
	s.Since = e.since
	return s
}

func (e *entry) family() int { return family(e.target.Local) }

// appendPackets appends messages to out as packets addressed to the target.
func (e *entry) appendPackets(messages []message, out []packet) []packet {
	for _, m := range messages {
		out = append(out, packet{local: e.target.Local, remote: e.to, message: m})
	}
	return out
}

// family is 0 for IPv4, 1 for IPv6.
func family(a netip.Addr) int {
	if a.Is4() {
		return 0
	}
	return 1
}

// queue is a min-heap of entries, ordered by nextTick.
type queue []*entry

var _ heap.Interface = (*queue)(nil)

func (q queue) Len() int           { return len(q) }
func (q queue) Less(a, b int) bool { return q[a].nextTick < q[b].nextTick }

func (q queue) Swap(a, b int) {
	q[a], q[b] = q[b], q[a]
	q[a].index = a
	q[b].index = b
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	e := x.(*entry)
	e.index = len(*q)
	*q = append(*q, e)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	return e
}
