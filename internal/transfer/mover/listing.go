//go:build linux

package mover

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Limits of a transfer. They bound the memory of both movers.
const (
	maxFiles     = 2_000_000
	maxBytes     = 2 << 40   // in blocks that have data
	maxTextBytes = 256 << 20 // of all names, link targets and extended attributes
	maxDepth     = 512
	maxFileSize  = 1 << 62
)

// noEntry is the parent of the top directory of a volume.
const noEntry = -1

// header is the part of an entry that has a fixed size.
type header struct {
	Parent int32 // index in the listing
	// Link is the index of the first name of the same inode, or 0. A hard link has only a parent and a name besides.
	Link           int32
	Mode, UID, GID uint32 // Mode includes the type
	Nanoseconds    uint32
	Seconds        int64 // of the modification time
	Size           int64 // only of regular files
	Data           int64 // the part of Size that is not in holes; it depends on the file system
}

// entry is one name in a volume. It has no path, so it cannot refer to anything outside its parent.
type entry struct {
	header
	name string // "." for a top directory
	// extra is the text of a symlink, and for other kinds the extended attributes. One field saves a sixth of an entry.
	extra string
}

// xattrs returns the extended attributes, as appendXattr encodes them.
func (e *entry) xattrs() string {
	if e.kind() == unix.S_IFLNK {
		return ""
	}
	return e.extra
}

func (e *entry) kind() uint32 { return e.Mode & unix.S_IFMT }

// isSameFile reports whether the entries differ at most in metadata that can be set.
func (e *entry) isSameFile(other *entry) bool {
	samePath := e.Parent == other.Parent && e.name == other.name
	sameShape := e.Link == other.Link && e.kind() == other.kind() && e.Size == other.Size
	return samePath && sameShape && (e.kind() != unix.S_IFLNK || e.extra == other.extra)
}

func (e *entry) appendTo(out []byte) []byte {
	out, _ = binary.Append(out, binary.BigEndian, &e.header) // fails only for types without a fixed size
	out = append(append(out, e.name...), 0)
	return append(out, e.extra...)
}

func parseEntry(payload []byte) (entry, error) {
	var e entry
	n, err := binary.Decode(payload, binary.BigEndian, &e.header)
	name, extra, found := bytes.Cut(payload[n:], []byte{0})
	if err != nil || !found {
		return entry{}, fmt.Errorf("%w: a truncated entry", errProtocol)
	}
	e.name = string(name)
	e.extra = string(extra)
	return e, nil
}

// isValid checks everything that does not depend on other entries.
func (e *entry) isValid() bool {
	if e.Parent == noEntry {
		if e.name != "." || e.kind() != unix.S_IFDIR {
			return false
		}
	} else if !isValidEntryName(e.name) {
		return false
	}

	if e.Link != 0 {
		return *e == entry{header: header{Parent: e.Parent, Link: e.Link}, name: e.name}
	}

	_, validXattrs := parseXattrs(e.xattrs())
	validMode := e.Mode&^(unix.S_IFMT|0o7777) == 0
	validSize := e.Data >= 0 && e.Data <= min(e.Size, maxBytes) && e.Size <= maxFileSize
	if !validXattrs || !validMode || !validSize || e.Nanoseconds >= 1e9 {
		return false
	}

	switch e.kind() {
	case unix.S_IFREG:
		return true
	case unix.S_IFDIR, unix.S_IFIFO:
		return e.Size == 0
	case unix.S_IFLNK:
		return e.Size == 0 && e.extra != "" && len(e.extra) < unix.PathMax && !strings.Contains(e.extra, "\x00")
	}

	return false
}

// listing holds the entries of all volumes, depth first, and sorted by name within a directory.
type listing struct {
	volumes   []volume
	entries   []*entry // pointers, because growing a slice of values would double the peak memory
	tops      []int32  // the index of each volume's top directory
	branch    []int32  // the last entry and its ancestors, from the top
	textBytes int
}

// add appends e if it is valid in this place.
func (l *listing) add(e entry) error {
	if !e.isValid() || !l.canFollow(&e) {
		return fmt.Errorf("%w: entry %d is malformed or out of order", errProtocol, len(l.entries))
	}

	index := int32(len(l.entries))
	if index > 0 && e.extra == l.entries[index-1].extra {
		e.extra = l.entries[index-1].extra // many files inherit one ACL: keep one copy
	} else {
		l.textBytes += len(e.extra)
	}

	l.textBytes += len(e.name)
	l.branch = append(l.branch[:slices.Index(l.branch, e.Parent)+1], index)
	switch {
	case index >= maxFiles:
		return errTooManyFiles
	case l.textBytes > maxTextBytes:
		return fatalf("names and extended attributes exceed the limit of %d MiB for a transfer", maxTextBytes>>20)
	case len(l.branch) > maxDepth:
		return fatalf("%s exceeds the limit of %d nested directories", l.path(e.Parent, e.name), maxDepth)
	}

	if e.Parent == noEntry {
		l.tops = append(l.tops, index)
	}

	l.entries = append(l.entries, &e)
	return nil
}

var errTooManyFiles = fatalf("the volumes exceed the limit of %d files for a transfer", maxFiles)

func (l *listing) canFollow(e *entry) bool {
	if e.Parent == noEntry {
		return len(l.tops) < len(l.volumes)
	}

	depth := slices.Index(l.branch, e.Parent)
	if depth < 0 || l.entries[e.Parent].kind() != unix.S_IFDIR {
		return false
	}
	if depth+1 < len(l.branch) && e.name <= l.entries[l.branch[depth+1]].name {
		return false
	}
	if e.Link == 0 {
		return true
	}

	return e.Link > l.branch[0] && int(e.Link) < len(l.entries) &&
		l.entries[e.Link].Link == 0 && l.entries[e.Link].kind() != unix.S_IFDIR
}

// volumeOf returns the volume that has the entry.
func (l *listing) volumeOf(index int32) volume {
	i, isTop := slices.BinarySearch(l.tops, index)
	if !isTop {
		i--
	}
	return l.volumes[i]
}

// path returns the quoted path of a name in the directory parent, for messages.
func (l *listing) path(parent int32, name string) string {
	if parent == noEntry {
		return "the top directory"
	}
	for ; l.entries[parent].Parent != noEntry; parent = l.entries[parent].Parent {
		name = l.entries[parent].name + "/" + name
	}
	if len(name) > maxMessageBytes/4 {
		name = "..." + name[len(name)-maxMessageBytes/4:]
	}
	return fmt.Sprintf("%q", l.volumeOf(parent).path+"/"+name)
}

func (l *listing) pathOf(index int32) string {
	if l.entries[index].Parent == noEntry {
		return fmt.Sprintf("%q", l.volumeOf(index).path)
	}
	return l.path(l.entries[index].Parent, l.entries[index].name)
}

// isValidEntryName reports whether name is a single path element, which cannot lead out of its directory.
func isValidEntryName(name string) bool {
	if name == "" || name == "." || name == ".." {
		return false
	}
	return len(name) <= unix.PathMax && !strings.ContainsAny(name, "/\x00")
}
