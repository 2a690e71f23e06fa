//go:build linux

package device

import (
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestRemoveSocket_OnlyIfStale(t *testing.T) {
	t.Chdir(t.TempDir()) // an absolute path can be too long for a Unix socket
	const dir = "wireguard"
	if err := removeSocket(dir, "spillway0"); err != nil {
		t.Errorf("missing socket: %v", err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}

	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, "spillway0.sock")})
	if err != nil {
		t.Fatal(err)
	}

	listener.SetUnlinkOnClose(false) // as after SIGKILL
	if err := removeSocket(dir, "spillway0"); err != nil {
		t.Errorf("socket in use: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, "spillway0.sock")); err != nil {
		t.Errorf("the socket in use was removed: %v", err)
	}
	if err := listener.Close(); err != nil {
		t.Fatal(err)
	}
	if err := removeSocket(dir, "spillway0"); err != nil {
		t.Errorf("stale socket: %v", err)
	}

	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the directory was not removed: %v", err)
	}
}
