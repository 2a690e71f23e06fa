//go:build linux

package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// sockets are the UDP and TCP sockets of one port.
type sockets struct {
	packets   []net.PacketConn
	listeners []net.Listener
}

func (s sockets) close() {
	for _, p := range s.packets {
		_ = p.Close()
	}
	for _, l := range s.listeners {
		_ = l.Close()
	}
}

func listen(ctx context.Context, addrs []netip.Addr, port uint16) (sockets, error) {
	var out sockets
	for _, a := range addrs {
		addr := netip.AddrPortFrom(a, port).String()
		config := net.ListenConfig{Control: setSocketOptions}
		p, err := config.ListenPacket(ctx, "udp", addr)
		if err == nil {
			out.packets = append(out.packets, p)
			var l net.Listener
			if l, err = config.Listen(ctx, "tcp", addr); err == nil {
				out.listeners = append(out.listeners, l)
				continue
			}
		}

		out.close()
		return sockets{}, fmt.Errorf("listen for DNS on %s: %w (check whether another DNS server on this node listens on all addresses)", addr, err)
	}

	return out, nil
}

// setSocketOptions lets a socket bind to an address that is not assigned yet, and share its port with a terminating
// agent.
func setSocketOptions(network, _ string, raw syscall.RawConn) error {
	var err error
	controlErr := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
		level := unix.SOL_IP
		option := unix.IP_FREEBIND
		if network == "udp6" || network == "tcp6" {
			level = unix.SOL_IPV6
			option = unix.IPV6_FREEBIND
		}
		err = errors.Join(err, unix.SetsockoptInt(int(fd), level, option, 1))
	})
	return errors.Join(controlErr, err)
}
