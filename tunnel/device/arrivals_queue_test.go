//go:build linux && privileged

package device

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/tunnel/internal/nfqueue/nfqueuetest"
)

func TestCountingTable_KeepsQueuedPackets(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: network namespaces")
	}

	runtime.LockOSThread() // the thread ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	if err := netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}); err != nil {
		t.Fatal(err)
	}

	isQueued := nfqueuetest.HoldPacket(t)
	d := &Device{name: "test", arrivals: &arrivalCounter{}}
	if err := errors.Join(d.replaceTable(1), d.replaceTable(2), d.stopCounting()); err != nil {
		t.Fatal(err)
	}
	if !isQueued() {
		t.Error("the packet was dropped")
	}
	if _, err := d.readArrivals(); err == nil {
		t.Error("the counter is left")
	}
}
