//go:build linux

package mover

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"k8s.io/utils/ptr"
)

const (
	maxFinishedRounds = 5
	// rateInterval is the shortest time over which the rate is measured, except at the start of a round.
	rateInterval = 2 * time.Second
)

var (
	errFinalRound = errors.New("a final round was requested")
	errNewAddress = errors.New("the other mover has a new address")
)

// home is the mover that dials and starts rounds.
type home struct {
	*mover

	mu        sync.Mutex // guards all below
	settings  Settings
	status    Status
	interrupt context.CancelCauseFunc // of the current session, or the wait for the next
	session   *session                // while a round runs
	rounds    int32
	started   time.Time // of the current round
	// outdated is true if the current round predicts nothing, because it was paused or has other settings.
	outdated bool
	// sampled and sampledBytes are where the next measurement of the rate starts.
	sampled      time.Time
	sampledBytes int64
}

func (h *home) run(ctx context.Context, listener net.Listener) error {
	h.interrupt = func(error) {}
	h.status.Restricted = h.config.Restricted
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return h.serveControl(ctx, listener) })
	for ctx.Err() == nil {
		h.attempt(ctx)
	}
	return group.Wait()
}

// attempt runs one session. A command that changes the address or the nonce interrupts it.
func (h *home) attempt(ctx context.Context) {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)

	h.mu.Lock()
	h.interrupt = interrupt
	address := h.settings.PeerAddress
	nonce := h.status.Current.Nonce
	h.mu.Unlock()

	var err error
	if address != "" {
		err = h.runSession(ctx, address, nonce)
	}

	h.endSession(nonce, err, context.Cause(ctx))
	wait(ctx, h.timing.retry)
}

func (h *home) runSession(ctx context.Context, address, nonce string) error {
	dialer := &tls.Dialer{NetDialer: &net.Dialer{Timeout: h.timing.connect}, Config: h.peerTLS}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return connectionError(err)
	}

	s := h.openSession(ctx, conn)
	defer s.close()

	if err := s.greet(); err != nil {
		return err
	}

	for {
		for h.isPaused() && nonce == "" {
			if !wait(s.ctx, throttleStep) {
				return s.err()
			}
		}

		round, ok := h.startRound(s, nonce)
		if !ok {
			<-s.ctx.Done()
			return s.err()
		}

		source, target, err := h.leadRound(s, round)
		if err != nil {
			return err
		}
		if !wait(s.ctx, h.finishRound(s, source, target)) {
			return s.err()
		}
	}
}

// leadRound runs a round at both ends, and returns their digests if it is final.
func (m *mover) leadRound(s *session, round start) (source, target string, err error) {
	if err := s.sendHeartbeat(); err != nil { // with the limits
		return "", "", err
	}
	if err := s.send(frameStart, encode(round)); err != nil {
		return "", "", err
	}

	own, err := m.copyRound(s, round)
	if err != nil {
		return "", "", err
	}

	var other string
	if err := s.expect(frameResult, &other); err != nil || !round.Final {
		return "", "", err
	}
	if own != other {
		return "", "", errors.New("the digests of source and target differ; repeating the final round")
	}
	if m.config.Role == Sender {
		return own, other, nil
	}

	return other, own, nil
}

// isIdle reports whether only a new nonce can start another round.
func (s *Status) isIdle() bool { return s.Fatal || s.Current.IsVerified(s.Current.Nonce) }

// isPaused reports whether no round may start in an established session.
func (h *home) isPaused() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.status.Connected = true
	return h.settings.Paused
}

func (s Settings) limits() *limits { return &limits{s.BandwidthLimit, s.ReadLimit, s.Paused} }

func (h *home) startRound(s *session, nonce string) (start, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.status.isIdle() || nonce != h.status.Current.Nonce {
		return start{}, false
	}

	h.rounds++
	h.session = s
	h.started = time.Now()
	h.outdated = h.settings.Paused
	h.sampled = h.started
	h.sampledBytes = 0
	h.status.Current = Round{Number: h.rounds, Nonce: nonce, TotalBytes: h.status.Current.TotalBytes}
	s.limits.Store(h.settings.limits())
	return start{Round: h.rounds, Final: nonce != "", SkipUnchanged: h.settings.SkipUnchanged, FSGroup: h.settings.FSGroup}, true
}

