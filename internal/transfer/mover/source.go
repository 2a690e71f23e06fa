//go:build linux

package mover

import (
	"context"
	"errors"
	"hash/maphash"
	"os"

	"golang.org/x/sys/unix"
)

var errTooMuchData = fatalf("the volumes exceed the limit of %d TiB of data for a transfer", maxBytes>>40)

// source lists the volumes of the sender for one round.
type source struct {
	list  listing
	scope scope
	final bool

	tracker *tracker               // may be nil
	tracked map[int32]*trackedFile // by index in the listing

	totalBytes, blocks int64
	seed               maphash.Seed
	stamps             []uint64 // in a final round, for each entry
}

// fail skips files that change while the workload runs, since the next round sees them. A final round skips nothing.
func (s *source) fail(path string, err error) error {
	switch {
	case !isChange(err):
		return fileError(path, err)
	case s.final:
		return fatalf("%s changed during the final round; stop whatever still writes to the volume", path)
	}
	return nil
}

// scan fills the listing, and calls added for each entry.
func (s *source) scan(ctx context.Context, added func(*entry) error) error {
	// A write through mmap changes the ctime only if the page is clean. Every round syncs, so that the duration of one
	// predicts that of the final one.
	if err := syncVolumes(s.list.volumes); err != nil {
		return err
	}

	s.seed = maphash.MakeSeed()
	s.tracked = map[int32]*trackedFile{}
	w := &walker{scope: s.scope, list: &s.list, fail: s.fail}
	w.visit = func(n *node) (int32, error) {
		if n.kind() == unix.S_IFSOCK { // meaningless without the process that listens
			return noEntry, nil
		}

		index := int32(len(s.list.entries))
		e, err := w.entry(n)
		if err == nil && e.Link == 0 {
			err = s.inspect(n, &e)
		}
		if err == nil {
			err = s.list.add(e)
		}
		if err != nil {
			return noEntry, err
		}

		w.noteLinks(n, index)
		if s.tracker != nil && e.Size > 0 {
			s.tracked[index] = s.tracker.observe(n)
		}
		if s.final {
			s.stamps = append(s.stamps, s.stamp(n))
		}
		return index, added(&e)
	}

	err := w.walk(ctx)
	if err == nil {
		s.tracker.finishScan()
	}
	return err
}

// inspect refuses what cannot be copied, and measures the data of a regular file.
func (s *source) inspect(n *node, e *entry) error {
	switch {
	case e.kind() == unix.S_IFBLK || e.kind() == unix.S_IFCHR:
		return fatalf("%s is a device file, which a mover cannot create; delete it", s.list.path(n.parent, n.name))
	case len(e.xattrs()) > maxXattrBytes:
		return fatalf("%s exceeds the limit of %d KiB of extended attributes", s.list.path(n.parent, n.name),
			maxXattrBytes>>10)
	case e.Size == 0:
		return nil
	}

	if err := unix.Faccessat(n.dir, n.name, unix.R_OK, 0); err != nil {
		return os.NewSyscallError("read", err)
	}

	count := blocksOf(func(index int64) error {
		s.totalBytes += min(blockSize, e.Size-index*blockSize)
		s.blocks++
		if s.blocks > maxBytes/blockSize {
			return errTooMuchData
		}
		return nil
	})

	if n.stat.Blocks*512 >= e.Size {
		e.Data = e.Size
		return count(0, e.Size)
	}

	fd, err := n.openRegular()
	if err != nil {
		return err
	}
	defer closeReadOnly(fd)

	return eachExtent(fd, 0, e.Size, func(start, end int64) error {
		e.Data += end - start
		return count(start, end)
	})
}

// openRegular opens a source file, which may have been replaced by something else.
func (n *node) openRegular() (int, error) {
	fd, err := n.open(unix.O_RDONLY)
	if err != nil {
		return 0, err
	}

	var stat unix.Stat_t
	if err = os.NewSyscallError("stat", unix.Fstat(fd, &stat)); err == nil && stat.Mode&unix.S_IFMT != unix.S_IFREG {
		err = errChanged
	}
	if err != nil {
		closeReadOnly(fd)
	}
	return fd, err
}

// open opens a regular file of the listing for reading.
func (c *cursor) open(file int32) (int, error) {
	n, err := c.node(file)
	if err != nil {
		return 0, err
	}
	return n.openRegular()
}

// eachBlock calls visit for the blocks of a source file that are not holes.
func eachBlock(fd int, e *entry, visit func(index int64) error) error {
	if e.Size > blockSize {
		_ = unix.Fadvise(fd, 0, 0, unix.FADV_SEQUENTIAL) // only a hint
	}
	if e.Data == e.Size {
		return blocksOf(visit)(0, e.Size)
	}
	return eachExtent(fd, 0, e.Size, blocksOf(visit))
}

func (s *source) stamp(n *node) uint64 {
	type state struct {
		stamp stamp
		id    fileID
		mtime int64
		name  string
	}
	return maphash.Comparable(s.seed, state{stampOf(&n.stat), n.id(), n.stat.Mtim.Nano(), n.name})
}

// checkUnchanged fails if anything was created, deleted or modified since scan.
func (s *source) checkUnchanged(ctx context.Context) error {
	var next int32
	w := &walker{scope: s.scope, list: &s.list, fail: s.fail}
	w.visit = func(n *node) (int32, error) {
		if n.kind() == unix.S_IFSOCK {
			return noEntry, nil
		}
		if int(next) == len(s.stamps) || s.stamps[next] != s.stamp(n) {
			return noEntry, s.fail(s.list.path(n.parent, n.name), errChanged)
		}
		next++
		return next - 1, nil
	}

	if err := w.walk(ctx); err != nil || int(next) == len(s.stamps) {
		return err
	}
	return s.fail(s.list.pathOf(next), errChanged)
}

func syncVolumes(volumes []volume) error {
	var errs []error
	for _, v := range volumes {
		errs = append(errs, os.NewSyscallError("sync "+v.path, unix.Syncfs(v.fd)))
	}
	if err := errors.Join(errs...); err != nil {
		// The kernel reports a lost write only once, so another try would succeed and prove nothing.
		return fatalf("%w; check the disk", err)
	}
	return nil
}
