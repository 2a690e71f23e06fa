package gateway

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// knockTime is how long a node may take to answer for its processes: less than a gateway has to be silent before its slot is taken.
const knockTime = 200 * time.Millisecond

// A knock that took longer than it may was not waited for all the time: this process did not run itself, and may have missed the answer. It
// knocks again then, knocks times at most.
const knockLate, knocks = 10 * time.Millisecond, 3

// silent returns where the holders of slots listen that do not answer, or that the pool has just counted as dead. Who cannot take a slot need not
// know, and a cluster has many nodes.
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
	return out
}

// knock finds out whether a silent gateway is only slow. The kernel of its node accepts connections for a process that gets no time to run, and
// refuses them for one that has ended. A dead node says nothing.
func (r *run) knock(ctx context.Context, name string, at netip.AddrPort) {
	open := r.opens(ctx, at.String())
	r.mu.Lock()
	was, known := r.table.patient.slow[name]
	r.table.patient.slow[name] = open
	r.mu.Unlock()
	if (was || !known) && !open {
		signal(r.wake)
	}
}

func (r *run) opens(ctx context.Context, address string) bool {
	dial := func() (net.Conn, error) { return (&net.Dialer{Timeout: knockTime}).DialContext(ctx, "tcp", address) }
	if r.config.transport != nil {
		dial = func() (net.Conn, error) { return r.config.transport.DialTimeout(address, knockTime) }
	}
	return knocked(dial)
}

func knocked(dial func() (net.Conn, error)) bool {
	for range knocks {
		began := time.Now()
		conn, err := dial()
		if err == nil {
			_ = conn.Close()
			return true
		}
		if time.Since(began) < knockTime+knockLate {
			return false
		}
	}
	return false
}
