//go:build linux

package mover

// skipFile is sendFile for a settled file. It reads only those groups of blocks for which the target has other sums.
func (r *sendRound) skipFile(c *cursor, file int32, f *trackedFile) error {
	read, sums := int64(0), []blockSum(nil)
	for _, group := range f.groups {
		if err := r.clearBefore(position{file, group.first}); err != nil {
			return err
		}
		for sums = sums[:0]; r.targetAt.before(position{file, group.first + groupBlocks}); {
			sums = append(sums, blockSum{r.targetAt.block, r.targetSum})
			if err := r.nextTargetSum(); err != nil {
				return err
			}
		}
		if sumOf(sums) != group.sum {
			read += groupBlocks * blockSize
			if err := r.sendGroup(c, position{file, group.first}); err != nil {
				return err
			}
			continue
		}
		if err := r.queue.drain(); err != nil { // the digest has the blocks in order
			return err
		}
		for _, s := range sums {
			if r.final {
				r.digest.addBlock(position{file, s.index}, s.sum)
			}
		}
	}
	skipped := max(r.list.entries[file].Data-read, 0)
	r.session.updateProgress(func(p *progress) {
		if p.Copied, p.Skips.Bytes = p.Copied+skipped, p.Skips.Bytes+skipped; f.changed {
			p.Skips.ChangedBytes += skipped
		}
	})
	return r.clearBefore(position{file: file + 1})
}

// sendGroup reads and sends all blocks of a group.
func (r *sendRound) sendGroup(c *cursor, first position) error {
	fd, err := c.open(first.file)
	if err != nil {
		return err
	}
	defer closeReadOnly(fd)
	for i := range int64(groupBlocks) {
		at := position{first.file, first.block + i}
		if !r.list.hasBlock(at) {
			break
		}
		b, err := r.readBlock(fd, at)
		if err != nil {
			return err
		}
		r.queue.add(b, r.final, func() error {
			r.countBlock(at, b)
			return r.sendBlock(at, b)
		})
	}
	return nil
}
