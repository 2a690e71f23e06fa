//go:build linux

package gateway

import (
	"slices"
	"time"
)

const (
	pingInterval          = 120 * time.Millisecond // longer than probeTimeout
	heartbeatInterval     = 200 * time.Millisecond
	heartbeatTimeout      = heartbeatInterval * 5 / 4
	indirectPingThreshold = 2 // misses before indirect pings are requested
	lostThreshold         = 4 // misses before a member is lost
	indirectAckTTL        = 500 * time.Millisecond
	stalledPingThreshold  = 2 * probeTimeout // a ping that takes longer means that this process was stalled
	indirectPingFanout    = 3                // members
)

// monitored returns the members whose failure this node must detect faster than memberlist does: the slot holders, if
// this node is a gateway.
func (t *slotTable) monitored() []string {
	if !t.isGateway(t.self) {
		return nil
	}
	var names []string
	for name, m := range t.members {
		if len(m.announced.claims) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// restartMonitoring forgets the pings and heartbeats of a member that has taken a slot. Only holders are monitored, so
// a member that was lost as a holder would otherwise still count as lost, and lose the slot again at once.
func (t *slotTable) restartMonitoring(name string, now time.Time) {
	if m, ok := t.members[name]; ok {
		m.lastHeartbeat = time.Time{}
		t.recordPing(name, true, now)
	}
}

// pingTargets returns the monitored members whose heartbeat is overdue, including those of chart 0.2, which send none. If the
// caller runs on schedule, a heartbeat that has just become overdue counts as a missed ping.
func (t *slotTable) pingTargets(now time.Time, onSchedule bool) []string {
	return slices.DeleteFunc(t.monitored(), func(name string) bool {
		m := t.members[name]
		if now.Sub(m.lastHeartbeat) < heartbeatTimeout {
			return true
		}
		if onSchedule && m.misses == 0 && now.Sub(m.lastHeartbeat) < 2*heartbeatTimeout {
			m.misses = 1
			m.silentSince = m.lastHeartbeat
		}
		return false
	})
}

// recordHeartbeat records a member's heartbeat and reports whether the member was marked as lost.
func (t *slotTable) recordHeartbeat(name string, now time.Time) (wasLost bool) {
	m, ok := t.members[name]
	if !ok {
		return false
	}
	wasLost = m.lost
	m.lastHeartbeat = now
	t.recordPing(name, true, now)
	return wasLost
}

// heartbeatTargets returns the other gateways if this node holds a slot.
func (t *slotTable) heartbeatTargets() []string {
	var names []string
	for name := range t.members {
		if len(t.own) > 0 && t.isGateway(name) {
			names = append(names, name)
		}
	}
	return names
}

// recordPing records the result of a ping and reports whether to request indirect pings.
func (t *slotTable) recordPing(name string, answered bool, now time.Time) (indirect bool) {
	m, ok := t.members[name]
	if !ok {
		return false
	}

	if answered {
		m.misses = 0
		m.lost = false
		delete(t.backoff.slow, name)
		return false
	}

	if m.misses == 0 {
		m.silentSince = now
	}

	m.misses++
	m.lost = m.misses >= lostThreshold && now.Sub(m.lastIndirectAck) >= indirectAckTTL &&
		now.Sub(m.silentSince) >= t.backoff.delayFor(name, now)
	return m.misses >= indirectPingThreshold
}

// recordIndirectAck records that another member reached the named member.
func (t *slotTable) recordIndirectAck(name string, now time.Time) {
	if m, ok := t.members[name]; ok {
		m.lastIndirectAck = now
		m.lost = false
	}
}

// responsiveMembers returns up to n responsive members other than exclude. Gateways come last, because they send their
// own pings.
func (t *slotTable) responsiveMembers(exclude string, n int) []string {
	var names, gateways []string
	for name, m := range t.members {
		switch {
		case name == exclude || m.lost || m.misses > 0:
		case t.isGateway(name):
			gateways = append(gateways, name)
		default:
			names = append(names, name)
		}
	}

	names = append(names, gateways...)
	return names[:min(n, len(names))]
}
