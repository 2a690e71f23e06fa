//go:build linux

package mover

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

const lostAndFound = "lost+found"

// volume is a top directory. It stays open, so that syncfs reports every write error since the mover started.
type volume struct {
	path string
	fd   int
}

type fileID struct{ device, inode uint64 }

// node is a name in an open directory. All access to volumes goes through nodes, one name at a time and without
// following symlinks.
type node struct {
	dir    int
	name   string
	parent int32 // the index of dir in the listing
	stat   unix.Stat_t
}

func (n *node) kind() uint32 { return n.stat.Mode & unix.S_IFMT }

func (n *node) id() fileID { return fileID{uint64(n.stat.Dev), n.stat.Ino} }

// hasLinks reports whether the inode has other names.
func (n *node) hasLinks() bool { return n.stat.Nlink > 1 && n.kind() != unix.S_IFDIR }

func (n *node) lstat() error {
	return os.NewSyscallError("stat", unix.Fstatat(n.dir, n.name, &n.stat, unix.AT_SYMLINK_NOFOLLOW))
}

// open does not block if the file has just been replaced by a FIFO.
func (n *node) open(flags int) (int, error) {
	fd, err := unix.Openat(n.dir, n.name, flags|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0o600)
	return fd, os.NewSyscallError("open", err)
}

// closeReadOnly closes a descriptor that has nothing to flush, so that an error would mean nothing.
func closeReadOnly(fd int) { _ = unix.Close(fd) }

// eachChild calls visit for the names in the directory n, in order. index is that of n in the listing.
func (n *node) eachChild(index int32, visit func(*node) error) error {
	fd, err := n.open(unix.O_RDONLY | unix.O_DIRECTORY)
	if err != nil {
		return err
	}

	dir := os.NewFile(uintptr(fd), n.name)
	defer func() { _ = dir.Close() }()

	names, err := sortedNames(dir)
	if err != nil {
		return err
	}

	child := &node{dir: fd, parent: index}
	for _, child.name = range names {
		if err := visit(child); err != nil {
			return err
		}
	}
	return nil
}

func sortedNames(dir interface{ Readdirnames(int) ([]string, error) }) (names []string, err error) {
	for err == nil {
		var batch []string
		batch, err = dir.Readdirnames(4096)
		names = append(names, batch...)
		if len(names) > maxFiles {
			return nil, errTooManyFiles
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, os.NewSyscallError("read directory", err)
	}

	slices.Sort(names)
	return slices.Compact(names), nil // a file that is replaced meanwhile can appear twice
}

// scope says what a transfer leaves out because a mover is restricted. Both ends use the same one.
type scope struct {
	// skipTop leaves out the metadata of top directories, which belong to root.
	skipTop bool
	// skipLostAndFound leaves out lost+found in a top directory if it is empty, or closed as mkfs creates it.
	skipLostAndFound bool
}

// walker visits the files of all volumes in the order of a listing.
type walker struct {
	scope
	list *listing
	// visit returns the index of the node in the listing, or noEntry to skip its children.
	visit func(*node) (int32, error)
	// fail returns the error that ends the walk, or nil to skip the file.
	fail func(path string, err error) error

	links map[fileID]int32 // of the current volume
}

func (w *walker) walk(ctx context.Context) error {
	for _, v := range w.list.volumes {
		w.links = map[fileID]int32{}
		if err := w.walkNode(ctx, &node{dir: v.fd, name: ".", parent: noEntry}); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) walkNode(ctx context.Context, n *node) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	index := int32(noEntry)
	err := n.lstat()
	if err == nil && !w.skips(n) {
		index, err = w.visit(n)
	}
	if err == nil && index != noEntry && n.kind() == unix.S_IFDIR {
		var childErr error
		err = n.eachChild(index, func(child *node) error {
			childErr = w.walkNode(ctx, child)
			return childErr
		})
		if childErr != nil {
			return childErr
		}
	}
	switch {
	case err == nil:
		return nil
	case n.parent == noEntry:
		return fileError(w.list.path(n.parent, n.name), err)
	}

	return w.fail(w.list.path(n.parent, n.name), err)
}

func (w *walker) skips(n *node) bool {
	if !w.skipLostAndFound || n.name != lostAndFound || n.kind() != unix.S_IFDIR ||
		w.list.entries[n.parent].Parent != noEntry {
		return false
	}
	err := n.eachChild(noEntry, func(*node) error { return unix.ENOTEMPTY })
	// Of a closed directory, only the link count can be seen. It shows subdirectories.
	return err == nil || (errors.Is(err, unix.EACCES) && n.stat.Uid == 0 && n.stat.Nlink <= 2)
}

// entry returns the entry of n, which is a hard link if noteLinks has seen its inode.
func (w *walker) entry(n *node) (entry, error) {
	if n.parent == noEntry && w.skipTop {
		return entry{name: n.name, header: header{Parent: noEntry, Mode: unix.S_IFDIR}}, nil
	}
	if first, ok := w.links[n.id()]; ok && n.hasLinks() {
		return entry{name: n.name, header: header{Parent: n.parent, Link: first}}, nil
	}
	return n.entry()
}

// noteLinks makes n, which has this index in the listing, the first name of its inode unless that has one.
func (w *walker) noteLinks(n *node, index int32) {
	if _, ok := w.links[n.id()]; !ok && n.hasLinks() {
		w.links[n.id()] = index
	}
}

// cursor finds the entries of a listing on disk. It keeps the ancestors of the last one open.
type cursor struct {
	list    *listing
	indexes []int32
	fds     []int
}

// node returns a node without a stat, which is valid until the next call.
func (c *cursor) node(index int32) (*node, error) {
	e := c.list.entries[index]
	if e.Parent == noEntry {
		c.keep(0)
		return &node{dir: c.list.volumeOf(index).fd, name: e.name, parent: noEntry}, nil
	}
	if depth := slices.Index(c.indexes, e.Parent); depth >= 0 {
		c.keep(depth + 1)
		return &node{dir: c.fds[depth], name: e.name, parent: e.Parent}, nil
	}

	parent, err := c.node(e.Parent)
	if err != nil {
		return nil, err
	}

	fd, err := parent.open(unix.O_PATH | unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}

	c.indexes = append(c.indexes, e.Parent)
	c.fds = append(c.fds, fd)
	return &node{dir: fd, name: e.name, parent: e.Parent}, nil
}

func (c *cursor) keep(depth int) {
	for _, fd := range c.fds[depth:] {
		closeReadOnly(fd)
	}
	c.indexes = c.indexes[:depth]
	c.fds = c.fds[:depth]
}

func (c *cursor) close() { c.keep(0) }
