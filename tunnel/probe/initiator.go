//go:build linux

package probe

import (
	"cmp"
	"time"

	"github.com/spillway-dev/spillway/tunnel"
)

// Probe timing. With an RTT below 50 ms, a dead path is detected within 1 + 0.1 + 4 × 0.1 s, and an outage shorter than
// half a second does not mark the path down.
const (
	idleInterval       = time.Second
	minIdleInterval    = 250 * time.Millisecond // on paths with a high RTT
	suspectInterval    = 100 * time.Millisecond
	downInterval       = 250 * time.Millisecond
	sampleInterval     = 5 * time.Second
	sampleDownInterval = time.Second
	// Idle requests are aligned to idleInterval, or to batchInterval on paths with a high RTT, because batches cost
	// less CPU.
	batchInterval        = 250 * time.Millisecond
	minTimeout           = 100 * time.Millisecond
	initialTimeout       = 600 * time.Millisecond
	maxTimeout           = time.Second
	minSilence           = 550 * time.Millisecond // from the first lost request to down; tolerates an RTT jump of that size
	failureThreshold     = 5
	successThreshold     = 2
	responderGracePeriod = 250 * time.Millisecond
	lateReplyWindow      = 5 * time.Second
	minHelloGap          = 50 * time.Millisecond
	smallProbePeriod     = 4 // rounds between small requests while the path is down

	searchRetryInterval = 50 * time.Millisecond
	searchAttempts      = 3
	searchPrecision     = 8 // bytes
	searchInterval      = 5 * time.Minute
)

// phase is the state of an initiator.
type phase uint8

const (
	down    phase = iota
	idle          // the path is healthy
	suspect       // a request timed out
)

// sentProbe is a request that awaits its reply.
type sentProbe struct {
	seq          uint32
	round        uint32
	size         int
	at, deadline time.Duration
	primary      bool // the first request of its round; its loss counts as a lost round
	search       bool
	lost         bool // the deadline has passed
	lossIndex    int  // index in the lossWindow, if lost
	ignoreLoss   bool // sent before the path came up or the responder changed
	ignoreRTT    bool // the process stalled while it was in flight
}

// initiator is the state machine of the side that sends requests. It is pure: callers pass the time. It is not safe for
// concurrent use.
type initiator struct {
	target           Target
	nonce, peerNonce uint64
	seq, round       uint32
	phase            phase
	decided          bool // the path is known to be up or down
	up, everUp       bool
	largeLost        bool
	mtu              int // the MTU in use; never below baseMTU
	peerMaxMTU       int // 0 if unknown
	sent             []sentProbe
	nextRound        time.Duration
	lastRound        time.Duration

	lostRounds, lostBase, lostFull int           // consecutive losses
	firstLost                      time.Duration // when the first of lostRounds was sent
	gotReply                       bool          // a reply arrived in this phase
	passedRounds                   int           // consecutive rounds with a reply of at least baseMTU
	lastPassedRound                uint32
	passedFull                     bool

	search       mtuSearch
	rtt          rttEstimator
	losses       lossWindow
	replyLimiter tokenBucket
}

func newInitiator(t Target, nonce uint64, now time.Duration) *initiator {
	i := &initiator{target: t, nonce: nonce, nextRound: now + time.Duration(nonce%100)*time.Millisecond, lastRound: now - minHelloGap}
	i.mtu = i.baseMTU()
	return i
}

// isSample reports whether the target is a sampled pair of nodes, which is probed at a fixed size.
func (i *initiator) isSample() bool { return i.target.Slot < 0 }

// maxMTU returns the largest packet size that both devices support.
func (i *initiator) maxMTU() int {
	own := i.target.MaxMTU
	own = cmp.Or(own, tunnel.BaseMTU)
	if i.peerMaxMTU > 0 {
		return min(own, i.peerMaxMTU)
	}
	return own
}

// baseMTU returns the packet size that must pass for the path to be up.
func (i *initiator) baseMTU() int {
	if i.isSample() {
		return i.maxMTU()
	}
	return min(tunnel.BaseMTU, i.maxMTU())
}

// setTarget updates the target, whose addresses must be unchanged.
func (i *initiator) setTarget(now time.Duration, t Target) {
	raised := t.MaxMTU > i.target.MaxMTU
	i.target = t
	i.clampMTU(now)
	if raised && !i.search.active {
		i.search.stop(now)
	}
}

// clampMTU keeps mtu between baseMTU and maxMTU.
func (i *initiator) clampMTU(now time.Duration) {
	switch {
	case i.isSample() && i.mtu != i.maxMTU():
		i.mtu = i.maxMTU()
		i.lostFull = 0
		i.lostBase = 0
		i.search.stop(now)
	case i.mtu > i.maxMTU(): // the larger packets passed as fragments, which proves nothing about whole ones
		i.mtu = i.baseMTU()
		i.lostFull = i.lostBase
		i.search.stop(now)
	}
	i.mtu = max(i.mtu, i.baseMTU())
}

