//go:build linux

package mover

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"golang.org/x/sys/unix"
)

// sendRound is one round of the sender. It merges the blocks of the source with the sums of the target, which arrive in
// the same order, so it keeps no sums and waits for no reply but the first.
type sendRound struct {
	source
	session  *session
	digest   *digest
	queue    hashQueue
	throttle throttle
	scratch  []byte

	// targetAt and targetSum are the next block of the target. Its file is MaxInt32 after the last one.
	targetAt  position
	targetSum checksum
	sums      []byte // the rest of the current frame
}

// send runs a round, and returns the digest if it is final.
func send(s *session, volumes []volume, round start) (string, error) {
	r := &sendRound{
		source:  source{list: listing{volumes: volumes}, scope: s.scope, final: round.Final},
		session: s, digest: newDigest(), targetAt: position{file: noEntry},
	}
	s.updateProgress(func(p *progress) { *p = progress{Round: round.Round} })
	err := r.scan(s.ctx, func(e *entry) error {
		r.digest.addEntry(*e)
		r.scratch = e.appendTo(r.scratch[:0])
		return s.queue(frameEntry, r.scratch)
	})
	if err != nil {
		return "", err
	}
	s.updateProgress(func(p *progress) { p.Total = r.totalBytes })
	if err := s.send(frameListed, nil); err != nil {
		return "", err
	}
	if err := s.expect(frameReady, nil); err != nil {
		return "", err
	}
	s.updateProgress(func(p *progress) { p.Checked = true })
	if err := r.sendFiles(); err != nil {
		return "", err
	}
	s.updateProgress(func(p *progress) { p.Copied = p.Total })
	if err := s.send(frameEnd, nil); err != nil || !r.final {
		return "", err
	}
	if err := r.checkUnchanged(s.ctx); err != nil {
		return "", err
	}
	return r.digest.String(), nil
}

func (r *sendRound) sendFiles() error {
	c := &cursor{list: &r.list}
	defer c.close()
	err := r.nextTargetSum()
	for file := int32(0); err == nil && int(file) < len(r.list.entries); file++ {
		if r.list.entries[file].Size == 0 {
			continue
		}
		if err = r.sendFile(c, file); err != nil {
			err = r.fail(r.list.pathOf(file), err)
		}
		for err == nil && r.targetAt.file == file { // the file was skipped
			err = r.nextTargetSum()
		}
	}
	if err != nil {
		return err
	}
	return r.queue.drain()
}

// sendFile sends a file up to the size that it had in the listing.
func (r *sendRound) sendFile(c *cursor, file int32) error {
	n, err := c.node(file)
	if err != nil {
		return err
	}
	fd, err := n.openRegular()
	if err != nil {
		return err
	}
	defer closeReadOnly(fd)
	e := r.list.entries[file]
	if e.Size > blockSize {
		_ = unix.Fadvise(fd, 0, 0, unix.FADV_SEQUENTIAL) // only a hint
	}
	visit := blocksOf(func(index int64) error { return r.compareBlock(fd, position{file, index}) })
	if e.Data == e.Size {
		err = visit(0, e.Size)
	} else {
		err = eachExtent(fd, 0, e.Size, visit)
	}
	if err != nil {
		return err
	}
	return r.clearBefore(position{file: file + 1})
}

func (r *sendRound) compareBlock(fd int, at position) error {
	if err := cmp.Or(r.session.err(), r.clearBefore(at)); err != nil {
		return err
	}
	b, err := r.queue.get()
	if err != nil {
		return err
	}
	if err := b.read(fd, at.block, r.list.entries[at.file].Size); err != nil {
		return err
	}
	targetHas, targetSum := r.targetAt == at, r.targetSum
	r.queue.add(b, targetHas || r.final, func() error {
		r.session.updateProgress(func(p *progress) { p.Copied += int64(len(b.data)) })
		if b.pages != 0 && r.final {
			r.digest.addBlock(at, b.sum)
		}
		if b.pages == 0 && !targetHas || b.pages != 0 && targetHas && b.sum == targetSum {
			return nil
		}
		return r.sendBlock(at, b)
	})
	if targetHas {
		return r.nextTargetSum()
	}
	return nil
}

// clearBefore removes the target's remaining blocks before end, which are in holes of the source.
func (r *sendRound) clearBefore(end position) error {
	for r.targetAt.before(end) {
		b, err := r.queue.get()
		if err != nil {
			return err
		}
		at := r.targetAt
		r.queue.add(b, false, func() error { return r.sendBlock(at, b) })
		if err := r.nextTargetSum(); err != nil {
			return err
		}
	}
	return nil
}

func (r *sendRound) sendBlock(at position, b *block) error {
	r.scratch = binary.BigEndian.AppendUint16(at.appendTo(r.scratch[:0]), b.pages)
	head := len(r.scratch)
	_ = eachRun(b.pages, len(b.data), func(start, end int, isSet bool) error {
		if isSet {
			r.scratch = append(r.scratch, b.data[start:end]...)
		}
		return nil
	})
	for cost := len(r.scratch); !r.final; cost = 0 {
		delay := r.throttle.delay(time.Now(), cost, r.session.bandwidthLimit.Load())
		if delay == 0 || !wait(r.session.ctx, delay) {
			break
		}
	}
	r.session.updateProgress(func(p *progress) { p.Sent += int64(len(r.scratch) - head) })
	return r.session.queue(frameBlock, r.scratch)
}

func (r *sendRound) nextTargetSum() error {
	if len(r.sums) == 0 {
		f, err := r.session.receive(r.session.ctx)
		switch {
		case err != nil:
			return err
		case f.kind != frameSums || len(f.payload)%sumBytes != 0:
			return f.unexpected()
		case len(f.payload) == 0:
			r.targetAt = position{file: math.MaxInt32}
			return nil
		}
		r.sums = f.payload
		if err := r.session.send(frameAck, nil); err != nil {
			return err
		}
	}
	at := parsePosition(r.sums)
	if !r.targetAt.before(at) || !r.list.hasBlock(at) {
		return fmt.Errorf("%w: a sum for block %d of entry %d", errProtocol, at.block, at.file)
	}
	r.targetAt, r.targetSum, r.sums = at, checksum(r.sums[positionBytes:]), r.sums[sumBytes:]
	return nil
}

func (l *listing) hasBlock(at position) bool {
	return at.file >= 0 && int(at.file) < len(l.entries) &&
		at.block >= 0 && at.block < (l.entries[at.file].Size+blockSize-1)/blockSize
}

// throttleStep is the longest burst, and how soon a new limit takes effect.
const throttleStep = 100 * time.Millisecond

// throttle is a token bucket whose rate can change at any time.
type throttle struct {
	debt float64 // bytes
	last time.Time
}

// delay accounts for cost bytes. It returns how long to wait before asking again with a cost of 0, or 0 to go ahead.
func (t *throttle) delay(now time.Time, cost int, bytesPerSecond int64) time.Duration {
	if bytesPerSecond <= 0 {
		*t = throttle{}
		return 0
	}
	rate := float64(bytesPerSecond)
	t.debt = max(t.debt-now.Sub(t.last).Seconds()*rate, -throttleStep.Seconds()*rate) + float64(cost)
	t.last = now
	return time.Duration(min(max(t.debt, 0)/rate, throttleStep.Seconds()) * float64(time.Second))
}
