//go:build linux

package agent

import (
	"strings"
	"syscall"

	"github.com/spillway-dev/spillway/tunnel/report"
)

// causeOf classifies the errors in a report. The tunnel engine reports its error as text, so this matches only names
// that the kernel defines: paths, link types and errno strings. The first match wins.
func causeOf(r report.Node) report.Cause {
	text := strings.Join(r.Problems, "\n") + "\n" + r.Tunnel.LastError
	for _, known := range []struct {
		token string
		cause report.Cause
	}{
		{"ipv4/ip_forward", report.CauseForwardingDisabled},
		{"ipv6/conf/all/forwarding", report.CauseForwardingDisabled},
		{"/dev/net/tun", report.CauseTUNUnavailable}, // before EPERM, which a container runtime's device filter also returns
		{syscall.EPERM.Error(), report.CausePermissionDenied},
		{syscall.EADDRINUSE.Error(), report.CausePortInUse},
		{"type vxlan", report.CauseVXLANUnavailable},
		{"nftables", report.CauseNftablesUnavailable},
	} {
		if strings.Contains(text, known.token) {
			return known.cause
		}
	}

	return ""
}
