//go:build linux

package probe

import (
	"time"

	"github.com/spillway-dev/spillway/tunnel"
)

const (
	helloInterval        = 250 * time.Millisecond
	maxRepliesPerTarget  = 200  // per second
	maxUntargetedReplies = 1000 // per second
)

// responder is the state machine of the side that replies. It adopts the initiator's view of the path for as long as
// requests arrive. It is pure: callers pass the time. It is not safe for concurrent use.
type responder struct {
	target           Target
	nonce, peerNonce uint64
	lastSeq          uint32
	view             State
	lastRequest      time.Duration // time of the last trusted request
	timeout          time.Duration // time without requests after which the path is down
	receiving        bool          // requests are arriving
	nextHello        time.Duration
	replyLimiter     tokenBucket
}

func newResponder(t Target, nonce uint64, now time.Duration) *responder {
	r := &responder{target: t, nonce: nonce, lastRequest: now, nextHello: now + time.Duration(nonce%100)*time.Millisecond}
	r.view.MTU = tunnel.BaseMTU
	r.view.Undecided = true
	return r
}

func (r *responder) setTarget(_ time.Duration, t Target) { r.target = t }

func (r *responder) next() time.Duration {
	if r.receiving {
		return r.lastRequest + r.timeout
	}
	return r.nextHello
}

func (r *responder) tick(now time.Duration, out []message) []message {
	if r.receiving && now >= r.lastRequest+r.timeout {
		r.receiving = false
		r.nextHello = now
		r.view.Up = false
		r.view.LargeLost = false
		r.view.LossPercent = 100
	}

	if !r.receiving && now >= r.nextHello {
		r.nextHello = now + helloInterval
		out = append(out, message{kind: kindHello, size: r.minPacketSize(), maxMTU: r.target.MaxMTU, nonce: r.nonce, echo: r.peerNonce})
		if now >= r.lastRequest+initialTimeout+failureThreshold*downInterval {
			r.view.Undecided = false
		}
	}
	return out
}

func (r *responder) minPacketSize() int {
	if r.target.Remote.Is4() {
		return headerSize + overheadIP4
	}
	return headerSize + overheadIP6
}

func (r *responder) receive(now time.Duration, m message, out []message) []message {
	if m.kind != kindRequest {
		return out
	}
	if m.echo == r.nonce {
		r.adoptView(now, m)
	}
	if !r.replyLimiter.allow(now, maxRepliesPerTarget) {
		return out
	}

	reply := newReply(m)
	reply.nonce = r.nonce
	reply.maxMTU = r.target.MaxMTU
	reply.mtu = r.view.MTU
	reply.loss = uint8(r.view.LossPercent)
	if r.view.Up {
		reply.flags |= flagUp
	}
	return append(out, reply)
}

// adoptView adopts the view in a request that echoes this responder's nonce.
func (r *responder) adoptView(now time.Duration, m message) {
	if m.nonce != r.peerNonce {
		r.peerNonce = m.nonce
		r.lastSeq = 0
	}
	if m.seq <= r.lastSeq {
		return
	}

	r.lastSeq = m.seq
	if m.flags&flagUndecided != 0 {
		return // the initiator just started, so the current view is more accurate
	}

	r.lastRequest = now
	r.timeout = max(m.wait, suspectInterval)
	r.receiving = true
	r.view.Undecided = false
	r.view.Up = m.flags&flagUp != 0
	r.view.Ever = r.view.Ever || r.view.Up
	r.view.LargeLost = m.flags&flagLargeLost != 0
	r.view.RTT = m.rtt
	r.view.LossPercent = int(m.loss)
	r.view.PeerMTU = m.maxMTU
	if m.mtu > 0 {
		r.view.MTU = m.mtu
	}
}

func (r *responder) state() State { return r.view }

func (r *responder) handleTooBig(time.Duration, message) {}

func (r *responder) handleStall() {}
