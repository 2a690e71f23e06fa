//go:build linux

package device

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"
)

// openUserspace creates a TUN link served by wireguard-go. It keeps wireguard-go's TUN checksum and segmentation
// offload and its UDP segmentation offload enabled: each doubles the throughput.
func openUserspace(o Options) (*Device, error) {
	var link tun.Device
	err := o.NetNS.run(func() (err error) {
		link, err = tun.CreateTUN(o.Name, o.MTU)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create device %s: %w", o.Name, withTUNHint(err))
	}

	d := newUserspace(o, link)
	if err := d.listen(); err != nil {
		d.userspace.Close()
		return nil, err
	}

	d.wg.Go(d.serve)
	return d, nil
}

// withTUNHint adds a remedy to the error from a container runtime that denies access to /dev/net/tun. crun does that;
// runc does not.
func withTUNHint(err error) error {
	if !errors.Is(err, syscall.EPERM) {
		return err
	}
	return fmt.Errorf("%w (the node's container runtime does not let containers use /dev/net/tun: load the kernel module wireguard on the node, which does not need it)", err)
}

// newUserspace starts wireguard-go on a TUN link.
func newUserspace(o Options, link tun.Device) *Device {
	d := &Device{
		name: o.Name, netNS: o.NetNS, log: o.Log.With(zap.String("device", o.Name)),
		drops: &dropCounters{}, closing: make(chan struct{}), conns: map[net.Conn]struct{}{},
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.userspace = device.NewDevice(&countingTUN{Device: link, netNS: o.NetNS, drops: d.drops}, newBind(d),
		&device.Logger{Verbosef: d.drops.countLogMessage, Errorf: d.logError})
	return d
}

// logError logs wireguard-go's errors. It skips those about unreachable peers, which the probes report better.
func (d *Device) logError(format string, args ...any) {
	for _, a := range args {
		err, ok := a.(error)
		if !ok {
			continue
		}

		noRoute := errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EHOSTUNREACH)
		if noRoute || errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EADDRINUSE) {
			return
		}
	}
	if !strings.Contains(format, "no known endpoint") {
		d.log.Debug("wireguard-go", zap.String("says", fmt.Sprintf(format, args...)))
	}
}

// listen creates the configuration socket.
func (d *Device) listen() error {
	file, err := ipc.UAPIOpen(d.name)
	if err != nil {
		return fmt.Errorf("create the configuration socket of device %s: %w", d.name, err)
	}
	defer file.Close() // UAPIListen has its own copy

	socket, err := ipc.UAPIListen(d.name, file)
	if err != nil {
		return fmt.Errorf("listen on the configuration socket of device %s: %w", d.name, err)
	}

	d.mu.Lock()
	d.socket = socket
	d.mu.Unlock()
	return nil
}

// serve accepts wgctrl connections until Close, and recreates the socket if it is deleted.
func (d *Device) serve() {
	for {
		d.mu.Lock()
		socket := d.socket
		d.mu.Unlock()

		c, err := socket.Accept()
		if err == nil {
			d.wg.Go(func() { d.handleConn(c) })
			continue
		}

		_ = socket.Close() // already broken
		for err != nil {
			select {
			case <-d.closing:
				return
			case <-time.After(retryInterval):
			}
			err = d.listen()
		}
		d.log.Warn("recreated the deleted configuration socket")
	}
}

func (d *Device) handleConn(c net.Conn) {
	d.mu.Lock()
	d.conns[c] = struct{}{}
	d.mu.Unlock()

	select {
	case <-d.closing: // closeSocket may have missed this one
		_ = c.Close()
	default:
	}

	d.userspace.IpcHandle(c) // closes c
	d.mu.Lock()
	delete(d.conns, c)
	d.mu.Unlock()
}

// closeSocket closes the listener and all open connections.
func (d *Device) closeSocket() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.socket != nil {
		_ = d.socket.Close() // also removes the file
	}
	for c := range d.conns {
		_ = c.Close()
	}
}

// countingTUN counts the packets that a device delivers.
type countingTUN struct {
	tun.Device
	netNS NetNS
	drops *dropCounters
}

func (t *countingTUN) Write(bufs [][]byte, offset int) (int, error) {
	n, err := t.Device.Write(bufs, offset)
	t.drops.accepted.Add(uint64(len(bufs)))
	t.drops.sample()
	return n, err
}

func (t *countingTUN) MTU() (mtu int, err error) {
	err = t.netNS.run(func() error {
		mtu, err = t.Device.MTU() // looks the link up by name in the current namespace
		return err
	})
	return mtu, err
}
