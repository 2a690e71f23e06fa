//go:build linux

// Package device opens a WireGuard device by name. It uses the kernel's implementation if there is one, and otherwise
// runs wireguard-go in this process, with a configuration socket so that wgctrl works with both. It counts dropped
// packets and reads path MTUs. It does not configure keys, peers, addresses or routes.
//
//	d, err := device.Open(device.Options{Name: "cni-spill0", MTU: 1420, Log: log})
//	defer d.Close()
package device

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/device"
)

// Options configures a Device.
type Options struct {
	// Name is the link name, at most 15 characters. A userspace device also has the socket
	// /var/run/wireguard/NAME.sock, which wgctrl and wg use. Two processes that share /run must therefore use different
	// names, even in different network namespaces. Each node has its own /run; tests mount one.
	Name string
	// MTU is the link's MTU, in bytes.
	MTU int
	// ForceUserspace uses wireguard-go even if the kernel has WireGuard.
	ForceUserspace bool
	Log            *zap.Logger
	// NetNS runs a function in the network namespace of the link and its sockets. If nil, the caller's namespace is
	// used. That must be the namespace of the whole process, because wireguard-go opens sockets on any thread.
	NetNS NetNS
}

// NetNS runs f in a network namespace, on one thread, and returns its error.
type NetNS func(f func() error) error

func (n NetNS) run(f func() error) error {
	if n == nil {
		return f()
	}
	return n(f)
}

// Device is an open WireGuard device. Safe for concurrent use.
type Device struct {
	name   string
	netNS  NetNS
	kernel bool

	drops *dropCounters

	// These fields are used by userspace devices only.
	userspace *device.Device // set once; guarded by mu until Open returns
	log       *zap.Logger
	wg        sync.WaitGroup
	closing   chan struct{}
	once      sync.Once

	mu     sync.Mutex
	socket net.Listener          // guarded by mu
	conns  map[net.Conn]struct{} // guarded by mu

	arrivals *arrivalCounter // guarded by mu; kernel devices only; nil until CountArrivals
}

// Open creates the link, down and without addresses. It adopts a kernel device of that name left by an earlier process,
// including its sessions; a link of another kind is an error. It falls back to wireguard-go only if the kernel has no
// WireGuard.
func Open(o Options) (*Device, error) {
	if !o.ForceUserspace {
		err := o.NetNS.run(func() error { return openKernel(o) })
		if err == nil {
			return &Device{name: o.Name, netNS: o.NetNS, kernel: true, drops: &dropCounters{}}, nil
		}
		if !isUnsupported(err) {
			return nil, err
		}
	}
	return openUserspace(o)
}

func openKernel(o Options) error {
	if old, err := netlink.LinkByName(o.Name); err == nil {
		if old.Type() == "wireguard" {
			return nil
		}
		return fmt.Errorf("create WireGuard device %s: a link of kind %s already has that name", o.Name, old.Type())
	}

	link := &netlink.Wireguard{LinkAttrs: netlink.LinkAttrs{Name: o.Name, MTU: o.MTU}}
	if err := netlink.LinkAdd(link); err != nil {
		return fmt.Errorf("create WireGuard device %s: %w", o.Name, err)
	}
	return nil
}

// isUnsupported reports whether err means that the kernel does not support the link kind.
func isUnsupported(err error) bool {
	return errors.Is(err, syscall.EOPNOTSUPP) || errors.Is(err, syscall.EPROTONOSUPPORT)
}

// Kernel reports whether the device uses the kernel's WireGuard.
func (d *Device) Kernel() bool { return d.kernel }

// Done returns a channel that is closed when a userspace device stops, for example because its link was deleted. It
// returns nil for a kernel device.
func (d *Device) Done() <-chan struct{} {
	if d.userspace == nil {
		return nil
	}
	return d.userspace.Wait()
}

// SetMTU sets the link's MTU, in bytes.
func (d *Device) SetMTU(mtu int) error {
	return d.netNS.run(func() error {
		link, err := netlink.LinkByName(d.name)
		if err != nil {
			return fmt.Errorf("find device %s: %w", d.name, err)
		}
		if err := netlink.LinkSetMTU(link, mtu); err != nil {
			return fmt.Errorf("set the MTU of device %s to %d: %w", d.name, mtu, err)
		}
		return nil
	})
}

// Close removes the device and waits for its goroutines. It may be called twice.
func (d *Device) Close() error {
	var err error
	d.once.Do(func() {
		if d.kernel {
			err = d.netNS.run(func() error { return errors.Join(d.removeLink(), d.stopCounting()) })
			return
		}
		close(d.closing)
		d.userspace.Close()
		d.closeSocket()
		d.wg.Wait()
	})
	return err
}

func (d *Device) removeLink() error {
	link, err := netlink.LinkByName(d.name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil // already deleted
	}
	if err == nil {
		err = netlink.LinkDel(link)
	}
	if err != nil {
		return fmt.Errorf("remove device %s: %w", d.name, err)
	}

	return nil
}

// retryInterval is the delay before retrying to open the UDP port or the configuration socket.
const retryInterval = time.Second
