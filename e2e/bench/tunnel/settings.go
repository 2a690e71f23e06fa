//go:build linux

package main

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// gatewaySettings are the settings that affect throughput, and that must be equal on both sides of a comparison.
type gatewaySettings struct {
	MTU         int `json:"mtu"`
	QueueLength int `json:"queueLength"`
	// Offloads is whether the TUN link has checksum and segmentation offload. It also selects wireguard-go's batch size.
	Offloads   bool          `json:"offloads"`
	GOMAXPROCS int           `json:"gomaxprocs"`
	GOGC       int           `json:"gogc"`
	TimerSlack time.Duration `json:"timerSlackNanos"`
}

func (s gatewaySettings) String() string {
	return fmt.Sprintf("MTU %d, queue length %d, offloads %t, GOMAXPROCS %d, GOGC %d, timer slack %s",
		s.MTU, s.QueueLength, s.Offloads, s.GOMAXPROCS, s.GOGC, s.TimerSlack)
}

// readSettings returns the settings of this process and of its TUN link.
func readSettings() (gatewaySettings, error) {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return gatewaySettings{}, fmt.Errorf("read the timer slack: %w", err)
	}

	gogc := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(gogc)
	links, err := netlink.LinkList()
	if err != nil {
		return gatewaySettings{}, fmt.Errorf("list links: %w", err)
	}

	for _, l := range links {
		if link, ok := l.(*netlink.Tuntap); ok {
			return gatewaySettings{
				MTU: link.MTU, QueueLength: link.TxQLen, Offloads: link.Flags&netlink.TUNTAP_VNET_HDR != 0,
				GOMAXPROCS: runtime.GOMAXPROCS(0), GOGC: int(gogc[0].Value.Uint64()), TimerSlack: time.Duration(slack),
			}, nil
		}
	}

	return gatewaySettings{}, errors.New("the gateway has no TUN link")
}

// setTimerSlack sets the timer slack of the calling thread, which the children that it starts inherit. 0 restores the
// default.
func setTimerSlack(d time.Duration) error {
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0); err != nil {
		return fmt.Errorf("set the timer slack: %w", err)
	}
	return nil
}
