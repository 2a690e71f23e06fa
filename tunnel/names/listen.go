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

// sockets are where questions of one kind come in.
type sockets struct {
	packets   []net.PacketConn
	listeners []net.Listener
}

func (s sockets) close() {
	for _, p := range s.packets {
		_ = p.Close() // nothing was served on it
	}
	for _, l := range s.listeners {
		_ = l.Close() // likewise
	}
}

func listen(ctx context.Context, addrs []netip.Addr, port uint16) (sockets, error) {
	var out sockets
	for _, a := range addrs {
		at := netip.AddrPortFrom(a, port).String()
		config := net.ListenConfig{Control: early}
		p, err := config.ListenPacket(ctx, "udp", at)
		if err == nil {
			out.packets = append(out.packets, p)
			var l net.Listener
			if l, err = config.Listen(ctx, "tcp", at); err == nil {
				out.listeners = append(out.listeners, l)
				continue
			}
		}
		out.close()
		return sockets{}, fmt.Errorf("listen for DNS on %s: %w (another DNS server of this node on all addresses?)", at, err)
	}
	return out, nil
}

// early lets a socket have an address that is not there yet, and beside that of a process that ends.
func early(network, _ string, raw syscall.RawConn) error {
	var err error
	wrong := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
		level, option := unix.SOL_IP, unix.IP_FREEBIND
		if network == "udp6" || network == "tcp6" {
			level, option = unix.SOL_IPV6, unix.IPV6_FREEBIND
		}
		err = errors.Join(err, unix.SetsockoptInt(int(fd), level, option, 1))
	})
	return errors.Join(wrong, err)
}
