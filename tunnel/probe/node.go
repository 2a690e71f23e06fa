//go:build linux

package probe

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/tunnel"
)

// ReachesNode reports whether packets pass in both directions on the VXLAN link to another node of this cluster. node is
// that node's first address. Its kernel answers, so the version of its agent does not matter, but a host firewall can
// drop the probe while it forwards the packets of pods. The call takes at most a second.
func ReachesNode(ctx context.Context, node netip.Addr) bool {
	return kernelAnswers(ctx, nil, tunnel.VXLANAddr(node))
}

// ReachesPeerNode reports whether the agent on a peer's node answers through the tunnel. Both addresses are as seen from
// this cluster. The call takes at most a second.
func ReachesPeerNode(ctx context.Context, local, remote netip.Addr) bool {
	return nodeAnswers(ctx, Pod{Local: local, Node: remote})
}

// kernelAnswers opens a TCP connection. Any response, usually a refusal, shows that remote is reachable. local may be nil.
func kernelAnswers(ctx context.Context, local net.Addr, remote netip.Addr) bool {
	dialer := net.Dialer{Timeout: podProbeTimeout, LocalAddr: local}
	conn, err := dialer.DialContext(ctx, "tcp", netip.AddrPortFrom(remote, tunnel.ProbePort).String())
	if err != nil {
		return errors.Is(err, unix.ECONNREFUSED)
	}

	_ = conn.Close()
	return true
}
