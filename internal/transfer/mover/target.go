//go:build linux

package mover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// maxProbes is how many combinations of owner, mode and extended attributes a round tries before it receives data.
const maxProbes = 1000

// target gives the receiver's volumes the names and metadata of a listing, for one round.
type target struct {
	list  listing
	scope scope
	cache *sumCache
	// emptySparseFiles frees space for holes that the sender would punch too late.
	emptySparseFiles bool

	exists []bool      // for each entry
	sums   []*fileSums // for each entry that is a regular file
}

// prune deletes what the listing does not have, and resizes files. It comes first so that a full volume has room.
func (t *target) prune(ctx context.Context) error {
	t.exists = make([]bool, len(t.list.entries))
	t.sums = make([]*fileSums, len(t.list.entries))
	children := map[int32][]int32{}
	for i := range t.list.entries {
		parent := t.list.entries[i].Parent
		children[parent] = append(children[parent], int32(i))
	}

	tops := t.list.tops
	w := &walker{scope: t.scope, list: &t.list, fail: fileError}
	w.visit = func(n *node) (index int32, err error) {
		if n.parent == noEntry {
			index = tops[0]
			tops = tops[1:]
			t.exists[index] = true
			if t.scope.skipLostAndFound {
				_ = unix.Unlinkat(n.dir, lostAndFound, unix.AT_REMOVEDIR) // the source may have none; fails unless it is empty
			}
			return index, nil
		}

		i, found := slices.BinarySearchFunc(children[n.parent], n.name, func(index int32, name string) int {
			return strings.Compare(t.list.entries[index].name, name)
		})
		if !found || !t.canKeep(n, t.list.entries[children[n.parent][i]], w.links[n.id()]) {
			return noEntry, t.remove(ctx, n)
		}

		index = children[n.parent][i]
		t.exists[index] = true
		w.noteLinks(n, index)
		if want := t.list.entries[index]; want.kind() == unix.S_IFREG {
			t.sums[index] = t.cache.of(n)
			return index, t.resize(n, t.sums[index], want.Size)
		}
		return index, n.refuseMount()
	}
	return w.walk(ctx)
}

// refuseMount fails for a directory that is a mount point. Its files are not the target's, and would not be synced.
func (n *node) refuseMount() error {
	var stat unix.Statx_t
	if n.kind() == unix.S_IFDIR && unix.Statx(n.dir, n.name, unix.AT_SYMLINK_NOFOLLOW, 0, &stat) == nil &&
		stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return os.NewSyscallError("open", unix.EXDEV)
	}
	return nil
}

// canKeep reports whether n can become want. link is the entry that has already kept its inode, or 0.
func (t *target) canKeep(n *node, want *entry, link int32) bool {
	switch {
	case want.Link != 0 || link != 0:
		return want.Link == link
	case n.kind() != want.kind():
		return false
	case n.kind() == unix.S_IFLNK:
		text, err := n.readLink()
		return err == nil && text == want.extra
	}
	return !t.emptySparseFiles || want.Data == want.Size
}

func (t *target) remove(ctx context.Context, n *node) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err := n.refuseMount(); err != nil {
		return err
	}
	if !n.hasLinks() {
		t.cache.remove(n.id())
	}

	flags := 0
	if n.kind() == unix.S_IFDIR {
		flags = unix.AT_REMOVEDIR
		_ = n.chmod(0o700) // if it was needed, the next call fails
		err := n.eachChild(noEntry, func(child *node) error {
			if err := child.lstat(); err != nil {
				return err
			}
			return t.remove(ctx, child)
		})
		if err != nil {
			return err
		}
	}

	return n.changeParent("delete", func() error { return unix.Unlinkat(n.dir, n.name, flags) })
}

// changeParent runs a change of the directory that has n. Without capabilities, a read-only directory must be opened
// first; finish restores its mode.
func (n *node) changeParent(action string, change func() error) error {
	err := change()
	if errors.Is(err, unix.EACCES) && unix.Fchmodat(n.dir, ".", 0o700, 0) == nil {
		err = change()
	}
	return os.NewSyscallError(action, err)
}

// openForWriting opens a regular file, even a read-only one; finish restores its mode.
func (n *node) openForWriting() (int, error) {
	fd, err := n.open(unix.O_RDWR)
	if errors.Is(err, unix.EACCES) && n.lstat() == nil && n.chmod(0o600) == nil {
		return n.open(unix.O_RDWR)
	}
	return fd, err
}

// closeWritten closes a file and declares its sums valid, which they are unless failed is set.
func closeWritten(fd int, sums *fileSums, failed error) error {
	var stat unix.Stat_t
	sums.stamp = stamp{}
	err := cmp.Or(failed, os.NewSyscallError("stat", unix.Fstat(fd, &stat)), os.NewSyscallError("close", unix.Close(fd)))
	if err == nil {
		sums.stamp = stampOf(&stat)
	}
	return err
}

func (t *target) resize(n *node, sums *fileSums, size int64) error {
	if n.stat.Size == size {
		return nil
	}

	fd, err := n.openForWriting()
	if err != nil {
		return err
	}
	if size < n.stat.Size {
		t.cache.forgetFrom(sums, size/blockSize)
	}
	return closeWritten(fd, sums, os.NewSyscallError("set size", unix.Ftruncate(fd, size)))
}

