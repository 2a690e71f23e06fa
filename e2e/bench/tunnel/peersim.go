//go:build linux

package main

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/tun/tuntest"

	"github.com/spillway-dev/spillway/tunnel/probe"
)

// peerSimulator simulates many gateways in one process. Each has a wireguard-go device behind a shared TUN link, and
// one prober responds from all their addresses. Its own resource usage is not measured.
type peerSimulator struct {
	Devices []bareDevice
	// Addrs are the slot addresses of the devices.
	Addrs []netip.Addr
	// Remote is the address that the probes come from. It is routed through the link.
	Remote netip.Addr
}

const simulatorLink = "swarm0"

func (n *node) startPeerSimulator(s peerSimulator) error {
	link, err := tun.CreateTUN(simulatorLink, underlayMTU)
	if err != nil {
		return fmt.Errorf("create device %s: %w", simulatorLink, err)
	}
	if err := s.configureLink(); err != nil {
		return err
	}

	outbound := map[netip.Addr]chan []byte{}
	targets := make([]probe.Target, 0, len(s.Devices))
	for i, b := range s.Devices {
		c := tuntest.NewChannelTUN()
		d := device.NewDevice(c.TUN(), conn.NewDefaultBind(), device.NewLogger(device.LogLevelSilent, ""))
		if err := configureDevice(d, b, 0, keepalive); err != nil {
			return err
		}
		outbound[s.Addrs[i]] = c.Outbound
		targets = append(targets, probe.Target{Key: probe.Key{Peer: fmt.Sprint(i)}, Local: s.Addrs[i], Remote: s.Remote, MaxMTU: b.MTU})
		go forwardInbound(link, c.Inbound)
	}

	go forwardOutbound(link, outbound)
	return n.probe(targets)
}

// configureLink assigns all addresses to the link and adds the route to Remote.
func (s peerSimulator) configureLink() error {
	link, err := netlink.LinkByName(simulatorLink)
	if err != nil {
		return fmt.Errorf("find device %s: %w", simulatorLink, err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return err
	}

	for _, a := range s.Addrs {
		addr, err := netlink.ParseAddr(netip.PrefixFrom(a, a.BitLen()).String())
		if err != nil {
			return err
		}
		if err := netlink.AddrAdd(link, addr); err != nil {
			return fmt.Errorf("add address %s to %s: %w", a, simulatorLink, err)
		}
	}

	dst, err := netlink.ParseIPNet(netip.PrefixFrom(s.Remote, s.Remote.BitLen()).String())
	if err != nil {
		return err
	}
	return netlink.RouteReplace(&netlink.Route{Dst: dst, LinkIndex: link.Attrs().Index})
}

// headroom is the space before a packet for the header that the kernel requires.
const headroom = 64

// forwardInbound writes the packets that arrive from a tunnel to the kernel.
func forwardInbound(link tun.Device, from <-chan []byte) {
	for packet := range from {
		buf := make([]byte, headroom+len(packet), headroom+underlayMTU)
		copy(buf[headroom:], packet)
		_, _ = link.Write([][]byte{buf}, headroom) // a rejected packet is dropped, which the probes detect
	}
}

// forwardOutbound sends each packet from the kernel into the tunnel of its source address.
func forwardOutbound(link tun.Device, outbound map[netip.Addr]chan []byte) {
	bufs := make([][]byte, link.BatchSize())
	sizes := make([]int, link.BatchSize())
	for i := range bufs {
		bufs[i] = make([]byte, headroom+device.MaxContentSize)
	}

	for {
		n, err := link.Read(bufs, sizes, headroom)
		if err != nil {
			return
		}

		for i := range n {
			packet := bufs[i][headroom : headroom+sizes[i]]
			// offsets of the source address in an IPv6 header
			const (
				source = 8
				end    = 24
			)
			if len(packet) < end {
				continue
			}

			from, _ := netip.AddrFromSlice(packet[source:end])
			if ch := outbound[from]; ch != nil {
				ch <- append([]byte(nil), packet...)
			}
		}
	}
}