// interval returns the time between requests while the path is healthy.
func (i *initiator) interval() time.Duration {
	if i.isSample() {
		return sampleInterval
	}
	return max(idleInterval-(i.rtt.timeout()-minTimeout), minIdleInterval)
}

// next returns when tick must be called again.
func (i *initiator) next() time.Duration {
	next := i.nextRound
	if i.phase == idle && (i.search.active || i.mtu < i.maxMTU()) && !i.isSample() {
		next = min(next, i.search.at)
	}

	for _, s := range i.sent {
		if !s.lost {
			next = min(next, s.deadline)
		}
	}

	if i.phase == suspect && i.lostRounds >= failureThreshold {
		next = min(next, i.firstLost+minSilence)
	}
	return next
}

// tick processes timeouts and appends the requests that are due to out.
func (i *initiator) tick(now time.Duration, out []message) []message {
	i.expire(now)
	i.evaluate(now)
	if now >= i.nextRound {
		out = i.sendRound(now, out)
	}
	if i.phase == idle && !i.isSample() {
		out = i.stepSearch(now, out)
	}
	return out
}

// sendRound appends the requests of one round to out.
func (i *initiator) sendRound(now time.Duration, out []message) []message {
	i.round++
	i.lastRound = now
	primary := true
	send := func(size int) {
		out = append(out, i.newRequest(now, sentProbe{size: size, primary: primary}))
		primary = false
	}
	switch i.phase {
	case idle:
		send(i.mtu)
		step := i.interval()
		if step < idleInterval {
			step = batchInterval
		}
		i.nextRound = max((now+i.interval())/step*step, now+minIdleInterval/2)
	case suspect:
		send(i.minPacketSize())
		i.sendLarge(send)
		i.nextRound = now + suspectInterval
	case down:
		i.sendLarge(send)
		if i.largeLost || i.gotReply || i.round%smallProbePeriod == 0 {
			send(i.minPacketSize())
		}
		i.nextRound = now + downInterval
		if i.isSample() && i.decided {
			i.nextRound = now + sampleDownInterval
		}
	}

	return out
}

func (i *initiator) sendLarge(send func(int)) {
	if i.mtu > i.baseMTU() {
		send(i.mtu)
	}
	send(i.baseMTU())
}

func (i *initiator) minPacketSize() int {
	if i.target.Remote.Is4() {
		return headerSize + overheadIP4
	}
	return headerSize + overheadIP6
}

// newRequest records s as sent and returns its message.
func (i *initiator) newRequest(now time.Duration, s sentProbe) message {
	i.seq++
	timeout := i.rtt.timeout()
	s.seq = i.seq
	s.round = i.round
	s.at = now
	s.deadline = now + timeout
	i.sent = append(i.sent, s)
	return message{
		kind: kindRequest, flags: i.flags(), loss: uint8(i.losses.percent()), seq: i.seq, size: s.size, maxMTU: i.target.MaxMTU, mtu: i.mtu,
		wait: i.interval() + timeout + (failureThreshold-2)*suspectInterval + responderGracePeriod, rtt: i.rtt.median(),
		nonce: i.nonce, echo: i.peerNonce,
	}
}

func (i *initiator) flags() flags {
	var f flags
	if i.up {
		f |= flagUp
	}
	if i.everUp {
		f |= flagEverUp
	}
	if i.largeLost {
		f |= flagLargeLost
	}
	if !i.decided {
		f |= flagUndecided
	}

	return f
}

// stepSearch advances the search for a larger MTU.
func (i *initiator) stepSearch(now time.Duration, out []message) []message {
	if !i.search.active {
		if now < i.search.at || i.mtu >= i.maxMTU() {
			return out
		}
		i.search.begin(now, i.mtu, i.maxMTU())
	}

	size, done := i.search.step(now, i.rtt.timeout())
	if done {
		i.finishSearch(now)
	}
	if size > 0 {
		out = append(out, i.newRequest(now, sentProbe{size: size, search: true}))
	}
	return out
}

// finishSearch adopts the MTU that the search confirmed, and schedules the next search.
func (i *initiator) finishSearch(now time.Duration) {
	if confirmed := min(i.search.lo, i.maxMTU()); confirmed > i.mtu {
		i.mtu = confirmed
		i.lostFull = 0
	}
	i.search.stop(now + searchInterval)
}

func (i *initiator) state() State {
	return State{
		Up: i.up, Ever: i.everUp, LargeLost: i.largeLost, RTT: i.rtt.median(), LossPercent: i.losses.percent(),
		MTU: i.mtu, PeerMTU: i.peerMaxMTU,
		Undecided: !i.decided,
	}
}
