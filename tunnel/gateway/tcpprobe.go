//go:build linux

package gateway

import (
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// tcpProbeTimeout bounds a TCP probe. It is shorter than the time for which a gateway must be silent to lose its slot.
const tcpProbeTimeout = 200 * time.Millisecond

// tcpProbeTargets returns the addresses of the slot holders that miss pings or that memberlist recently declared dead.
// It marks each as slow until its first TCP probe completes. On a node that is not a gateway it returns none: such
// nodes cannot take a slot, and a cluster has many of them.
func (t *slotTable) tcpProbeTargets(now time.Time) map[string]netip.AddrPort {
	out := map[string]netip.AddrPort{}
	if !t.isGateway(t.self) {
		return out
	}

	for _, name := range t.monitored() {
		if m := t.members[name]; m.misses > 0 {
			out[name] = netip.AddrPortFrom(m.addr, m.port)
		}
	}

	for name, dead := range t.backoff.dead {
		if now.Sub(dead.silentSince) < maxFailoverBackoff {
			out[name] = dead.addr
		}
	}

	for name := range out {
		if _, probed := t.backoff.slow[name]; !probed {
			t.backoff.slow[name] = true
		}
	}
	return out
}

// recordTCPProbe records the result of a TCP probe. If no heartbeat of a holder has ever arrived, UDP may be closed
// between the gateways, and they would take the slot from each other forever. Such a holder is therefore not silent while
// it accepts connections and stays a member. Memberlist, which also pings over TCP, removes it if its process hangs.
func (t *slotTable) recordTCPProbe(name string, connected bool, now time.Time) {
	t.backoff.slow[name] = connected
	if m, ok := t.members[name]; ok && connected && m.lastHeartbeat.IsZero() {
		m.silentSince = now
	}
}

// tcpProbe checks whether a silent gateway is merely slow. Its kernel accepts connections if the process is starved of
// CPU, and refuses them if the process has exited. A dead node does not respond.
func (r *runner) tcpProbe(name string, target netip.AddrPort) {
	connected := r.config.canConnect(target)
	r.mu.Lock()
	wasSlow, known := r.table.backoff.slow[name]
	r.table.recordTCPProbe(name, connected, time.Now())
	r.mu.Unlock()
	if (wasSlow || !known) && !connected {
		signal(r.wake)
	}
}

// canConnect reports whether a TCP connection is established within tcpProbeTimeout. It waits in poll(2), because with
// a deadline of package net a CPU-starved caller would time out even though the connection succeeded.
func canConnect(target netip.AddrPort) bool {
	addr := target.Addr().Unmap()
	family := unix.AF_INET6
	to := unix.Sockaddr(&unix.SockaddrInet6{Addr: addr.As16(), Port: int(target.Port())})
	if addr.Is4() {
		family = unix.AF_INET
		to = &unix.SockaddrInet4{Addr: addr.As4(), Port: int(target.Port())}
	}

	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	if err := unix.Connect(fd, to); !errors.Is(err, unix.EINPROGRESS) {
		return err == nil
	}

	for deadline := time.Now().Add(tcpProbeTimeout); ; {
		socket := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		ready, err := unix.Poll(socket, int(max(time.Until(deadline), 0).Milliseconds()))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || ready == 0 {
			return false
		}

		errno, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR)
		return err == nil && errno == 0
	}
}
