//go:build linux

package mover

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A frame is a byte for its kind, four for its length, and the payload.
type frameKind byte

const (
	frameHello     frameKind = iota + 1 // both, first: hello
	frameHeartbeat                      // both, at any time: heartbeat
	frameFailure                        // to home, at any time: failure

	// The frames of a round, in order.
	frameStart  // from home: start
	frameEntry  // to the receiver: an entry
	frameListed // to the receiver: there are no more entries
	frameReady  // to the sender: the target has passed the checks
	frameSums   // to the sender: positions with their sums; the last frame is empty
	frameAck    // to the receiver: the sender has taken a frame of sums
	frameBlock  // to the receiver: a position, a bit for each page that has data, and those pages
	frameEnd    // to the receiver: there are no more blocks
	frameResult // to home: the digest, if the round is final
)

const (
	protocolVersion = 1
	maxFrameBytes   = 128 << 10
	sumBytes        = positionBytes + len(checksum{})
	sumsPerFrame    = 1024
	// maxUnackedFrames is less than maxQueuedFrames, so that a busy sender still reads heartbeats and notices their lack.
	maxUnackedFrames = 16
	maxQueuedFrames  = 32
)

type hello struct {
	Version    int  `json:"version"`
	Role       Role `json:"role"`
	Volumes    int  `json:"volumes"`
	Restricted bool `json:"restricted"`
}

type heartbeat struct {
	limits            // from home
	Progress progress `json:"progress"` // from the sender
}

// limits are the settings that apply within a round, unless it is final.
type limits struct {
	BandwidthLimit int64 `json:"bandwidthLimit"`
	ReadLimit      int64 `json:"readLimit,omitempty"`
	Paused         bool  `json:"paused,omitempty"`
}

type progress struct {
	Round   int32 `json:"round"`
	Checked bool  `json:"checked"`
	Total   int64 `json:"total"`
	Copied  int64 `json:"copied"`
	Sent    int64 `json:"sent"`
	// Throttled is how long the round has waited before reads.
	Throttled time.Duration `json:"throttled,omitempty"`
	Skips     Skips         `json:"skips,omitzero"`
}

type start struct {
	Round         int32  `json:"round"`
	Final         bool   `json:"final"`
	SkipUnchanged bool   `json:"skipUnchanged,omitempty"`
	FSGroup       *int64 `json:"fsGroup,omitempty"`
}

type failure struct {
	Message string `json:"message"`
	Fatal   bool   `json:"fatal"`
}

type frame struct {
	kind    frameKind
	payload []byte
}

func (f frame) unexpected() error { return fmt.Errorf("%w: a frame of kind %d", errProtocol, f.kind) }

func (f frame) decode(out any) error {
	if json.Unmarshal(f.payload, out) != nil {
		return f.unexpected()
	}
	return nil
}

// readFrame reuses the payload of f.
func readFrame(in io.Reader, f *frame) error {
	var head [5]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return connectionError(err)
	}

	size := binary.BigEndian.Uint32(head[1:])
	if size > maxFrameBytes {
		return fmt.Errorf("%w: a frame of %d bytes", errProtocol, size)
	}

	f.kind = frameKind(head[0])
	f.payload = slices.Grow(f.payload[:0], int(size))[:size]
	if _, err := io.ReadFull(in, f.payload); err != nil {
		return connectionError(err)
	}
	return nil
}

// session is an authenticated connection between the movers. Any error ends it, and so does interrupting a round: that
// discards what is in flight.
type session struct {
	config Config
	scope  scope // set by greet
	// ctx is done, with the reason as its cause, when the session has ended.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	workers sync.WaitGroup
	frames  chan frame

	writeMu sync.Mutex
	out     *bufio.Writer // guarded by writeMu

	limits     atomic.Pointer[limits] // never nil
	progressMu sync.Mutex
	progress   progress // guarded by progressMu
}

// openSession takes over conn.
func (m *mover) openSession(ctx context.Context, conn net.Conn) *session {
	s := &session{config: m.config, frames: make(chan frame, maxQueuedFrames), out: bufio.NewWriterSize(conn, blockSize)}
	s.limits.Store(&limits{})
	s.ctx, s.cancel = context.WithCancelCause(ctx)
	s.workers.Go(func() {
		defer close(s.frames)
		s.cancel(s.readFrames(conn, m.timing.silence))
	})
	s.workers.Go(func() {
		for wait(s.ctx, m.timing.heartbeat) {
			_ = s.sendHeartbeat() // an error ends the session
		}
	})

	s.workers.Go(func() {
		<-s.ctx.Done()
		abort(conn)
	})
	return s
}

