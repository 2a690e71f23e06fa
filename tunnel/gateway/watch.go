//go:build linux

package gateway

import (
	"slices"
	"time"
)

const (
	pingEvery = 120 * time.Millisecond // more than the timeout of a ping
	signEvery = 200 * time.Millisecond // says the holder of a slot that it lives
	freshFor  = signEvery * 5 / 4
	askAfter  = 2 // misses, before others are asked
	lostAfter = 4 // misses
	sparedFor = 500 * time.Millisecond
	latePing  = 2 * probeTimeout // the ping did not wait for an answer but for this process to run
	asked     = 3                // members
)

// watched returns the members whose absence this node must notice faster than the pool does: the holders of slots,
// when it could take them.
func (t *table) watched() []string {
	if !t.isGateway(t.self) {
		return nil
	}
	var names []string
	for name, m := range t.members {
		if len(m.said.claims) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// quiet returns those of the watched who are to be pinged: they have given no sign of life for a moment, or never do, like those of early versions.
// Where the sign was missed in time, that counts like a ping without answer.
func (t *table) quiet(now time.Time, inTime bool) []string {
	return slices.DeleteFunc(t.watched(), func(name string) bool {
		m := t.members[name]
		if now.Sub(m.sign) < freshFor {
			return true
		}
		if inTime && m.misses == 0 && now.Sub(m.sign) < 2*freshFor {
			m.misses, m.silent = 1, m.sign
		}
		return false
	})
}

// signed notes that a member has given a sign of life, and reports whether it was thought to be lost.
func (t *table) signed(name string, now time.Time) (wasLost bool) {
	m, ok := t.members[name]
	if !ok {
		return false
	}
	wasLost, m.sign = m.lost, now
	t.pinged(name, true, now)
	return wasLost
}

// watchers returns the members that want signs of life from this node.
func (t *table) watchers() []string {
	var names []string
	for name := range t.members {
		if len(t.own) > 0 && t.isGateway(name) {
			names = append(names, name)
		}
	}
	return names
}

// pinged notes whether a member has answered a ping, and reports whether others are to be asked about it.
func (t *table) pinged(name string, answered bool, now time.Time) (ask bool) {
	m, ok := t.members[name]
	if !ok {
		return false
	}
	if answered {
		m.misses, m.lost = 0, false
		delete(t.patient.slow, name)
		return false
	}
	if m.misses == 0 {
		m.silent = now
	}
	m.misses++
	m.lost = m.misses >= lostAfter && now.Sub(m.spared) >= sparedFor && now.Sub(m.silent) >= t.patient.with(name, now)
	return m.misses >= askAfter
}

// vouched notes that somebody else reaches a member.
func (t *table) vouched(name string, now time.Time) {
	if m, ok := t.members[name]; ok {
		m.spared, m.lost = now, false
	}
}

// neighbours returns up to n members that may be asked about another, gateways last: they ask themselves.
func (t *table) neighbours(about string, n int) []string {
	var names, gateways []string
	for name, m := range t.members {
		switch {
		case name == about || m.lost || m.misses > 0:
		case t.isGateway(name):
			gateways = append(gateways, name)
		default:
			names = append(names, name)
		}
	}
	names = append(names, gateways...)
	return names[:min(n, len(names))]
}