// create adds the missing entries, with files that are one hole. It gives the first of each kind its metadata at once,
// so that a target that cannot store it is refused before any data is sent.
func (t *target) create(ctx context.Context) error {
	c := &cursor{list: &t.list}
	linked := &cursor{list: &t.list}
	defer c.close()
	defer linked.close()

	probed := map[entry]bool{}
	for i, exists := range t.exists {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		} else if exists {
			continue
		}

		index := int32(i)
		want := t.list.entries[i]
		n, err := c.node(index)
		if err == nil {
			err = t.createEntry(n, index, linked)
		}

		probe := entry{header: header{Mode: want.Mode, UID: want.UID, GID: want.GID}, extra: want.xattrs()}
		if err == nil && want.Link == 0 && !probed[probe] && len(probed) < maxProbes {
			probed[probe] = true
			var have entry
			if have, err = n.entry(); err == nil {
				_, err = t.setMetadata(n, have, index)
			}
		}
		if err != nil {
			return fileError(t.list.pathOf(index), err)
		}
	}

	return nil
}

func (t *target) createEntry(n *node, index int32, linked *cursor) error {
	want := t.list.entries[index]
	var first *node
	var err error
	if want.Link != 0 {
		if first, err = linked.node(want.Link); err != nil {
			return err
		} else if err := first.lstat(); err != nil {
			return err
		} else if t.sums[want.Link] != nil {
			t.sums[want.Link] = t.cache.of(first) // the link changes the ctime, which would hide a foreign write
		}
	}

	if err := n.changeParent("create", func() error { return n.create(want, first) }); err != nil {
		return err
	}
	if err := n.lstat(); err != nil {
		return err
	}

	switch {
	case want.kind() == unix.S_IFDIR:
		return n.chmod(0o700) // a default ACL may have closed it
	case want.kind() == unix.S_IFREG:
		t.cache.remove(n.id())
		t.sums[index] = t.cache.of(n)
		t.sums[index].known = allBlocks
	case want.Link != 0 && t.sums[want.Link] != nil:
		t.sums[want.Link].stamp = stampOf(&n.stat)
	}

	return nil
}

// create fails if n exists. first is the existing name for a hard link.
func (n *node) create(want *entry, first *node) error {
	switch want.kind() {
	case unix.S_IFDIR:
		return unix.Mkdirat(n.dir, n.name, 0o700)
	case unix.S_IFLNK:
		return unix.Symlinkat(want.extra, n.dir, n.name)
	case unix.S_IFIFO:
		return unix.Mknodat(n.dir, n.name, unix.S_IFIFO|0o600, 0)
	case unix.S_IFREG:
		fd, err := n.open(unix.O_WRONLY | unix.O_CREAT | unix.O_EXCL)
		if err != nil {
			return errors.Unwrap(err)
		}
		return cmp.Or(unix.Ftruncate(fd, want.Size), unix.Close(fd))
	}

	return unix.Linkat(first.dir, first.name, n.dir, n.name, 0)
}

// setMetadata gives n, which is described by have, the metadata of an entry. It returns what the target then has.
func (t *target) setMetadata(n *node, have entry, index int32) (entry, error) {
	want := t.list.entries[index]
	if lostMetadata(&have, want) == "" {
		return have, nil
	}

	have, err := n.setMetadata(&have, want)
	if err != nil {
		return entry{}, err
	}
	if lost := lostMetadata(&have, want); lost != "" {
		return entry{}, fatalf("the target does not keep the %s of %s; use a StorageClass that does",
			lost, t.list.pathOf(index))
	}
	if sums := t.sums[index]; sums != nil {
		sums.stamp = stampOf(&n.stat)
	}

	return have, nil
}

// finish sets the metadata, and returns a digest of what it then finds on the target.
func (t *target) finish(ctx context.Context) (string, error) {
	digest := newDigest()
	reader := &sumReader{cache: t.cache, cursor: cursor{list: &t.list}, visit: func(at position, sum checksum) error {
		digest.addBlock(at, sum)
		return nil
	}}
	defer reader.cursor.close()

	var next int32
	w := &walker{scope: t.scope, list: &t.list, fail: fileError}
	w.visit = func(n *node) (int32, error) {
		index := next
		have, err := w.entry(n)
		if err != nil {
			return noEntry, err
		}
		if int(index) == len(t.list.entries) || !have.isSameFile(t.list.entries[index]) {
			return noEntry, errForeignWrite(t.list.path(n.parent, n.name))
		}

		next++
		w.noteLinks(n, index)
		if have.kind() == unix.S_IFREG {
			t.sums[index] = t.cache.of(n)
			if err := reader.read(ctx, index, t.sums[index]); err != nil {
				return noEntry, err
			}
		}

		have, err = t.setMetadata(n, have, index)
		digest.addEntry(have)
		return index, err
	}

	if err := w.walk(ctx); err != nil {
		return "", err
	} else if int(next) < len(t.list.entries) {
		return "", errForeignWrite(t.list.pathOf(next))
	}
	return digest.String(), nil
}

func errForeignWrite(path string) error {
	return fmt.Errorf("%s is not as the mover left it; stop whatever else writes to the target", path)
}
