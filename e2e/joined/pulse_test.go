package joined

import (
	"net"
	"time"
)

const (
	// outageAtMost is how long the way may be gone when the active gateway dies.
	outageAtMost = 1500 * time.Millisecond
	// outageAtLeast is less than the others need to notice that its node is dead.
	outageAtLeast = 200 * time.Millisecond
	pulseEvery    = 20 * time.Millisecond
)

// pulses asks by UDP every 20 ms while the call lasts, and gives the longest time without an answer: how long the way was gone. A stream
// over TCP can hear nothing for up to twice as long, since its sender waits twice as long before each further try (RFC 6298).
func (c call) pulses() time.Duration {
	conn, err := net.Dial("udp", c.To.String())
	if err != nil {
		return c.For
	}
	defer conn.Close()
	last := time.Now()
	end := last.Add(c.For)
	_ = conn.SetDeadline(end)
	go func() {
		tick := time.NewTicker(pulseEvery)
		defer tick.Stop()
		for now := range tick.C {
			if _, err := conn.Write([]byte("x")); now.After(end) && err != nil {
				return
			}
		}
	}()
	longest := time.Duration(0)
	for buf := make([]byte, 1500); ; {
		_, err := conn.Read(buf)
		now := time.Now()
		if err == nil || !now.Before(end) {
			longest, last = max(longest, now.Sub(last)), now
		}
		if !now.Before(end) {
			return longest
		}
	}
}
