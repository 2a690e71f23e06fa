//go:build linux

package device

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Refused counts the packets that a device dropped since it was opened, by reason. For a kernel device, counting starts
// when the link is created or CountArrivals is called.
type Refused struct {
	// Handshakes counts handshakes that are replayed, forged or from an unknown key, and packets that are not
	// WireGuard. A kernel device cannot tell these apart and counts them under Data.
	Handshakes uint64
	// Sources counts packets whose source is outside the allowed IPs of the peer that sent them.
	Sources uint64
	// Data counts data packets that are replayed, forged or of an unknown session. A few are normal after either side
	// restarts, while the other still uses the old session. Both implementations drop them silently, so the count is
	// packets received minus packets delivered, and lags by two seconds.
	Data uint64
}

// Refused returns the counters. They are zero if the link is gone.
func (d *Device) Refused() Refused {
	if d.kernel {
		return d.kernelRefused(time.Now())
	}
	return d.drops.read(time.Now())
}

// dropCounters tracks the packets that a device drops.
type dropCounters struct {
	received, accepted  atomic.Uint64 // data packets received; those delivered or counted elsewhere
	handshakes, sources atomic.Uint64
	minGap              atomic.Uint64 // 1 + the minimum of received-accepted in this window; 0: no sample

	mu          sync.Mutex
	data        uint64    // guarded by mu; the last result of dataDrops
	base        uint64    // guarded by mu; the count before the last restart
	windowStart time.Time // guarded by mu
}

// sampleWindow is the period over which the gap between received and accepted packets is sampled. At its minimum, no
// packet is assumed to be in flight inside the device.
const sampleWindow = 2 * time.Second

// sample records the number of packets received but not accepted. Some of them may still be in flight.
func (r *dropCounters) sample() {
	accepted := r.accepted.Load() // load before received, so that the gap is never too small
	r.observeGap(r.received.Load() - accepted)
}

func (r *dropCounters) observeGap(gap uint64) {
	for {
		current := r.minGap.Load()
		if (current != 0 && current <= gap+1) || r.minGap.CompareAndSwap(current, gap+1) {
			return
		}
	}
}

func (r *dropCounters) read(now time.Time) Refused {
	r.sample()
	return Refused{Handshakes: r.handshakes.Load(), Sources: r.sources.Load(), Data: r.dataDrops(now)}
}

// dataDrops returns the number of packets that stayed missing for a whole sampleWindow. It never decreases.
func (r *dropCounters) dataDrops(now time.Time) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.windowStart.IsZero() {
		r.windowStart = now
	}
	if now.Sub(r.windowStart) >= sampleWindow {
		r.data = max(r.data, r.base+r.minGap.Swap(0)-1)
		r.windowStart = now
	}
	return r.data
}

// restart keeps the count so far, and measures the gap from zero again.
func (r *dropCounters) restart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.base = r.data
	r.windowStart = time.Time{}
	r.minGap.Store(0)
}

// countLogMessage counts packets by wireguard-go's log messages, which are the only signal that it gives.
// TestRefused_EachReasonIsCounted fails if their wording changes.
func (r *dropCounters) countLogMessage(format string, _ ...any) {
	switch {
	case strings.HasSuffix(format, "Receiving keepalive packet"):
		r.accepted.Add(1)
	case strings.Contains(format, "disallowed source address"):
		r.sources.Add(1)
		r.accepted.Add(1)
	case strings.HasPrefix(format, "Received packet with invalid mac1"), strings.HasPrefix(format, "Received invalid initiation"),
		strings.HasPrefix(format, "Received invalid response"), strings.HasPrefix(format, "Received message with unknown type"):
		r.handshakes.Add(1)
	}
}
