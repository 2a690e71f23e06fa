//go:build linux

package gateway

import (
	"net/netip"
	"time"
)

const (
	patienceFirst = time.Second
	patienceMost  = 8 * time.Second
	calmAfter     = 5 * time.Minute
)

// patience is how much longer than usual this node waits before it takes the slot of a gateway that is silent. A gateway whose node is
// overloaded can be silent for a moment: to take its slot, and to lose it again, costs more than to wait. So a false alarm doubles the
// time if it came although this node had waited so long, and after a while without one all is as before. It belongs to a table.
type patience struct {
	alarms int
	alarm  time.Time         // the last one
	from   map[string]uint32 // gateways whose slot this node took since they were silent → their sessions
	gone   map[string]gone   // holders of slots that were members
	slow   map[string]bool   // silent gateways that live, or whose first knock is under way
}

// gone is a member that did not say goodbye.
type gone struct {
	at      time.Time // since when it is silent
	session uint32
	listens netip.AddrPort
	lost    bool // this node had given it up itself
}

func newPatience() patience {
	return patience{from: map[string]uint32{}, gone: map[string]gone{}, slow: map[string]bool{}}
}

// more is the time beyond the usual.
func (p *patience) more(now time.Time) time.Duration {
	if p.alarms == 0 || now.Sub(p.alarm) >= calmAfter {
		return 0
	}
	return min(patienceFirst<<(p.alarms-1), patienceMost)
}

// with is more for one gateway: the most that there is for one that is known to be slow.
func (p *patience) with(name string, now time.Time) time.Duration {
	if p.slow[name] {
		return patienceMost
	}
	return p.more(now)
}

// falseAlarm notes that a gateway lost its slot though it lived. Several at a time come from the same busy moment.
func (p *patience) falseAlarm(now time.Time) {
	more := p.more(now)
	if more == 0 {
		p.alarms = 0
	} else if now.Sub(p.alarm) < more {
		return
	}
	p.alarms, p.alarm = min(p.alarms+1, 8), now
}

// left notes that the pool counts a member as dead.
func (p *patience) left(name string, m *member, now time.Time) {
	if m == nil || m.said.leaving || len(m.said.claims) == 0 {
		return
	}
	if m.misses > 0 {
		now = m.silent
	}
	p.gone[name] = gone{now, m.said.session, netip.AddrPortFrom(m.addr, m.port), m.lost}
}

// took notes whose slot this node took: one that is silent, or another with several slots, which is m.
func (p *patience) took(name string, m *member) {
	if g, ok := p.gone[name]; ok {
		p.from[name] = g.session
	} else if m != nil && m.lost {
		p.from[name] = m.said.session
	}
}

// heard is called when a member says something of itself.
func (p *patience) heard(name string, session uint32, now time.Time) {
	delete(p.gone, name)
	if was, ok := p.from[name]; ok {
		delete(p.from, name)
		if was == session { // else it had ended, and is back
			p.falseAlarm(now)
		}
	}
}

// mayReturn reports whether a holder that the pool counts as dead has been away for a moment only. The pool also gives up members that
// are only late, so the first knock is waited for.
func (p *patience) mayReturn(name string, now time.Time) bool {
	g, ok := p.gone[name]
	wait := p.with(name, now)
	if _, knocked := p.slow[name]; !knocked && !g.lost {
		wait = max(wait, patienceFirst)
	}
	return ok && now.Sub(g.at) < wait
}
