//go:build linux

package probe

import "time"

// expire records the requests that timed out, and forgets those older than lateReplyWindow.
func (i *initiator) expire(now time.Duration) {
	kept := i.sent[:0]
	for _, s := range i.sent {
		if !s.lost && now >= s.deadline {
			i.recordLoss(now, &s)
		}
		if now < s.at+lateReplyWindow {
			kept = append(kept, s)
		}
	}
	i.sent = kept
}

// recordLoss records that a request timed out.
func (i *initiator) recordLoss(now time.Duration, s *sentProbe) {
	s.lost = true
	if s.search {
		return
	}
	if !s.ignoreLoss {
		s.lossIndex = i.losses.add(true)
	}

	if s.primary {
		if i.lostRounds == 0 {
			i.firstLost = s.at
		}
		i.lostRounds++
	}

	if s.size == i.mtu {
		i.lostFull++
	}
	if s.size == i.baseMTU() {
		i.lostBase++
		i.passedRounds = 0
		i.passedFull = false
	}
	if i.phase == idle {
		i.setPhase(suspect)
		i.nextRound = now
	}
}

// setPhase enters a phase. The counts of consecutive losses are kept.
func (i *initiator) setPhase(p phase) {
	i.phase = p
	i.gotReply = false
	i.passedRounds = 0
	i.passedFull = false
}

// evaluate updates the path's health and MTU from the recorded losses.
func (i *initiator) evaluate(now time.Duration) {
	switch i.phase {
	case suspect:
		switch {
		case i.lostRounds >= failureThreshold && now >= i.firstLost+minSilence:
			i.markDown(now, false)
		case !i.gotReply || i.lostFull < failureThreshold:
		case i.mtu > i.baseMTU():
			i.lowerMTU(now)
		default:
			i.markDown(now, true)
		}
	case down:
		if i.lostRounds >= failureThreshold && !i.gotReply {
			i.decided = true
		}
		if i.gotReply && i.lostBase >= failureThreshold {
			i.decided = true
			i.largeLost = true
		}
		if i.isSilent(now) {
			i.gotReply = false
			i.largeLost = false
		}
	}
}

// isSilent reports whether no request of any size has been answered for two seconds.
func (i *initiator) isSilent(now time.Duration) bool {
	return i.lostRounds >= failureThreshold && now >= i.firstLost+2*time.Second
}

// markDown marks the path as down. largeLost means that small packets still pass.
func (i *initiator) markDown(now time.Duration, largeLost bool) {
	i.up = false
	i.decided = true
	i.largeLost = largeLost
	i.setPhase(down)
	i.gotReply = largeLost
	i.nextRound = now
	i.search.active = false
}

// lowerMTU falls back to baseMTU after the current MTU stopped passing.
func (i *initiator) lowerMTU(now time.Duration) {
	i.mtu = i.baseMTU()
	i.lostFull = i.lostBase
	i.search.stop(i.search.recordFallback(now))
	if i.lostBase == 0 && i.passedRounds > 0 {
		i.setPhase(idle)
	}
}

// receive handles a message from the other side and appends any reply to out.
func (i *initiator) receive(now time.Duration, m message, out []message) []message {
	switch m.kind {
	case kindRequest:
		if i.replyLimiter.allow(now, maxRepliesPerTarget) {
			reply := newReply(m)
			reply.nonce = i.nonce
			out = append(out, reply)
		}
	case kindHello:
		if i.phase == down && now >= i.lastRound+minHelloGap && (m.echo == i.nonce || m.echo == 0) {
			i.nextRound = min(i.nextRound, now)
		}
	case kindReply:
		i.handleReply(now, m)
	}

	return out
}

// handleReply processes a reply if it matches an outstanding request.
func (i *initiator) handleReply(now time.Duration, m message) {
	if m.echo != i.nonce {
		return
	}

	s, ok := i.removeSent(m)
	if !ok {
		return
	}

	if m.nonce != i.peerNonce {
		i.peerNonce = m.nonce
		s.ignoreLoss = true
		i.resetLosses() // a new agent replies; its predecessor's silence was not packet loss
		if m.nonce != 0 {
			i.nextRound = now // the responder trusts only requests that echo its nonce
		}
	}

	if m.maxMTU != i.peerMaxMTU && m.maxMTU > 0 {
		i.peerMaxMTU = m.maxMTU
		i.clampMTU(now)
	}
	if !s.ignoreRTT {
		i.rtt.add(now - s.at)
	}

	switch {
	case s.search:
		if i.search.active && i.search.recordSuccess(now, s.size) {
			i.finishSearch(now)
		}
	case s.ignoreLoss:
	case s.lost:
		i.losses.markReceived(s.lossIndex)
	default:
		i.losses.add(false)
	}
	i.recordSuccess(now, s)
}

// removeSent removes and returns the outstanding request that matches m.
func (i *initiator) removeSent(m message) (sentProbe, bool) {
	for n, s := range i.sent {
		if s.seq == m.seq && s.size == m.size {
			i.sent = append(i.sent[:n], i.sent[n+1:]...)
			return s, true
		}
	}
	return sentProbe{}, false
}

// recordSuccess updates the path's health after a request was answered.
func (i *initiator) recordSuccess(now time.Duration, s sentProbe) {
	i.lostRounds = 0
	i.gotReply = true
	if s.size < i.baseMTU() {
		return
	}

	i.lostBase = 0
	full := s.size >= i.mtu
	if full {
		i.lostFull = 0
	}
	if s.size >= i.baseMTU() && (i.passedRounds == 0 || s.round != i.lastPassedRound) {
		i.passedRounds++
		i.lastPassedRound = s.round
	}

	i.passedFull = i.passedFull || full
	switch {
	case i.phase == suspect && full:
		i.setPhase(idle)
	case i.phase == down && i.passedRounds >= successThreshold:
		i.markUp(now)
	case i.phase == down:
		i.nextRound = now // confirm immediately
	}
}

// markUp marks the path as up.
func (i *initiator) markUp(now time.Duration) {
	if !i.passedFull {
		i.mtu = i.baseMTU()
		i.lostFull = 0
	}

	i.up = true
	i.everUp = true
	i.decided = true
	i.largeLost = false
	i.resetLosses()
	i.setPhase(idle)
	i.nextRound = now // inform the responder immediately
	i.search.stop(now)
}

// resetLosses clears the loss window and excludes the requests in flight from it.
func (i *initiator) resetLosses() {
	i.losses = lossWindow{}
	for n := range i.sent {
		i.sent[n].ignoreLoss = true
	}
}

// handleTooBig handles a request that the kernel rejected for exceeding the device's MTU.
func (i *initiator) handleTooBig(now time.Duration, m message) {
	s, ok := i.removeSent(m)
	switch {
	case !ok:
	case s.search:
		if i.search.active && s.size == i.search.size && i.search.recordFailure(now, s.size) {
			i.finishSearch(now)
		}
	case s.size > i.baseMTU() && s.size == i.mtu:
		i.mtu = i.baseMTU()
		i.lostFull = i.lostBase
		i.search.stop(i.search.recordFallback(now))
		i.nextRound = min(i.nextRound, now+suspectInterval)
	default:
		i.recordLoss(now, &s)
	}
}

// handleStall excludes the requests in flight from the RTT, because the process stalled after sending them.
func (i *initiator) handleStall() {
	for n := range i.sent {
		i.sent[n].ignoreRTT = true
	}
}
