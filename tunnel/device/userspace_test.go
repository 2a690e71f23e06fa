//go:build linux

package device

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// TestWithTUNHint checks that only EPERM gets the hint.
func TestWithTUNHint(t *testing.T) {
	denied := fmt.Errorf("open /dev/net/tun: %w", syscall.EPERM)
	if err := withTUNHint(denied); !errors.Is(err, syscall.EPERM) || !strings.Contains(err.Error(), "load the kernel module wireguard") {
		t.Errorf("EPERM: got %v, want the hint", err)
	}
	if err := withTUNHint(syscall.ENOENT); err != syscall.ENOENT {
		t.Errorf("ENOENT: got %v, want it unchanged", err)
	}
}
