//go:build linux

package device

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
)

// socketDirectory is where wireguard-go creates its configuration sockets and wgctrl looks for them.
const socketDirectory = "/var/run/wireguard"

// RemoveSocket removes the configuration socket that a killed process left for a userspace device, and the directory if
// it is then empty. It keeps a socket that still has a listener. A missing socket is not an error.
func RemoveSocket(name string) error { return removeSocket(socketDirectory, name) }

func removeSocket(directory, name string) error {
	file := filepath.Join(directory, name+".sock")
	conn, err := net.Dial("unix", file)
	switch {
	case err == nil:
		return conn.Close()
	case errors.Is(err, syscall.ECONNREFUSED):
		err = os.Remove(file)
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the configuration socket of device %s: %w", name, err)
	}

	err = os.Remove(directory)
	gone := err == nil || errors.Is(err, fs.ErrNotExist)
	inUse := errors.Is(err, syscall.ENOTEMPTY) || errors.Is(err, syscall.EBUSY)
	readOnly := errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission) // a mount of the container, or owned by another user
	if !gone && !inUse && !readOnly {
		return fmt.Errorf("remove %s: %w", directory, err)
	}
	return nil
}
