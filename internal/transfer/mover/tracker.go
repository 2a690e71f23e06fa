//go:build linux

package mover

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// tracker is the sender's memory of which files are unchanged. An unchanged stat proves nothing by itself, so a file is
// settled, and may be skipped while its stat stays the same, only if all of this holds:
//
//  1. An earlier scan saw the same stat, at least timing.settle before a round's syncfs. That covers coarse timestamps,
//     and asynchronous direct writes, which change the stat when they are submitted.
//  2. The file was read after that syncfs. A store into a mapped page changes the stat only if the page is clean.
//  3. lseek(SEEK_DATA) came before the read. It waits for a write(2), which changes the stat before it copies.
//  4. The file is on ext4 or xfs, without DAX. Other file systems break rule 2 or 3.
//
// The methods for rounds and proofs do nothing for a nil tracker.
type tracker struct {
	timing
	devices map[uint64]bool // the device numbers of the volumes on ext4 or xfs (rule 4)
	files   map[fileID]*trackedFile

	skips Skips
	round int
	// firstScan is when the first scan ended, and started is before the syncfs of this round. Both are monotonic.
	firstScan, started time.Time
}

// fileStat is the part of a stat that a write changes.
type fileStat struct{ size, mtime, ctime int64 }

// trackedFile is one version of a regular file. A file whose stat changes gets a new trackedFile.
type trackedFile struct {
	id      fileID
	stat    fileStat
	seen    time.Time  // a time just after this stat was first read
	groups  []groupSum // the checksums of the content, once the file is settled
	round   int        // the last round whose scan saw the file
	changed bool       // the first scan did not see this stat
	settled bool
}

// groupSum is the checksum of a group of groupBlocks consecutive blocks of a file. Blocks of only zeros are left out.
type groupSum struct {
	first int64 // the index of the group's first block, a multiple of groupBlocks
	sum   checksum
}

func newTracker(volumes []volume, timing timing) *tracker {
	t := &tracker{timing: timing, devices: map[uint64]bool{}, files: map[fileID]*trackedFile{}}
	for _, v := range volumes {
		var fs unix.Statfs_t
		var stat unix.Stat_t
		if unix.Fstatfs(v.fd, &fs) == nil && unix.Fstat(v.fd, &stat) == nil &&
			(fs.Type == unix.EXT4_SUPER_MAGIC || fs.Type == unix.XFS_SUPER_MAGIC) {
			t.devices[uint64(stat.Dev)] = true
		} else {
			t.skips.Unsupported = true
		}
	}

	t.skips.Settling = len(t.devices) > 0
	return t
}

// startRound records when a round starts, and returns the statistics on skipping so far. Call it before the round's
// syncfs, because rule 1 of tracker is checked against this time.
func (t *tracker) startRound() Skips {
	if t == nil {
		return Skips{}
	}
	t.round = t.round + 1
	t.started = t.now()
	if !t.firstScan.IsZero() {
		t.skips.Observed = t.started.Sub(t.firstScan)
	}
	return t.skips
}

// observe records the stat of a regular file. It returns nil if the file cannot become settled.
func (t *tracker) observe(n *node) *trackedFile {
	if !t.devices[n.id().device] {
		return nil
	}

	f := t.files[n.id()]
	stat := fileStat{n.stat.Size, n.stat.Mtim.Nano(), n.stat.Ctim.Nano()}
	if f == nil || f.stat != stat {
		f = &trackedFile{id: n.id(), stat: stat, seen: t.now(), changed: f != nil || !t.firstScan.IsZero()}
		t.files[f.id] = f
	}

	f.round = t.round
	return f
}

// finishScan forgets the files that a complete scan has not seen.
func (t *tracker) finishScan() {
	if t == nil {
		return
	}
	if t.firstScan.IsZero() {
		t.firstScan = t.now()
	}

	for id, f := range t.files {
		if f.round != t.round {
			delete(t.files, id)
		}
	}
}

// finishRound updates the statistics after a round that has read some of the total bytes. The read speed is taken only
// from a round that has read more than half of them.
func (t *tracker) finishRound(read, total int64, took time.Duration) {
	if t == nil {
		return
	}
	if read > total/2 && took > 0 {
		t.skips.BytesPerSecond = int64(float64(read) / took.Seconds())
	}
	t.skips.Settling = t.skips.Settling && t.skips.Observed < t.settle
}

// startProof returns a proof that settles the file f once all of fd has been read. It returns nil if f is nil, or does
// not meet the rules of tracker.
func (t *tracker) startProof(fd int, f *trackedFile) *proof {
	if f == nil || t.started.Sub(f.seen) < t.settle {
		return nil
	}
	if _, err := unix.Seek(fd, 0, unix.SEEK_DATA); err != nil && !errors.Is(err, unix.ENXIO) {
		return nil
	}

	// The file may have been replaced since the scan, so check that fd has the same inode.
	var stat unix.Statx_t
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_INO, &stat) != nil || stat.Attributes&unix.STATX_ATTR_DAX != 0 ||
		f.id != (fileID{unix.Mkdev(stat.Dev_major, stat.Dev_minor), stat.Ino}) {
		return nil
	}
	return &proof{file: f}
}

// proof collects the sums of a file while it is read.
type proof struct {
	file    *trackedFile
	groups  []groupSum
	pending []blockSum // the checksums of the group that is being read
}

// add records the checksum of a block. Blocks must be added in ascending order.
func (p *proof) add(s blockSum) {
	if len(p.pending) > 0 && p.pending[0].index/groupBlocks != s.index/groupBlocks {
		p.flush()
	}
	p.pending = append(p.pending, s)
}

func (p *proof) flush() {
	if len(p.pending) > 0 {
		p.groups = append(p.groups, groupSum{p.pending[0].index / groupBlocks * groupBlocks, sumOf(p.pending)})
		p.pending = p.pending[:0]
	}
}

// complete marks the file as settled. That is safe even after a write since the scan: the write has changed the file's
// stat, so the next scan discards this trackedFile.
func (p *proof) complete() error {
	p.flush()
	p.file.groups = p.groups
	p.file.settled = true
	return nil
}

func sumOf(blocks []blockSum) checksum {
	data := make([]byte, 0, len(blocks)*(8+sha256.Size))
	for _, s := range blocks {
		data = append(binary.BigEndian.AppendUint64(data, uint64(s.index)), s.sum[:]...)
	}
	return sha256.Sum256(data)
}
