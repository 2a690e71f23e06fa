//go:build linux

package device

import (
	"fmt"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Bytes that WireGuard and the outer headers add to a packet.
const (
	overhead4 = 20 + 8 + 32
	overhead6 = 40 + 8 + 32
)

// PathMTU returns the size in bytes of the largest inner packet that reaches an endpoint unfragmented, according to the
// kernel. It is based on the route's MTU, or on a lower one that a router reported in the last ten minutes (RFC 1191,
// RFC 8201). Probes cannot detect the limit, because larger packets still pass, slowly, as fragments. PathMTU sends no
// packets.
func (d *Device) PathMTU(to netip.AddrPort) (mtu int, err error) {
	to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
	err = d.netNS.run(func() error {
		mtu, err = outerMTU(to)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("read the path MTU to %s: %w", to, err)
	}
	if to.Addr().Is4() {
		return mtu - overhead4, nil
	}

	return mtu - overhead6, nil
}

// outerMTU reads the path MTU from a connected socket.
func outerMTU(to netip.AddrPort) (int, error) {
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return 0, err
	}
	defer c.Close()

	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}

	level := unix.IPPROTO_IP
	option := unix.IP_MTU
	if to.Addr().Is6() {
		level = unix.IPPROTO_IPV6
		option = unix.IPV6_MTU
	}

	var mtu int
	var optionErr error
	if err := raw.Control(func(fd uintptr) { mtu, optionErr = unix.GetsockoptInt(int(fd), level, option) }); err != nil {
		return 0, err
	}
	return mtu, optionErr
}
