//go:build linux

package mover

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// writebackBytes is how much is written to a file before the kernel is told to flush it, so that the disk works while
// the network does and little is left for the sync.
const writebackBytes = 8 << 20

// receiver is the state that the receiver keeps between rounds.
type receiver struct {
	volumes []volume
	cache   sumCache
	wasFull bool  // no round has succeeded since one ran out of space
	lost    error // a sync has failed
}

// receive runs a round, and returns the digest of the target once that is on disk.
func (r *receiver) receive(s *session, _ start) (string, error) {
	if r.lost != nil {
		return "", r.lost
	}

	t := &target{list: listing{volumes: r.volumes}, scope: s.scope, cache: &r.cache, emptySparseFiles: r.wasFull}
	digest, err := receiveRound(s, t)
	if isAny(err, unix.ENOSPC, unix.EDQUOT) {
		if r.wasFull {
			return "", fatalf("the target is full (%w): %s; choose a larger --target-size", err, t.list.describeSpace(s.ctx))
		}
		r.wasFull = true
	}
	if err != nil {
		return "", err
	}

	r.wasFull = false
	r.lost = syncVolumes(r.volumes)
	return digest, r.lost
}

func receiveRound(s *session, t *target) (string, error) {
	if err := receiveListing(s, &t.list); err != nil {
		return "", err
	}
	if err := t.check(s.ctx, s.config.Restricted); err != nil {
		return "", err
	}
	if err := t.prune(s.ctx); err != nil {
		return "", err
	}
	if err := t.create(s.ctx); err != nil {
		return "", err
	}

	if err := s.send(frameReady, nil); err != nil {
		return "", err
	}

	// The sender changes a block only after it has seen the sums up to it, so the two never work on the same block.
	unacked := make(chan struct{}, maxUnackedFrames)
	group, ctx := errgroup.WithContext(s.ctx)
	group.Go(func() error { return sendSums(ctx, s, t, unacked) })
	group.Go(func() error { return receiveBlocks(ctx, s, t, unacked) })
	if err := group.Wait(); err != nil {
		return "", err
	}
	return t.finish(s.ctx)
}

func receiveListing(s *session, list *listing) error {
	for {
		f, err := s.receive(s.ctx)
		switch {
		case err != nil:
			return err
		case f.kind == frameListed && len(list.tops) == len(list.volumes):
			return nil
		case f.kind != frameEntry:
			return f.unexpected()
		}

		e, err := parseEntry(f.payload)
		if err == nil {
			err = list.add(e)
		}
		if err != nil {
			return err
		}
	}
}

