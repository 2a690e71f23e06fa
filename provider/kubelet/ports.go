package kubelet

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"net"
	"sync"
	"syscall"
)

// portAllocator assigns ports to virtual nodes. It is safe for concurrent use.
type portAllocator struct {
	first uint16

	mu     sync.Mutex
	byNode map[string]uint16 // guarded by mu
}

func newPortAllocator(first uint16) *portAllocator {
	return &portAllocator{first: first, byNode: map[string]uint16{}}
}

// reserve records a node's previous port, so that the node gets it again and no other node takes it.
func (p *portAllocator) reserve(node string, port uint16) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byNode[node] = port
}

// release frees the port of a deleted node.
func (p *portAllocator) release(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byNode, node)
}

// listen binds the first of the node's candidate ports that is not in use.
func (p *portAllocator) listen(node string, bind func(port uint16) (net.Listener, error)) (net.Listener, uint16, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for port := range candidatePorts(p.first, p.byNode, node) {
		listener, err := bind(port)
		if err == nil {
			p.byNode[node] = port
			return listener, port, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, 0, err
		}
	}

	return nil, 0, fmt.Errorf("no free port at or above %d", p.first)
}

// candidatePorts yields the ports to try for a node: its previous port, then all unassigned ports from first upwards.
func candidatePorts(first uint16, byNode map[string]uint16, node string) iter.Seq[uint16] {
	return func(yield func(uint16) bool) {
		previous := byNode[node]
		taken := make(map[uint16]bool, len(byNode))
		for _, port := range byNode {
			taken[port] = true
		}

		if previous != 0 && !yield(previous) {
			return
		}

		for port := uint(first); port <= math.MaxUint16; port++ {
			if !taken[uint16(port)] && !yield(uint16(port)) {
				return
			}
		}
	}
}
