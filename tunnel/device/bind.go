//go:build linux

package device

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
)

var _ conn.Bind = (*bind)(nil)

// bind wraps wireguard-go's UDP sockets. It opens them in the right network namespace, counts packets, sends a batch
// unsegmented if it is too large for the path, and drops a source address that the node no longer has.
//
// One segment above the path MTU fails the whole batch, every time: ping works, but bulk TCP stalls. When the packets
// are sent separately, the kernel fragments them. wireguard-go watches routes to clear stale source addresses only for
// an unwrapped bind, so a send error is the signal here.
type bind struct {
	conn.Bind
	d *Device

	mu     sync.Mutex
	limits map[netip.Addr]segmentLimit // guarded by mu; usually empty
}

// segmentLimit records that a segmented send on a path failed.
type segmentLimit struct {
	size    int // bytes of the smallest packet that failed
	expires time.Time
}

// segmentLimitTTL is how long a segmentLimit applies. Trying again costs one failed system call.
const segmentLimitTTL = 10 * time.Second

func newBind(d *Device) *bind {
	return &bind{Bind: conn.NewStdNetBind(), d: d, limits: map[netip.Addr]segmentLimit{}}
}

// Open opens the sockets. On failure, such as a port in use, it schedules a retry, because wireguard-go would leave the
// device down.
func (b *bind) Open(port uint16) (fns []conn.ReceiveFunc, actual uint16, err error) {
	err = b.d.netNS.run(func() error {
		fns, actual, err = b.Bind.Open(port)
		return err
	})
	if err != nil {
		b.d.log.Warn("failed to open UDP port", zap.Uint16("port", port), zap.Error(err))
		b.d.wg.Go(b.reopen)
		return nil, 0, err
	}

	for i, receive := range fns {
		fns[i] = b.withCounting(receive)
	}
	return fns, actual, nil
}

// reopen brings the device up again after retryInterval, on a random port. The caller that configures the device
// notices that, sets the port again, and gets the error if the port is still in use.
func (b *bind) reopen() {
	select {
	case <-b.d.closing:
	case <-time.After(retryInterval):
		b.d.mu.Lock()
		user := b.d.userspace
		b.d.mu.Unlock()
		_ = user.Up() // Open logs an error
	}
}

func (b *bind) withCounting(receive conn.ReceiveFunc) conn.ReceiveFunc {
	return func(packets [][]byte, sizes []int, eps []conn.Endpoint) (int, error) {
		n, err := receive(packets, sizes, eps)
		data := uint64(0)
		for i := range n {
			if isData(packets[i][:sizes[i]]) {
				data++
			}
		}
		b.d.drops.received.Add(data)
		return n, err
	}
}

func isData(packet []byte) bool {
	return len(packet) >= device.MessageTransportSize && binary.LittleEndian.Uint32(packet) == device.MessageTransportType
}

func (b *bind) Send(bufs [][]byte, to conn.Endpoint) error {
	largest := 0
	for _, buf := range bufs {
		largest = max(largest, len(buf))
	}

	addr := to.DstIP()
	if b.exceedsSegmentLimit(addr, largest) {
		return b.Bind.Send(clipBuffers(bufs), to)
	}

	err := b.Bind.Send(bufs, to)
	switch {
	case errors.Is(err, syscall.EMSGSIZE), len(bufs) > 1 && errors.Is(err, syscall.EINVAL): // EINVAL before Linux 5.16
		b.setSegmentLimit(addr, largest)
		err = b.Bind.Send(clipBuffers(bufs), to)
	}
	if err != nil && isStaleSourceError(err) && to.SrcIP().IsValid() {
		if withoutSource, parseErr := b.ParseEndpoint(to.DstToString()); parseErr == nil {
			return b.Bind.Send(bufs, withoutSource)
		}
	}

	return err
}

// isStaleSourceError reports whether err may be caused by a source address or link that no longer exists.
func isStaleSourceError(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.ENODEV) ||
		errors.Is(err, syscall.ENETUNREACH)
}

// clipBuffers returns bufs without spare capacity. wireguard-go then cannot coalesce them into one segmented message,
// and sends them as separate datagrams in one system call.
func clipBuffers(bufs [][]byte) [][]byte {
	out := make([][]byte, len(bufs))
	for i, buf := range bufs {
		out[i] = buf[:len(buf):len(buf)]
	}
	return out
}

func (b *bind) exceedsSegmentLimit(to netip.Addr, size int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	if len(b.limits) == 0 {
		return false
	}

	limit, ok := b.limits[to]
	if ok && time.Now().After(limit.expires) {
		delete(b.limits, to)
		return false
	}
	return ok && size >= limit.size
}

func (b *bind) setSegmentLimit(to netip.Addr, size int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if limit, ok := b.limits[to]; ok {
		size = min(size, limit.size)
	} else {
		b.d.log.Debug("segments exceed the path MTU, sending unsegmented", zap.Stringer("to", to), zap.Int("bytes", size))
	}
	b.limits[to] = segmentLimit{size: size, expires: time.Now().Add(segmentLimitTTL)}
}
