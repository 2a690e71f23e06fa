//go:build linux

package mover

import (
	"cmp"
	"context"
	"time"
)

// Audit reads volumes in full, and returns the digest that a final round would have.
func Audit(ctx context.Context, config Config) (string, error) {
	volumes, err := openVolumes(config.Volumes)
	if err != nil {
		return "", err
	}
	defer closeVolumes(volumes)

	s := &source{list: listing{volumes: volumes}, scope: scope{config.Restricted, config.Restricted}, final: true}
	a := &auditor{cursor: cursor{list: &s.list}, digest: newDigest(), limit: config.ReadLimit}
	defer a.cursor.close()

	if err := s.scan(ctx, func(e *entry) error {
		a.digest.addEntry(*e)
		return nil
	}); err != nil {
		return "", err
	}

	for file := range int32(len(s.list.entries)) {
		if err := a.read(ctx, file); err != nil {
			return "", s.fail(s.list.pathOf(file), err)
		}
	}

	if err := a.queue.drain(); err != nil {
		return "", err
	}
	return a.digest.String(), nil
}

type auditor struct {
	cursor   cursor
	queue    hashQueue
	digest   *digest
	throttle throttle
	limit    int64
}

func (a *auditor) read(ctx context.Context, file int32) error {
	e := a.cursor.list.entries[file]
	if e.Size == 0 {
		return nil
	}

	fd, err := a.cursor.open(file)
	if err != nil {
		return err
	}
	defer closeReadOnly(fd)

	return eachBlock(fd, e, func(index int64) error {
		b, err := a.queue.get()
		if err = cmp.Or(err, context.Cause(ctx)); err == nil {
			err = b.read(fd, index, e.Size)
		}
		if err != nil {
			return err
		}

		delay := a.throttle.delay(time.Now(), len(b.data), a.limit)
		for delay > 0 && wait(ctx, delay) {
			delay = a.throttle.delay(time.Now(), 0, a.limit)
		}

		a.queue.add(b, true, func() error {
			if b.pages != 0 {
				a.digest.addBlock(position{file, index}, b.sum)
			}
			return nil
		})
		return nil
	})
}