// finishRound returns the pause before the next round.
func (h *home) finishRound(s *session, source, target string) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.session != s { // a new nonce has replaced the round
		return 0
	}

	h.refreshLocked()
	h.session = nil
	h.status.Error = ""
	round := &h.status.Current
	round.SourceDigest = source
	round.TargetDigest = target
	h.log.Info("round finished", zap.Any("round", *round))
	if round.Nonce != "" || h.outdated {
		return 0
	}

	finished := append(h.status.Finished, *round)
	h.status.Finished = finished[max(len(finished)-maxFinishedRounds, 0):]
	if skips := round.Skips; skips.Settling { // a round before then could prove nothing
		return h.timing.settle - max(skips.Observed, 0) - time.Since(h.started)
	}
	return pauseAfter(h.status.Finished, h.timing.minPause)
}

// pauseAfter is 0 while rounds get shorter. After that the transfer is waiting, and reads a third of the time at most.
func pauseAfter(finished []Round, minPause time.Duration) time.Duration {
	for i := 1; i < len(finished); i++ {
		if finished[i].Duration >= finished[i-1].Duration {
			return max(2*finished[len(finished)-1].Duration, minPause)
		}
	}
	return 0
}

func (h *home) endSession(nonce string, err, interruption error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.refreshLocked()
	h.session = nil
	if errors.Is(interruption, errFinalRound) { // the next session follows at once
		return
	}

	// The receiver may have lost its sums, so the rounds so far no longer predict the next.
	h.status.Connected = false
	h.status.Finished = nil
	h.status.BytesPerSecond = 0
	if err == nil || h.status.isIdle() || nonce != h.status.Current.Nonce {
		return
	}
	if interruption != nil && !isFatal(err) {
		return
	}

	text := message(err.Error())
	if text != h.status.Error {
		h.log.Warn("session ended", zap.Error(err), zap.Bool("fatal", isFatal(err)))
	}

	h.status.Error = text
	h.status.Fatal = isFatal(err)
}

// refreshLocked copies the progress of the running round into the status. It may come from the other mover, and so may
// be anything.
func (h *home) refreshLocked() {
	if h.session == nil {
		return
	}

	now := time.Now()
	round := &h.status.Current
	p := h.session.currentProgress()
	round.Duration = now.Sub(h.started)
	if p.Round != round.Number {
		return
	}

	round.Duration = round.Duration - min(max(p.Throttled, 0), round.Duration)
	round.Skips = p.Skips
	if p.Checked || p.Total > 0 {
		round.TotalBytes = min(max(p.Total, 0), maxBytes)
	}

	copied := max(min(p.Copied, round.TotalBytes), round.CopiedBytes)
	if copied > round.CopiedBytes {
		h.status.Error = ""
	}

	sent := min(max(p.Sent, round.SentBytes), maxBytes)
	h.status.SentBytes += sent - round.SentBytes
	h.status.Checked = h.status.Checked || p.Checked
	round.CopiedBytes = copied
	round.SentBytes = sent
	if elapsed := now.Sub(h.sampled); elapsed >= rateInterval || (h.sampledBytes == 0 && copied > 0) {
		h.status.BytesPerSecond = int64(float64(copied-h.sampledBytes) / elapsed.Seconds())
		h.sampled = now
		h.sampledBytes = copied
	}
}

func (h *home) currentStatus() Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.refreshLocked()
	status := h.status
	status.Finished = slices.Clone(status.Finished)
	return status
}

func (h *home) configure(settings Settings) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if settings.PeerAddress != h.settings.PeerAddress {
		h.interrupt(errNewAddress)
	}
	if settings.Paused || settings.SkipUnchanged != h.settings.SkipUnchanged || !ptr.Equal(settings.FSGroup, h.settings.FSGroup) {
		h.status.Finished = nil
		h.outdated = true
	}

	h.settings = settings
	if h.session != nil {
		h.session.limits.Store(settings.limits())
	}
}

func (h *home) startFinalRound(nonce string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if nonce == h.status.Current.Nonce {
		return
	}

	h.refreshLocked()
	h.session = nil
	h.status.Error = ""
	h.status.Fatal = false
	h.status.Current = Round{Number: h.rounds + 1, Nonce: nonce, TotalBytes: h.status.Current.TotalBytes}
	h.interrupt(errFinalRound)
}
