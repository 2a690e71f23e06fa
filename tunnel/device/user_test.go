//go:build linux

package device

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// TestAdvised: who may not use the device is told what to do, and others keep their error.
func TestAdvised(t *testing.T) {
	denied := fmt.Errorf("open /dev/net/tun: %w", syscall.EPERM)
	if err := advised(denied); !errors.Is(err, syscall.EPERM) || !strings.Contains(err.Error(), "load the kernel module wireguard") {
		t.Errorf("denied: %v", err)
	}
	if err := advised(syscall.ENOENT); err != syscall.ENOENT {
		t.Errorf("not there: %v", err)
	}
}
