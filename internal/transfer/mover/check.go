//go:build linux

package mover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// usage is an amount of space.
type usage struct{ bytes, inodes int64 }

// space returns what a volume has free, and the unit in which it allocates. Blocks that are reserved for root do not
// count, because the workload may not be able to use them.
func (v volume) space() (free usage, unit int64, err error) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(v.fd, &fs); err != nil {
		return usage{}, 0, fileError(v.path, os.NewSyscallError("statfs", err))
	}

	// A file system without a limit reports a total of 0.
	const unlimited = 1 << 60
	size := max(int64(fs.Frsize), 1)
	free = usage{unlimited, unlimited}
	if fs.Blocks != 0 {
		free.bytes = int64(min(fs.Bavail, uint64(unlimited/size))) * size
	}
	if fs.Files != 0 {
		free.inodes = int64(min(fs.Ffree, unlimited))
	}

	return free, min(size, pageSize), nil // network file systems report their transfer size
}

// needs returns the space that the entries of the volume with this number take.
func (l *listing) needs(number int, unit int64) usage {
	var need usage
	for i := int(l.tops[number]) + 1; i < len(l.entries) && l.entries[i].Parent != noEntry; i++ {
		e := l.entries[i]
		need.bytes += (e.Data + unit - 1) / unit * unit
		if e.Link == 0 {
			need.inodes++
		}
	}
	return need
}

// used returns the space that the files on a volume take, which a round reuses or frees.
func (v volume) used(ctx context.Context) (usage, error) {
	var used usage
	linked := map[fileID]bool{}
	var count func(*node) error
	count = func(n *node) error {
		if err := n.lstat(); err != nil || linked[n.id()] || ctx.Err() != nil {
			return context.Cause(ctx) // a file that cannot be read cannot be freed either
		}
		if n.hasLinks() {
			linked[n.id()] = true
		}

		used.inodes++
		if n.kind() == unix.S_IFDIR {
			_ = n.eachChild(noEntry, count)
		} else {
			used.bytes += n.stat.Blocks * 512
		}
		return nil
	}

	err := (&node{dir: v.fd, name: "."}).eachChild(noEntry, count)
	return used, fileError(v.path, err)
}

// checkSpace refuses a listing that does not fit, before anything is deleted.
func (l *listing) checkSpace(ctx context.Context) error {
	for number, v := range l.volumes {
		free, unit, err := v.space()
		if err != nil {
			return err
		}

		need := l.needs(number, unit)
		if need.bytes <= free.bytes && need.inodes <= free.inodes {
			continue
		}

		used, err := v.used(ctx)
		switch {
		case err != nil:
			return err
		case need.bytes > free.bytes+used.bytes:
			return fatalf("the data of %s needs %s, but the target has room for %s; choose a larger --target-size",
				v.path, formatBytes(need.bytes), formatBytes(free.bytes+used.bytes))
		case need.inodes > free.inodes+used.inodes:
			return fatalf("the files of %s need %d inodes, but the target has %d; choose a larger --target-size",
				v.path, need.inodes, free.inodes+used.inodes)
		}
	}

	return nil
}

// checkRestricted refuses the first file that a receiver without capabilities could not create, or not read again.
func (l *listing) checkRestricted(uid int, groups []int) error {
	const advice = "change that, or let the movers run as root, which needs Pod Security level baseline"
	for i := range l.entries {
		e := l.entries[i]
		if e.Parent == noEntry || e.Link != 0 {
			continue
		}

		xattrs, _ := parseXattrs(e.xattrs())
		switch {
		case int(e.UID) != uid || !slices.Contains(groups, int(e.GID)):
			return fatalf("%s belongs to %d:%d, but the mover runs as user %d with groups %v; %s",
				l.pathOf(int32(i)), e.UID, e.GID, uid, groups, advice)
		case e.Mode&0o400 == 0 || (e.kind() == unix.S_IFDIR && e.Mode&0o100 == 0):
			return fatalf("%s has mode %04o, so its owner cannot read it; %s", l.pathOf(int32(i)), e.Mode&0o7777, advice)
		case slices.ContainsFunc(xattrs, func(x xattr) bool { return x.name == capabilityXattr }):
			return fatalf("%s has file capabilities; %s", l.pathOf(int32(i)), advice)
		}
	}

	return nil
}

// describeSpace states what each volume needs and has, for a target that filled up although it passed checkSpace.
func (l *listing) describeSpace(ctx context.Context) string {
	var out []string
	for number, v := range l.volumes {
		free, unit, _ := v.space() // the error to report is that it is full
		used, _ := v.used(ctx)
		out = append(out, fmt.Sprintf("the data of %s needs %s plus the file system's overhead, and there is room for %s",
			v.path, formatBytes(l.needs(number, max(unit, 1)).bytes), formatBytes(free.bytes+used.bytes)))
	}
	return strings.Join(out, "; ")
}

// check runs before a round changes anything.
func (t *target) check(ctx context.Context, restricted bool) error {
	for _, v := range t.list.volumes {
		// A replaced receiver may still be running. Other errors mean that the file system has no such locks.
		if errors.Is(unix.Flock(v.fd, unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
			return fmt.Errorf("another process has locked %s; waiting for it to end", v.path)
		}
	}

	if restricted {
		groups, err := os.Getgroups()
		if err != nil {
			return err
		}
		if err := t.list.checkRestricted(os.Geteuid(), append(groups, os.Getegid())); err != nil {
			return err
		}
	}

	return t.list.checkSpace(ctx)
}
