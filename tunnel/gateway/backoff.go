//go:build linux

package gateway

import (
	"net/netip"
	"time"
)

const (
	initialFailoverBackoff    = time.Second
	maxFailoverBackoff        = 8 * time.Second
	failoverBackoffResetAfter = 5 * time.Minute
)

// failoverBackoff is the extra time that this node waits before it takes the slot of a silent gateway. A gateway on an
// overloaded node can be silent briefly, and moving its slot back and forth costs more than waiting. A false alarm that
// occurs despite the current delay doubles it. The delay is reset after failoverBackoffResetAfter without a false
// alarm. A failoverBackoff is owned by a slotTable.
type failoverBackoff struct {
	falseAlarms    int
	lastFalseAlarm time.Time
	takenFrom      map[string]uint32     // sessions of the silent gateways whose slot this node took
	dead           map[string]deadMember // slot holders that memberlist declared dead
	slow           map[string]bool       // silent gateways whose last TCP probe succeeded or whose first is in flight
}

// deadMember is a member that disappeared without announcing that it was leaving.
type deadMember struct {
	silentSince time.Time
	session     uint32
	addr        netip.AddrPort
	lost        bool // this node had already marked it as lost
}

func newFailoverBackoff() failoverBackoff {
	return failoverBackoff{takenFrom: map[string]uint32{}, dead: map[string]deadMember{}, slow: map[string]bool{}}
}

// delay returns the current extra wait.
func (b *failoverBackoff) delay(now time.Time) time.Duration {
	if b.falseAlarms == 0 || now.Sub(b.lastFalseAlarm) >= failoverBackoffResetAfter {
		return 0
	}
	return min(initialFailoverBackoff<<(b.falseAlarms-1), maxFailoverBackoff)
}

// delayFor returns the extra wait for one gateway, which is the maximum if the gateway is known to be slow.
func (b *failoverBackoff) delayFor(name string, now time.Time) time.Duration {
	if b.slow[name] {
		return maxFailoverBackoff
	}
	return b.delay(now)
}

// recordFalseAlarm records that a live gateway lost its slot. False alarms within the current delay count once, because
// they have the same cause.
func (b *failoverBackoff) recordFalseAlarm(now time.Time) {
	delay := b.delay(now)
	if delay == 0 {
		b.falseAlarms = 0
	} else if now.Sub(b.lastFalseAlarm) < delay {
		return
	}
	b.falseAlarms = min(b.falseAlarms+1, 8)
	b.lastFalseAlarm = now
}

// recordDead records that memberlist declared a member dead.
func (b *failoverBackoff) recordDead(name string, m *member, now time.Time) {
	if m == nil || m.announced.leaving || len(m.announced.claims) == 0 {
		return
	}
	if m.misses > 0 {
		now = m.silentSince
	}
	b.dead[name] = deadMember{now, m.announced.session, netip.AddrPortFrom(m.addr, m.port), m.lost}
}

// recordTakeover records that this node took a slot from the named gateway; m is nil if it is no longer a member.
// Taking a slot from a responsive gateway is rebalancing and is not recorded.
func (b *failoverBackoff) recordTakeover(name string, m *member) {
	if dead, ok := b.dead[name]; ok {
		b.takenFrom[name] = dead.session
	} else if m != nil && m.lost {
		b.takenFrom[name] = m.announced.session
	}
}

// recordAnnouncement records that a member is alive. If this node took its slot, that was a false alarm.
func (b *failoverBackoff) recordAnnouncement(name string, session uint32, now time.Time) {
	delete(b.dead, name)
	if oldSession, ok := b.takenFrom[name]; ok {
		delete(b.takenFrom, name)
		if oldSession == session { // a new session means that the process really restarted
			b.recordFalseAlarm(now)
		}
	}
}

// mayReturn reports whether to keep waiting for a holder that memberlist declared dead. Memberlist also does that to
// members that are merely slow, so the first TCP probe is awaited.
func (b *failoverBackoff) mayReturn(name string, now time.Time) bool {
	dead, ok := b.dead[name]
	wait := b.delayFor(name, now)
	if _, probed := b.slow[name]; !probed && !dead.lost {
		wait = max(wait, initialFailoverBackoff)
	}
	return ok && now.Sub(dead.silentSince) < wait
}
