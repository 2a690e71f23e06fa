//go:build linux

package mover

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"time"
)

// sendRound is one round of the sender. It merges the blocks of the source with the sums of the target, which arrive in
// the same order, so it waits for no reply but the first.
type sendRound struct {
	source
	session *session
	digest  *digest
	queue   hashQueue
	scratch []byte

	sends, reads throttle
	readBytes    int64
	waited       time.Duration // for either limit

	// targetAt and targetSum are the next block of the target. Its file is MaxInt32 after the last one.
	targetAt  position
	targetSum checksum
	sums      []byte // the rest of the current frame
}

// send runs a round, and returns the digest if it is final.
func (m *mover) send(s *session, round start) (string, error) {
	switch {
	case !round.SkipUnchanged:
		m.tracker = nil
	case m.tracker == nil:
		m.tracker = newTracker(m.volumes, m.timing)
	}

	r := &sendRound{
		source:  source{list: listing{volumes: m.volumes}, scope: s.scope, final: round.Final, tracker: m.tracker},
		session: s, digest: newDigest(), targetAt: position{file: noEntry},
	}
	skips := m.tracker.startRound()
	s.updateProgress(func(p *progress) { *p = progress{Round: round.Round, Skips: skips} })

	err := r.scan(s.ctx, func(e *entry) error {
		r.digest.addEntry(*e)
		r.scratch = e.appendTo(r.scratch[:0])
		return s.queue(frameEntry, r.scratch)
	})
	if err != nil {
		return "", err
	}
	if round.FSGroup != nil {
		if err := r.list.checkFSGroup(*round.FSGroup); err != nil {
			return "", err
		}
	}

	s.updateProgress(func(p *progress) { p.Total = r.totalBytes })
	if err := s.send(frameListed, nil); err != nil {
		return "", err
	}
	if err := s.expect(frameReady, nil); err != nil {
		return "", err
	}

	s.updateProgress(func(p *progress) { p.Checked = true })
	reading := time.Now()
	if err := r.sendFiles(); err != nil {
		return "", err
	}

	m.tracker.finishRound(r.readBytes, r.totalBytes, time.Since(reading)-r.waited)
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
	tracked := r.tracked[file]
	if tracked != nil && tracked.settled {
		return r.skipFile(c, file, tracked)
	}

	fd, err := c.open(file)
	if err != nil {
		return err
	}
	defer closeReadOnly(fd)

	proof := r.tracker.startProof(fd, tracked)
	err = eachBlock(fd, r.list.entries[file], func(index int64) error { return r.compareBlock(fd, position{file, index}, proof) })
	if err != nil {
		return err
	}

	if proof != nil {
		b, err := r.queue.get()
		if err != nil {
			return err
		}
		r.queue.add(b, false, proof.complete) // after the sums of all blocks
	}
	return r.clearBefore(position{file: file + 1})
}

// compareBlock sends a block unless the target has it. proof may be nil.
func (r *sendRound) compareBlock(fd int, at position, proof *proof) error {
	if err := r.clearBefore(at); err != nil {
		return err
	}

	b, err := r.readBlock(fd, at)
	if err != nil {
		return err
	}

	targetHas := r.targetAt == at
	targetSum := r.targetSum
	r.queue.add(b, targetHas || r.final || proof != nil, func() error {
		r.countBlock(at, b)
		if b.pages != 0 && proof != nil {
			proof.add(blockSum{at.block, b.sum})
		}

		bothEmpty := b.pages == 0 && !targetHas
		sameData := b.pages != 0 && targetHas && b.sum == targetSum
		if bothEmpty || sameData {
			return nil
		}
		return r.sendBlock(at, b)
	})

	if targetHas {
		return r.nextTargetSum()
	}
	return nil
}

// readBlock reads a block once the limits allow it. The caller must add it to the queue.
func (r *sendRound) readBlock(fd int, at position) (*block, error) {
	size := r.list.entries[at.file].Size
	for cost := max(min(blockSize, size-at.block*blockSize), pageSize); !r.final; cost = 0 {
		limits := r.session.limits.Load()
		now := time.Now()
		delay := r.reads.delay(now, int(cost), limits.ReadLimit)
		if limits.Paused {
			delay = throttleStep
		}
		if delay == 0 || !wait(r.session.ctx, delay) {
			break
		}

		waited := time.Since(now)
		r.waited += waited
		r.session.updateProgress(func(p *progress) { p.Throttled += waited })
	}

	b, err := r.queue.get()
	if err = cmp.Or(r.session.err(), err); err != nil {
		return nil, err
	}
	return b, b.read(fd, at.block, size)
}

func (r *sendRound) countBlock(at position, b *block) {
	r.readBytes += int64(len(b.data))
	r.session.updateProgress(func(p *progress) { p.Copied += int64(len(b.data)) })
	if b.pages != 0 && r.final {
		r.digest.addBlock(at, b.sum)
	}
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
		delay := r.sends.delay(time.Now(), cost, r.session.limits.Load().BandwidthLimit)
		if delay == 0 || !wait(r.session.ctx, delay) {
			break
		}
		r.waited += delay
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

	r.targetAt = at
	r.targetSum = checksum(r.sums[positionBytes:])
	r.sums = r.sums[sumBytes:]
	return nil
}

func (l *listing) hasBlock(at position) bool {
	return at.file >= 0 && int(at.file) < len(l.entries) &&
		at.block >= 0 && at.block < (l.entries[at.file].Size+blockSize-1)/blockSize
}
