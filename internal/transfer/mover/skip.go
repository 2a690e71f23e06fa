//go:build linux

package mover

// skipFile takes the place of sendFile for a settled file, which the tracker knows to be unchanged. It reads only
// those groups of blocks for which the target's checksums differ from the recorded ones.
func (r *sendRound) skipFile(c *cursor, file int32, f *trackedFile) error {
	var read int64
	var sums []blockSum
	for _, group := range f.groups {
		first := position{file, group.first}

		var err error
		sums, err = r.appendTargetSums(sums[:0], first)
		if err != nil {
			return err
		}

		if sumOf(sums) == group.sum {
			err = r.skipGroup(file, sums)
		} else {
			read += groupBlocks * blockSize
			err = r.sendGroup(c, first)
		}
		if err != nil {
			return err
		}
	}

	skipped := max(r.list.entries[file].Data-read, 0)
	r.session.updateProgress(func(p *progress) {
		p.Copied += skipped
		p.Skips.Bytes += skipped
		if f.changed {
			p.Skips.ChangedBytes += skipped
		}
	})
	return r.clearBefore(position{file: file + 1})
}

// appendTargetSums clears the target's remaining blocks before a group, and appends the target's sums for the group.
func (r *sendRound) appendTargetSums(sums []blockSum, first position) ([]blockSum, error) {
	if err := r.clearBefore(first); err != nil {
		return nil, err
	}

	end := position{first.file, first.block + groupBlocks}
	for r.targetAt.before(end) {
		sums = append(sums, blockSum{r.targetAt.block, r.targetSum})
		if err := r.nextTargetSum(); err != nil {
			return nil, err
		}
	}
	return sums, nil
}

// skipGroup accounts for blocks that the target already has. The final round adds their sums to the digest.
func (r *sendRound) skipGroup(file int32, sums []blockSum) error {
	// The digest needs the blocks in order, so the queued ones go first.
	if err := r.queue.drain(); err != nil {
		return err
	}

	if r.final {
		for _, s := range sums {
			r.digest.addBlock(position{file, s.index}, s.sum)
		}
	}
	return nil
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
