//go:build linux

package gateway

import (
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// knockTime is how long a node may take to answer for its processes: less than a gateway has to be silent before its slot is taken.
const knockTime = 200 * time.Millisecond

// silent returns where the holders of slots listen that do not answer, or that the pool has just counted as dead. It marks them as slow until
// their first knock has ended. A node that cannot take a slot gets none: it need not know, and a cluster has many nodes.
func (t *table) silent(now time.Time) map[string]netip.AddrPort {
	out := map[string]netip.AddrPort{}
	if !t.isGateway(t.self) {
		return out
	}
	for _, name := range t.watched() {
		if m := t.members[name]; m.misses > 0 {
			out[name] = netip.AddrPortFrom(m.addr, m.port)
		}
	}
	for name, g := range t.patient.gone {
		if now.Sub(g.at) < patienceMost {
			out[name] = g.listens
		}
	}
	for name := range out {
		if _, knocked := t.patient.slow[name]; !knocked {
			t.patient.slow[name] = true
		}
	}
	return out
}

// knock finds out whether a silent gateway is only slow. The kernel of its node accepts connections for a process that gets no time to run, and
// refuses them for one that has ended. A dead node says nothing.
func (r *run) knock(name string, at netip.AddrPort) {
	open := r.config.opens(at)
	r.mu.Lock()
	was, known := r.table.patient.slow[name]
	r.table.patient.slow[name] = open
	r.mu.Unlock()
	if (was || !known) && !open {
		signal(r.wake)
	}
}

// opens reports whether a connection comes about within knockTime. The kernel does the waiting, and has the last word: with a deadline of package
// net, a process that gets little time to run itself would give up although the answer is there.
func opens(at netip.AddrPort) bool {
	addr := at.Addr().Unmap()
	family, to := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: addr.As16(), Port: int(at.Port())})
	if addr.Is4() {
		family, to = unix.AF_INET, &unix.SockaddrInet4{Addr: addr.As4(), Port: int(at.Port())}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	if err := unix.Connect(fd, to); !errors.Is(err, unix.EINPROGRESS) {
		return err == nil
	}
	for end := time.Now().Add(knockTime); ; {
		socket := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		ready, err := unix.Poll(socket, int(max(time.Until(end), 0).Milliseconds()))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || ready == 0 {
			return false
		}
		failure, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR)
		return err == nil && failure == 0
	}
}
