//go:build linux

package mover

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"
)

const maxMessageBytes = 1024

var (
	errProtocol = errors.New("the other mover sent an invalid message")
	errChanged  = errors.New("it changed while it was read")
)

// fatalError is an error that another round would have too.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

func fatalf(format string, args ...any) error { return fatalError{fmt.Errorf(format, args...)} }

func isFatal(err error) bool { return errors.As(err, &fatalError{}) }

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// isChange reports whether err means that a file was deleted, replaced or truncated after it was listed.
func isChange(err error) bool {
	return isAny(err, errChanged, unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.ESTALE, unix.ENODATA, unix.ENXIO)
}

// fileError adds the path to an error of a system call, and decides whether it is fatal. It passes other errors on.
func fileError(path string, err error) error {
	if _, ok := errors.AsType[*os.SyscallError](err); !ok && !errors.Is(err, errChanged) {
		return err
	}
	switch {
	case errors.Is(err, unix.EACCES) && os.Geteuid() == 0:
		return fatalf("%s: %w even for root; for NFS with root_squash add --run-as-workload-user, and with SELinux give the "+
			"workload a fixed seLinuxOptions.level", path, err)
	case errors.Is(err, unix.EACCES):
		return fatalf("%s: %w; give the workload's user access to it, or let the movers run as root, which needs Pod Security level baseline", path, err)
	case errors.Is(err, unix.EXDEV):
		return fatalf("%s: another file system is mounted at or below it; unmount that from the target", path)
	case isAny(err, unix.EPERM, unix.EROFS, unix.ENOTSUP, unix.EINVAL, unix.EFBIG, unix.E2BIG, unix.ERANGE, unix.EMLINK,
		unix.ENAMETOOLONG, unix.EILSEQ):
		return fatalf("%s: %w; use a StorageClass that supports this", path, err)
	}

	return fmt.Errorf("%s: %w", path, err)
}

// connectionError does not wrap err, so that the errno of a socket is never taken for that of a file.
func connectionError(err error) error {
	return errors.New("connection to the other mover: " + err.Error())
}

// message returns text in a form that fits into the status of an API object, and is safe to print in a terminal.
func message(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), maxMessageBytes)], "?"))
}

// formatBytes rounds to three or four digits, and adds the exact number because sizes that are compared may be close.
func formatBytes(n int64) string {
	value := float64(n) / (1 << 20)
	unit := "MiB"
	if n >= 1<<30 {
		value = float64(n) / (1 << 30)
		unit = "GiB"
	}
	return fmt.Sprintf("%.1f %s (%d bytes)", value, unit, n)
}
