//go:build linux

package gateway

import (
	"bytes"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Memberlist timing. In a pool of three, a killed member is detected after 0.8–1.2 s.
const (
	probeInterval = 200 * time.Millisecond
	probeTimeout  = 100 * time.Millisecond
	// Each gossip round wakes an idle agent. Slot changes and leave notices are sent without waiting for it.
	gossipInterval = 200 * time.Millisecond
	packetSize     = 1200 // fits the minimum IPv6 MTU
)

func (p *Pool) memberlistConfig(tr memberlist.Transport) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = p.config.Node
	c.BindAddr = p.config.Addr.String()
	c.AdvertiseAddr = p.config.Addr.String()
	c.BindPort = int(p.config.Port)
	c.AdvertisePort = int(p.config.Port)
	c.ProbeInterval = probeInterval
	c.ProbeTimeout = probeTimeout
	c.GossipInterval = gossipInterval
	c.SuspicionMult = 3
	c.SuspicionMaxTimeoutMult = 1
	c.AwarenessMaxMultiplier = 2
	c.TCPTimeout = 2 * time.Second
	c.PushPullInterval = 15 * time.Second
	c.UDPBufferSize = packetSize
	c.EnableCompression = false
	c.SecretKey = p.config.Key
	c.DeadNodeReclaimTime = time.Nanosecond // a dead member may rejoin from another address
	c.Transport = tr
	c.LogOutput = logWriter{p.log.Named("memberlist"), p.sampledLog}

	d := delegate{p}
	c.Delegate = d
	c.Events = d
	c.Conflict = d
	return c
}

// delegate receives memberlist's callbacks, which run under memberlist's lock.
type delegate struct{ pool *Pool }

// NodeMeta implements [memberlist.Delegate].
func (d delegate) NodeMeta(int) []byte {
	defer d.pool.recovery.Recover()
	d.pool.mu.Lock()
	defer d.pool.mu.Unlock()
	return d.pool.table.announce().encode()
}

// NotifyMsg implements [memberlist.Delegate].
func (d delegate) NotifyMsg(b []byte) {
	defer d.pool.recovery.Recover()
	msg, err := decodeMessage(b)
	if err != nil {
		d.pool.log.Debug("invalid message in gateway pool", zap.Error(err))
		return
	}

	switch msg.kind {
	case msgAnnouncement:
		d.handleAnnouncement(msg.from, msg.announcement)
	case msgPingRequest:
		select {
		case d.pool.pingRequests <- msg:
		default: // dropping is safe: the request is repeated, and sent to other members too
		}
	case msgPingAck:
		d.pool.updateTable(func(t *slotTable, now time.Time) { t.recordIndirectAck(msg.target, now) })
	case msgHeartbeat:
		d.pool.mu.Lock()
		defer d.pool.mu.Unlock()
		if wasLost := d.pool.table.recordHeartbeat(msg.from, time.Now()); wasLost {
			signal(d.pool.wake)
		}
	}
}

// GetBroadcasts implements [memberlist.Delegate].
func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements [memberlist.Delegate]. It returns the last known holder of each slot, so that new members
// continue from its epoch.
func (d delegate) LocalState(bool) []byte {
	defer d.pool.recovery.Recover()
	d.pool.mu.Lock()
	defer d.pool.mu.Unlock()
	return encodeHolders(d.pool.table.latest[:])
}

// MergeRemoteState implements [memberlist.Delegate].
func (d delegate) MergeRemoteState(b []byte, _ bool) {
	defer d.pool.recovery.Recover()
	holders, err := decodeHolders(b)
	if err != nil {
		d.pool.log.Debug("invalid remote state in gateway pool", zap.Error(err))
		return
	}

	d.pool.updateTable(func(t *slotTable, now time.Time) {
		t.synced = true
		for slot, h := range holders {
			t.observe(slot, h, now)
		}
	})
}

// NotifyJoin implements [memberlist.EventDelegate].
func (d delegate) NotifyJoin(n *memberlist.Node) {
	defer d.pool.recovery.Recover()
	if n.Name == d.pool.config.Node {
		return
	}
	addr, _ := netip.AddrFromSlice(n.Addr)
	d.pool.updateTable(func(t *slotTable, now time.Time) {
		t.join(n.Name, member{addr: addr.Unmap(), port: n.Port, joinedAt: now})
	})
	d.handleAnnouncement(n.Name, n.Meta)
}

// NotifyUpdate implements [memberlist.EventDelegate].
func (d delegate) NotifyUpdate(n *memberlist.Node) {
	defer d.pool.recovery.Recover()
	d.handleAnnouncement(n.Name, n.Meta)
}

// NotifyLeave implements [memberlist.EventDelegate].
func (d delegate) NotifyLeave(n *memberlist.Node) {
	defer d.pool.recovery.Recover()
	d.pool.updateTable(func(t *slotTable, now time.Time) { t.leave(n.Name, now) })
}

// NotifyConflict implements [memberlist.ConflictDelegate].
func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	defer d.pool.recovery.Recover()
	d.pool.sampledLog.Warn("duplicate node name in gateway pool; the second node is rejected while the first is alive",
		zap.String("node", existing.Name), zap.String("address", existing.Address()), zap.String("other", other.Address()))
}

func (d delegate) handleAnnouncement(name string, meta []byte) {
	if name == d.pool.config.Node {
		return
	}
	a, err := decodeAnnouncement(meta)
	if err != nil {
		d.pool.log.Debug("invalid announcement in gateway pool", zap.String("node", name), zap.Error(err))
		return
	}
	d.pool.updateTable(func(t *slotTable, now time.Time) { t.recordAnnouncement(name, a, now) })
}

// logWriter forwards memberlist's log to zap. Most lines are logged at debug level, because memberlist reports routine
// events, such as a lost member, as errors.
type logWriter struct{ log, sampledLog *zap.Logger }

// Write implements io.Writer.
func (w logWriter) Write(line []byte) (int, error) {
	text := bytes.TrimSpace(line)
	if start := bytes.IndexByte(text, '['); start >= 0 { // skip the timestamp
		text = text[start:]
	}
	if bytes.HasPrefix(text, []byte("[ERR]")) && bytes.Contains(text, []byte("ecrypt")) {
		w.sampledLog.Warn("cannot decrypt message in gateway pool; the sender may use a different key", zap.ByteString("line", text))
	} else if entry := w.log.Check(zapcore.DebugLevel, "memberlist log"); entry != nil {
		entry.Write(zap.ByteString("line", text))
	}
	return len(line), nil
}
