//go:build linux

package mover

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// groupBlocks bounds the cost of inserting a sum in the middle of a large file.
	groupBlocks = 256
	allBlocks   = maxFileSize / blockSize
)

type blockSum struct {
	index int64
	sum   checksum
}

// stamp changes with every write to a file.
type stamp struct{ ctime, size int64 }

func stampOf(stat *unix.Stat_t) stamp { return stamp{stat.Ctim.Nano(), stat.Size} }

// fileSums has the sums of those blocks of a target file that are not all zeros. Every sum comes from reading the file,
// and never from the sender or from the data that it sent.
type fileSums struct {
	stamp  stamp        // of the file when the sums were last valid
	known  int64        // blocks from this index on have not been read yet
	groups [][]blockSum // sorted; the blocks of a group have the same index/groupBlocks; none is empty
}

func (f *fileSums) find(index int64) (group int, found bool) {
	return slices.BinarySearchFunc(f.groups, index/groupBlocks, func(g []blockSum, number int64) int {
		return cmp.Compare(g[0].index/groupBlocks, number)
	})
}

func findBlock(group []blockSum, index int64) (int, bool) {
	return slices.BinarySearchFunc(group, index, func(s blockSum, index int64) int { return cmp.Compare(s.index, index) })
}

// sumCache keeps the sums of the target between rounds and sessions, so that a final round need not read it.
type sumCache struct {
	files map[fileID]*fileSums

	mu     sync.Mutex // guards blocks, and the groups of all files
	blocks int64
}

// of returns the sums of n. If somebody else has written to it, none are known.
func (c *sumCache) of(n *node) *fileSums {
	f := c.files[n.id()]
	if f == nil {
		f = &fileSums{}
		c.files[n.id()] = f
	}
	if f.stamp != stampOf(&n.stat) {
		c.forgetFrom(f, 0)
		f.stamp = stampOf(&n.stat)
	}
	return f
}

func (c *sumCache) remove(id fileID) {
	if f := c.files[id]; f != nil {
		c.forgetFrom(f, 0)
		delete(c.files, id)
	}
}

// forgetFrom makes the blocks from index on unknown.
func (c *sumCache) forgetFrom(f *fileSums, index int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	f.known = min(f.known, index)
	for last := len(f.groups) - 1; last >= 0; last-- {
		keep, _ := findBlock(f.groups[last], index)
		c.blocks -= int64(len(f.groups[last]) - keep)
		f.groups[last] = f.groups[last][:keep]
		if keep > 0 {
			return
		}
		f.groups = slices.Delete(f.groups, last, last+1)
	}
}

// set records b, which was read at this index.
func (c *sumCache) set(f *fileSums, index int64, b *block) {
	c.mu.Lock()
	defer c.mu.Unlock()

	g, found := f.find(index)
	if !found {
		f.groups = slices.Insert(f.groups, g, nil)
	}

	group := f.groups[g]
	c.blocks -= int64(len(group))
	i, found := findBlock(group, index)
	switch {
	case b.pages != 0 && found:
		group[i].sum = b.sum
	case b.pages != 0:
		group = slices.Insert(group, i, blockSum{index, b.sum})
	case found:
		group = slices.Delete(group, i, i+1)
	}

	if len(group) == groupBlocks && !found {
		group = slices.Clone(group) // a full group needs no spare capacity
	}

	c.blocks += int64(len(group))
	f.groups[g] = group
	if len(group) == 0 {
		f.groups = slices.Delete(f.groups, g, g+1)
	}
}

// isFull leaves some room beyond the limit of the source, because a round may add blocks before it removes others.
func (c *sumCache) isFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocks > (maxBytes+maxBytes/8)/blockSize
}

// next returns the first known sum from index on.
func (c *sumCache) next(f *fileSums, index int64) (blockSum, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for g, _ := f.find(index); g < len(f.groups); g++ {
		if i, _ := findBlock(f.groups[g], index); i < len(f.groups[g]) {
			return f.groups[g][i], true
		}
	}
	return blockSum{}, false
}

// sumReader yields the sums of target files, and reads the blocks that the cache does not know.
type sumReader struct {
	cache  *sumCache
	cursor cursor
	queue  hashQueue
	visit  func(position, checksum) error
}

// read visits the sums of the file with this index in the listing. What it has read stays known if it is interrupted.
func (r *sumReader) read(ctx context.Context, file int32, f *fileSums) error {
	for s, ok := r.cache.next(f, 0); ok; s, ok = r.cache.next(f, s.index+1) {
		if err := r.visit(position{file, s.index}, s.sum); err != nil {
			return err
		}
	}

	if f.known == allBlocks {
		return nil
	}

	n, err := r.cursor.node(file)
	if err != nil {
		return err
	}

	fd, err := n.open(unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer closeReadOnly(fd)

	// If an earlier receiver's writeback failed, the page cache has data that the disk lacks.
	_ = unix.Fadvise(fd, f.known*blockSize, 0, unix.FADV_DONTNEED)
	size := r.cursor.list.entries[file].Size
	err = eachExtent(fd, f.known*blockSize, size, blocksOf(func(index int64) error {
		b, err := r.queue.get()
		if err = cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		if err := b.read(fd, index, size); err != nil {
			return err
		}

		r.queue.add(b, true, func() error {
			r.cache.set(f, index, b)
			f.known = index + 1
			if b.pages == 0 {
				return nil
			}
			return r.visit(position{file, index}, b.sum)
		})
		return nil
	}))

	if err = cmp.Or(err, r.queue.drain()); err == nil {
		f.known = allBlocks
	}
	return err
}
