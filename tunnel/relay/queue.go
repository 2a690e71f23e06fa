//go:build linux

package relay

import (
	"sync"
	"sync/atomic"
)

// queueLength is the capacity of a queue in datagrams: about 40 ms at 100 Mb/s. A longer queue would only add latency;
// TCP inside the tunnel adapts to drops.
const queueLength = 384

// queue buffers datagrams for a stream. When it is full it drops the oldest, because only the newest handshake is
// useful. It is safe for concurrent use.
type queue struct {
	c       chan []byte
	pool    sync.Pool
	dropped atomic.Uint64
}

func newQueue() *queue {
	return &queue{c: make(chan []byte, queueLength), pool: sync.Pool{New: func() any { return new([maxDatagram]byte) }}}
}

// put copies a datagram into the queue. It does not block.
func (q *queue) put(datagram []byte) {
	buf := q.pool.Get().(*[maxDatagram]byte)
	item := buf[:copy(buf[:], datagram)]
	for {
		select {
		case q.c <- item:
			return
		default:
		}

		select {
		case oldest := <-q.c:
			q.dropped.Add(1)
			q.free(oldest)
		default:
		}
	}
}

// free returns a buffer that was received from c to the pool.
func (q *queue) free(item []byte) { q.pool.Put((*[maxDatagram]byte)(item[:maxDatagram])) }