func sendSums(ctx context.Context, s *session, t *target, unacked chan<- struct{}) error {
	var batch []byte
	flush := func() error {
		select {
		case unacked <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		defer func() { batch = batch[:0] }()
		return s.send(frameSums, batch)
	}

	reader := &sumReader{cache: t.cache, cursor: cursor{list: &t.list}, visit: func(at position, sum checksum) error {
		batch = append(at.appendTo(batch), sum[:]...)
		if len(batch) < sumsPerFrame*sumBytes {
			return nil
		}
		return flush()
	}}
	defer reader.cursor.close()

	for file, sums := range t.sums {
		if sums == nil {
			continue
		}
		if err := reader.read(ctx, int32(file), sums); err != nil {
			return fileError(t.list.pathOf(int32(file)), err)
		}
	}

	if len(batch) > 0 {
		if err := flush(); err != nil {
			return err
		}
	}
	return s.send(frameSums, nil)
}

func receiveBlocks(ctx context.Context, s *session, t *target, unacked chan struct{}) (err error) {
	w := &blockWriter{target: t, cursor: cursor{list: &t.list}, last: position{file: noEntry}, fd: -1}
	defer w.cursor.close()
	// An interrupted round leaves valid sums too.
	defer func() { err = cmp.Or(w.queue.drain(), w.closeFile(nil), err) }()

	for {
		f, err := s.receive(ctx)
		switch {
		case err != nil:
			return err
		case f.kind == frameBlock:
			if err := w.write(f.payload); err != nil {
				return err
			}
		case f.kind == frameAck && len(unacked) > 0:
			<-unacked
		case f.kind == frameEnd:
			return nil
		default:
			return f.unexpected()
		}
	}
}

// blockWriter writes blocks in ascending order, and reads each back for its sum.
type blockWriter struct {
	*target
	cursor    cursor
	queue     hashQueue
	last      position
	fd        int  // of the file of last, or -1
	isStale   bool // that file had changed since its sums were valid
	unflushed int
}

func (w *blockWriter) write(payload []byte) error {
	if len(payload) < positionBytes+2 {
		return fmt.Errorf("%w: a truncated block", errProtocol)
	}

	at := parsePosition(payload)
	pages := binary.BigEndian.Uint16(payload[positionBytes:])
	data := payload[positionBytes+2:]
	if !w.last.before(at) || !w.list.hasBlock(at) || len(data) != dataBytes(pages, w.blockBytes(at)) {
		return fmt.Errorf("%w: block %d of entry %d", errProtocol, at.block, at.file)
	}
	if w.cache.isFull() {
		return errTooMuchData
	}
	if at.file != w.last.file {
		if err := w.openFile(at.file); err != nil {
			return err
		}
	}

	w.last = at
	if err := w.writePages(at, pages, data); err != nil {
		return w.closeFile(err)
	}

	b, _ := w.queue.get() // the callbacks return no error
	if err := b.read(w.fd, at.block, w.list.entries[at.file].Size); err != nil {
		return w.closeFile(err)
	}

	w.queue.add(b, true, func() error {
		w.cache.set(w.sums[at.file], at.block, b)
		return nil
	})

	w.unflushed += len(data)
	if w.unflushed >= writebackBytes {
		w.unflushed = 0
		_ = unix.SyncFileRange(w.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE) // the sync reports errors
	}
	return nil
}

func (w *blockWriter) blockBytes(at position) int {
	return int(min(blockSize, w.list.entries[at.file].Size-at.block*blockSize))
}

// dataBytes returns the length of the pages that are set, in a block of this size.
func dataBytes(pages uint16, size int) (total int) {
	_ = eachRun(pages, size, func(start, end int, isSet bool) error {
		if isSet {
			total += end - start
		}
		return nil
	})
	return total
}

func (w *blockWriter) writePages(at position, pages uint16, data []byte) error {
	offset := at.block * blockSize
	return eachRun(pages, w.blockBytes(at), func(start, end int, isSet bool) error {
		if isSet {
			run := data[:end-start]
			data = data[end-start:]
			return writeAt(w.fd, run, offset+int64(start))
		}
		if old, ok := w.cache.next(w.sums[at.file], at.block); !ok || old.index != at.block {
			return nil // it was all zeros
		}

		length := (end - start + pageSize - 1) / pageSize * pageSize // a partial last page would stay allocated
		err := unix.Fallocate(w.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset+int64(start), int64(length))
		if errors.Is(err, unix.ENOTSUP) {
			return writeAt(w.fd, make([]byte, end-start), offset+int64(start))
		}
		return os.NewSyscallError("punch hole", err)
	})
}

func writeAt(fd int, data []byte, offset int64) error {
	for len(data) > 0 {
		n, err := unix.Pwrite(fd, data, offset)
		if err != nil {
			return os.NewSyscallError("write", err)
		}
		data = data[n:]
		offset = offset + int64(n)
	}
	return nil
}

func (w *blockWriter) openFile(file int32) error {
	if err := w.closeFile(nil); err != nil {
		return err
	}

	n, err := w.cursor.node(file)
	if err == nil {
		err = n.lstat()
	}
	if err == nil {
		w.isStale = stampOf(&n.stat) != w.sums[file].stamp
		w.fd, err = n.openForWriting()
	}
	if err != nil {
		return fileError(w.list.pathOf(file), err)
	}

	return nil
}

func (w *blockWriter) closeFile(failed error) error {
	if w.fd < 0 {
		return nil
	}

	err := closeWritten(w.fd, w.sums[w.last.file], failed)
	if w.isStale {
		w.sums[w.last.file].stamp = stamp{} // so that finish reads it again
	}

	w.fd = -1
	w.unflushed = 0
	if err != nil {
		return fileError(w.list.pathOf(w.last.file), err)
	}
	return nil
}
