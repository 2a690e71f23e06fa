//go:build linux

package agent

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/report"
)

func TestCauseOf(t *testing.T) {
	addVXLAN := func(errno syscall.Errno) string {
		return fmt.Sprintf("%s: %v", tunnel.Link{Name: "vx", VXLAN: true}, errno)
	}
	for text, want := range map[string]report.Cause{
		"": "",
		"list the forwarding entries of the tunnel: timeout":                   "",
		"set /proc/sys/net/ipv4/ip_forward to 1: read-only file system":        report.CauseForwardingDisabled,
		"set /host/net/ipv6/conf/all/forwarding to 1: operation not permitted": report.CauseForwardingDisabled,
		`CreateTUN("wg0") failed; /dev/net/tun does not exist`:                 report.CauseTUNUnavailable,
		"operation not permitted (containers may not use /dev/net/tun)":        report.CauseTUNUnavailable,
		"open nftables: protocol not supported":                                report.CauseNftablesUnavailable,
		"listen tcp :51820: bind: address already in use":                      report.CausePortInUse,
		addVXLAN(syscall.EOPNOTSUPP):                                           report.CauseVXLANUnavailable,
		addVXLAN(syscall.EPERM):                                                report.CausePermissionDenied,
	} {
		t.Run(text, func(t *testing.T) {
			for _, r := range []report.Node{{Problems: []string{text}}, {Tunnel: report.Tunnel{LastError: text}}} {
				if got := causeOf(r); got != want {
					t.Errorf("cause of %q = %q, want %q", text, got, want)
				}
			}
		})
	}
}