// err returns why the session has ended, or nil.
func (s *session) err() error { return context.Cause(s.ctx) }

func (s *session) close() {
	s.cancel(nil)
	s.workers.Wait()
}

func (s *session) readFrames(conn net.Conn, silence time.Duration) error {
	in := bufio.NewReader(conn)
	// Besides those in the channel, one frame is being read and one is being used.
	ring := make([]frame, maxQueuedFrames+2)
	for i := 0; ; {
		f := &ring[i%len(ring)]
		_ = conn.SetReadDeadline(time.Now().Add(silence)) // fails only if the read does
		if err := readFrame(in, f); err != nil {
			return err
		}

		switch f.kind {
		case frameHeartbeat:
			if err := s.onHeartbeat(*f); err != nil {
				return err
			}
		case frameFailure:
			return parseFailure(*f)
		default:
			select {
			case s.frames <- *f:
				i++
			case <-s.ctx.Done():
				return nil
			}
		}
	}
}

func (s *session) onHeartbeat(f frame) error {
	var beat heartbeat
	if err := f.decode(&beat); err != nil {
		return err
	}
	if !s.config.Home {
		s.limits.Store(&beat.limits)
	} else if s.config.Role == Receiver {
		s.updateProgress(func(p *progress) { *p = beat.Progress })
	}
	return nil
}

func parseFailure(f frame) error {
	var remote failure
	if err := f.decode(&remote); err != nil {
		return err
	}
	err := errors.New(message(remote.Message))
	if remote.Fatal {
		return fatalError{err}
	}
	return err
}

func (s *session) updateProgress(update func(*progress)) {
	s.progressMu.Lock()
	defer s.progressMu.Unlock()
	update(&s.progress)
}

func (s *session) currentProgress() progress {
	s.progressMu.Lock()
	defer s.progressMu.Unlock()
	return s.progress
}

// receive returns the next frame, which is valid until the next call. ctx is that of the session, or a child.
func (s *session) receive(ctx context.Context) (frame, error) {
	select {
	case f, ok := <-s.frames:
		if ok && ctx.Err() == nil {
			return f, nil
		}
	case <-ctx.Done():
	}
	return frame{}, cmp.Or(context.Cause(ctx), connectionError(io.EOF))
}

// expect receives a frame of this kind, and decodes it into out unless that is nil.
func (s *session) expect(kind frameKind, out any) error {
	f, err := s.receive(s.ctx)
	switch {
	case err != nil:
		return err
	case f.kind != kind:
		return f.unexpected()
	case out != nil:
		return f.decode(out)
	}
	return nil
}

// queue buffers a frame. It leaves with a later one, or with the next heartbeat.
func (s *session) queue(kind frameKind, payload []byte) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	return s.writeLocked(kind, payload, false)
}

// send writes a frame at once.
func (s *session) send(kind frameKind, payload []byte) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	return s.writeLocked(kind, payload, true)
}

// sendHeartbeat reads the progress under the lock, so that an older one cannot overtake it.
func (s *session) sendHeartbeat() error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	return s.writeLocked(frameHeartbeat, encode(heartbeat{*s.limits.Load(), s.currentProgress()}), true)
}

func (s *session) writeLocked(kind frameKind, payload []byte, flush bool) error {
	// A bufio.Writer repeats its first error.
	_, _ = s.out.Write(binary.BigEndian.AppendUint32(append(s.out.AvailableBuffer(), byte(kind)), uint32(len(payload))))
	_, err := s.out.Write(payload)
	if flush {
		err = s.out.Flush()
	}
	if err != nil {
		s.cancel(connectionError(err))
	}
	return s.err()
}

func encode(value any) []byte {
	out, _ := json.Marshal(value) // all messages are plain data
	return out
}

// greet checks that the two movers fit together.
func (s *session) greet() error {
	own := hello{protocolVersion, s.config.Role, len(s.config.Volumes), s.config.Restricted}
	if err := s.send(frameHello, encode(own)); err != nil {
		return err
	}

	var other hello
	if err := s.expect(frameHello, &other); err != nil {
		return err
	}
	if other.Version != own.Version || other.Role == own.Role || other.Volumes != own.Volumes {
		return fatalf("the movers do not match: %+v and %+v; start the transfer again", own, other)
	}

	receiver := other
	if own.Role == Receiver {
		receiver = own
	}

	s.scope = scope{skipTop: receiver.Restricted, skipLostAndFound: own.Restricted || other.Restricted}
	return nil
}

// wait reports whether d passed before ctx was done.
func wait(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
