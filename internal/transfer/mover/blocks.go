//go:build linux

package mover

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash"
	"math/bits"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// blockSize is the unit of comparison. A block of zeros counts as absent, whether or not it is a hole.
	blockSize = 64 << 10
	// pageSize is the unit of holes within a block.
	pageSize = blockSize / 16
	// maxPendingBlocks is how many blocks are hashed concurrently.
	maxPendingBlocks = 32

	positionBytes = 4 + 8
)

// position identifies a block by the index of its file in the listing, and its index in the file.
type position struct {
	file  int32
	block int64
}

func (p position) before(q position) bool {
	return p.file < q.file || (p.file == q.file && p.block < q.block)
}

func (p position) appendTo(out []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(out, uint32(p.file)), uint64(p.block))
}

// parsePosition needs positionBytes.
func parsePosition(in []byte) position {
	return position{int32(binary.BigEndian.Uint32(in)), int64(binary.BigEndian.Uint64(in[4:]))}
}

type checksum = [sha256.Size]byte

// block is the content of a block.
type block struct {
	buffer [blockSize]byte
	data   []byte // shorter than buffer at the end of a file
	pages  uint16 // has a bit for each page that is not all zeros
	sum    checksum

	hashed sync.WaitGroup
	done   func() error
}

// read reads the block with this index from a file of this size.
func (b *block) read(fd int, index, size int64) error {
	b.data = b.buffer[:min(blockSize, size-index*blockSize)]
	for n := 0; n < len(b.data); {
		m, err := unix.Pread(fd, b.data[n:], index*blockSize+int64(n))
		if err != nil {
			return os.NewSyscallError("read", err)
		} else if m == 0 {
			return errChanged
		}
		n += m
	}

	for i := 0; i*pageSize < len(b.data); i++ {
		// A page is all zeros if it starts with one, and each byte equals the next.
		page := b.data[i*pageSize : min((i+1)*pageSize, len(b.data))]
		if page[0] != 0 || !bytes.Equal(page[1:], page[:len(page)-1]) {
			b.pages |= 1 << i
		}
	}
	return nil
}

// hash leaves out trailing zeros, so that a sum stays valid when its file grows.
func (b *block) hash() {
	end := min(bits.Len16(b.pages)*pageSize, len(b.data))
	b.sum = sha256.Sum256(bytes.TrimRight(b.data[:end], "\x00"))
}

// eachRun divides the first size bytes of a block into runs of pages that are all set or all unset.
func eachRun(pages uint16, size int, visit func(start, end int, isSet bool) error) error {
	for start := 0; start < size; {
		isSet := pages&1 != 0
		count := bits.TrailingZeros16(pages)
		if isSet {
			count = bits.TrailingZeros16(^pages)
		}

		end := min(start+count*pageSize, size)
		if err := visit(start, end, isSet); err != nil {
			return err
		}

		start = end
		pages = pages >> count
	}

	return nil
}

// eachExtent calls visit for the ranges between offset and size that are not holes.
func eachExtent(fd int, offset, size int64, visit func(start, end int64) error) error {
	for offset < size {
		start, err := unix.Seek(fd, offset, unix.SEEK_DATA)
		if err == nil {
			offset, err = unix.Seek(fd, start, unix.SEEK_HOLE)
		}
		if errors.Is(err, unix.ENXIO) || (err == nil && start >= size) {
			return nil
		} else if err != nil {
			return os.NewSyscallError("seek", err)
		}

		offset = min(max(offset, start+1), size)
		if err := visit(start, offset); err != nil {
			return err
		}
	}

	return nil
}

// blocksOf turns visit into a visitor of ascending extents, which calls it once for each block that they touch.
func blocksOf(visit func(index int64) error) func(start, end int64) error {
	var next int64
	return func(start, end int64) error {
		for next = max(next, start/blockSize); next*blockSize < end; next++ {
			if err := visit(next); err != nil {
				return err
			}
		}
		return nil
	}
}

// hashQueue hashes blocks on all cores. Their callbacks run in order, in the goroutine that uses the queue.
type hashQueue struct {
	pending, free []*block
}

// get returns an empty block. If too many are pending, it completes the oldest.
func (q *hashQueue) get() (*block, error) {
	if len(q.pending) == maxPendingBlocks {
		if err := q.completeOldest(); err != nil {
			return nil, err
		}
	}
	if len(q.free) == 0 {
		return &block{}, nil
	}

	b := q.free[len(q.free)-1]
	q.free = q.free[:len(q.free)-1]
	b.data = nil
	b.pages = 0
	return b, nil
}

// add queues done, and sets b.sum before it runs if needsSum is true and b is not all zeros.
func (q *hashQueue) add(b *block, needsSum bool, done func() error) {
	b.done = done
	q.pending = append(q.pending, b)
	switch {
	case !needsSum || b.pages == 0:
	case len(b.data) <= 2*pageSize: // cheaper than a goroutine
		b.hash()
	default:
		b.hashed.Go(b.hash)
	}
}

func (q *hashQueue) completeOldest() error {
	b := q.pending[0]
	q.pending = q.pending[1:]
	q.free = append(q.free, b)
	b.hashed.Wait()
	return b.done()
}

// drain runs all pending callbacks, and returns the first error.
func (q *hashQueue) drain() error {
	var first error
	for len(q.pending) > 0 {
		first = cmp.Or(first, q.completeOldest())
	}
	return first
}

// digest covers all entries and all blocks of a listing.
type digest struct {
	entries, blocks hash.Hash
	scratch         []byte
}

func newDigest() *digest { return &digest{entries: sha256.New(), blocks: sha256.New()} }

func (d *digest) addEntry(e entry) {
	e.Data = 0
	d.scratch = e.appendTo(binary.BigEndian.AppendUint32(d.scratch[:0], uint32(len(e.extra))))
	d.entries.Write(d.scratch)
}

func (d *digest) addBlock(at position, sum checksum) {
	d.scratch = append(at.appendTo(d.scratch[:0]), sum[:]...)
	d.blocks.Write(d.scratch)
}

func (d *digest) String() string {
	sum := sha256.Sum256(d.blocks.Sum(d.entries.Sum(nil)))
	return hex.EncodeToString(sum[:])
}
