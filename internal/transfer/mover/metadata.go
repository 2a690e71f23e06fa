//go:build linux

package mover

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	capabilityXattr = "security.capability"
	maxXattrBytes   = 96 << 10 // of one file
)

type xattr struct{ name, value string }

// isCopied reports whether an extended attribute belongs to the data. Others belong to the node, like SELinux labels,
// or need CAP_SYS_ADMIN.
func isCopied(name string) bool {
	return strings.HasPrefix(name, "user.") || name == capabilityXattr ||
		name == "system.posix_acl_access" || name == "system.posix_acl_default"
}

// appendXattr encodes an attribute as its name, a zero byte, the length of its value, and the value.
func appendXattr(out []byte, name string, value []byte) []byte {
	out = append(append(out, name...), 0)
	return append(binary.BigEndian.AppendUint32(out, uint32(len(value))), value...)
}

// parseXattrs reports false unless text has only attributes that are copied, sorted by name.
func parseXattrs(text string) ([]xattr, bool) {
	var out []xattr
	for previous := ""; text != ""; {
		name, rest, _ := strings.Cut(text, "\x00")
		if !isCopied(name) || name <= previous || len(rest) < 4 {
			return nil, false
		}

		size := binary.BigEndian.Uint32([]byte(rest[:4]))
		rest = rest[4:]
		if int64(size) > int64(len(rest)) {
			return nil, false
		}

		out = append(out, xattr{name, rest[:size]})
		previous = name
		text = rest[size:]
	}

	return out, true
}

// procPath stands in for the *xattrat system calls, which only recent kernels have. Opening the file instead would
// wake the writers of a FIFO.
func (n *node) procPath() string { return "/proc/self/fd/" + strconv.Itoa(n.dir) + "/" + n.name }

// readSized calls read once for the size, and once for the content.
func readSized(read func([]byte) (int, error)) ([]byte, error) {
	size, err := read(nil)
	if err != nil || size == 0 {
		return nil, err
	}

	out := make([]byte, size)
	if size, err = read(out); errors.Is(err, unix.ERANGE) {
		return nil, errChanged
	} else if err != nil {
		return nil, err
	}
	return out[:size], nil
}

func (n *node) readXattrs() (string, error) {
	path := n.procPath()
	list, err := readSized(func(out []byte) (int, error) { return unix.Llistxattr(path, out) })
	if errors.Is(err, unix.ENOTSUP) {
		return "", nil
	} else if err != nil || len(list) == 0 {
		return "", os.NewSyscallError("list extended attributes", err)
	}

	var out []byte
	for _, name := range slices.Sorted(strings.SplitSeq(string(list), "\x00")) {
		if !isCopied(name) {
			continue
		}
		value, err := readSized(func(out []byte) (int, error) { return unix.Lgetxattr(path, name, out) })
		if err != nil {
			return "", os.NewSyscallError(fmt.Sprintf("read extended attribute %q", name), err)
		}
		out = appendXattr(out, name, value)
	}

	return string(out), nil
}

// entry reads the metadata of n, whose stat must be current.
func (n *node) entry() (entry, error) {
	seconds, nanoseconds := n.stat.Mtim.Unix()
	e := entry{name: n.name, header: header{
		Parent: n.parent, Mode: n.stat.Mode, UID: n.stat.Uid, GID: n.stat.Gid,
		Seconds: seconds, Nanoseconds: uint32(nanoseconds),
	}}
	var err error
	switch n.kind() {
	case unix.S_IFLNK:
		e.Mode = unix.S_IFLNK | 0o777 // Linux cannot set it
		e.extra, err = n.readLink()
		return e, err
	case unix.S_IFREG:
		e.Size = n.stat.Size
	}

	e.extra, err = n.readXattrs()
	return e, err
}

func (n *node) readLink() (string, error) {
	var out [unix.PathMax]byte
	size, err := unix.Readlinkat(n.dir, n.name, out[:])
	if errors.Is(err, unix.EINVAL) {
		return "", errChanged
	} else if err != nil {
		return "", os.NewSyscallError("read link", err)
	}
	return string(out[:size]), nil
}

// setMetadata changes n, which is described by have and is of the same kind as want. It returns what it then reads.
func (n *node) setMetadata(have, want *entry) (entry, error) {
	// The owner comes first, because changing it clears setuid bits and capabilities.
	chown := have.UID != want.UID || have.GID != want.GID
	if chown {
		if err := unix.Fchownat(n.dir, n.name, int(want.UID), int(want.GID), unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return entry{}, os.NewSyscallError(fmt.Sprintf("set owner %d:%d", want.UID, want.GID), err)
		}
	}
	if have.xattrs() != want.xattrs() || (chown && want.xattrs() != "") {
		if err := n.setXattrs(have.xattrs(), want.xattrs()); err != nil {
			return entry{}, err
		}
	}
	if err := n.chmod(want.Mode); err != nil {
		return entry{}, err
	}

	modified, err := unix.TimeToTimespec(time.Unix(want.Seconds, int64(want.Nanoseconds)))
	if err == nil {
		times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, modified}
		err = unix.UtimesNanoAt(n.dir, n.name, times, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err != nil {
		return entry{}, os.NewSyscallError("set modification time", err)
	}
	if err := n.lstat(); err != nil {
		return entry{}, err
	}

	return n.entry()
}

// chmod leaves symlinks alone, because the system call would follow them. Nothing else writes to the target, so n is
// still what its stat says.
func (n *node) chmod(mode uint32) error {
	if n.kind() == unix.S_IFLNK {
		return nil
	}
	return os.NewSyscallError("set mode", unix.Fchmodat(n.dir, n.name, mode&0o7777, 0))
}

func (n *node) setXattrs(have, want string) error {
	// Without capabilities, user.* needs write permission. It sorts last and is set first, since an ACL sets the mode.
	if err := n.chmod(0o700); err != nil {
		return err
	}

	old, _ := parseXattrs(have)
	for _, x := range slices.Backward(old) {
		if err := unix.Lremovexattr(n.procPath(), x.name); err != nil && !errors.Is(err, unix.ENODATA) {
			return os.NewSyscallError(fmt.Sprintf("remove extended attribute %q", x.name), err)
		}
	}

	wanted, _ := parseXattrs(want)
	for _, x := range slices.Backward(wanted) {
		if err := unix.Lsetxattr(n.procPath(), x.name, []byte(x.value), 0); err != nil {
			return os.NewSyscallError(fmt.Sprintf("set extended attribute %q", x.name), err)
		}
	}
	return nil
}

// lostMetadata names the first attribute of want that have lacks, or returns "".
func lostMetadata(have, want *entry) string {
	switch {
	case have.UID != want.UID || have.GID != want.GID:
		return fmt.Sprintf("owner %d:%d", want.UID, want.GID)
	case have.Mode != want.Mode:
		return fmt.Sprintf("mode %04o", want.Mode&0o7777)
	case have.Seconds != want.Seconds || have.Nanoseconds != want.Nanoseconds:
		return "exact modification time"
	case have.xattrs() != want.xattrs():
		return "extended attributes"
	}

	return ""
}
