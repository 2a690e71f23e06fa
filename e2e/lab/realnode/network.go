//go:build linux

package realnode

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// usedCIDRs returns the CIDRs of the host's addresses and routes, except default routes.
func usedCIDRs() ([]netip.Prefix, error) {
	addrs, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, fmt.Errorf("list the machine's addresses: %w", err)
	}

	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, fmt.Errorf("list the machine's routes: %w", err)
	}

	var used []netip.Prefix
	add := func(n *net.IPNet) {
		if n == nil {
			return
		}
		if p, ok := toPrefix(n); ok && p.Bits() > 0 {
			used = append(used, p.Masked())
		}
	}

	for _, a := range addrs {
		add(a.IPNet)
	}

	for _, r := range routes {
		add(r.Dst)
	}
	return used, nil
}

func toPrefix(n *net.IPNet) (netip.Prefix, bool) {
	addr, ok := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addr.Unmap(), bits), ok
}

func toIPNet(addr netip.Addr, bits int) *net.IPNet {
	return &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(bits, addr.BitLen())}
}

func prefixToIPNet(p netip.Prefix) *net.IPNet { return toIPNet(p.Addr(), p.Bits()) }

// netlinkHandleForPID returns a netlink handle for the network namespace of a process.
func netlinkHandleForPID(pid int) (*netlink.Handle, error) {
	ns, err := netns.GetFromPid(pid)
	if err != nil {
		return nil, fmt.Errorf("open network namespace of process %d: %w", pid, err)
	}
	defer ns.Close()
	h, err := netlink.NewHandleAt(ns)
	if err != nil {
		return nil, fmt.Errorf("enter network namespace of process %d: %w", pid, err)
	}
	return h, nil
}

// connectRouter creates the uplink and one bridge per cluster. It fails if a device exists, since that belongs to
// another lab.
func connectRouter(plan Plan, router int) error {
	h, err := netlinkHandleForPID(router)
	if err != nil {
		return err
	}
	defer h.Close()

	uplink := &netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: plan.Uplink}, PeerName: plan.UplinkPeer, PeerNamespace: netlink.NsPid(router),
	}
	if err := netlink.LinkAdd(uplink); err != nil {
		return fmt.Errorf("create device %s: %w", plan.Uplink, err)
	}

	host, err := netlink.NewHandle()
	if err != nil {
		return fmt.Errorf("open netlink: %w", err)
	}
	defer host.Close()

	hostAddrs := make([]netip.Addr, 0, len(plan.Clusters))
	for _, c := range plan.Clusters {
		hostAddrs = append(hostAddrs, c.APIServer)
	}

	if err := configureLink(host, plan.Uplink, plan.Transfer.Bits(), hostAddrs...); err != nil {
		return err
	}
	if err := configureLink(h, plan.UplinkPeer, plan.Transfer.Bits(), plan.RouterAddr); err != nil {
		return err
	}

	for _, c := range plan.Clusters {
		if err := createBridge(h, c); err != nil {
			return err
		}
		if err := replaceRoute(host, plan.Uplink, cmp.Or(c.Public, c.NodeCIDR), plan.RouterAddr); err != nil {
			return err
		}
	}

	return nil
}

func createBridge(router *netlink.Handle, c ClusterPlan) error {
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: c.Bridge}}
	if err := router.LinkAdd(bridge); err != nil {
		return fmt.Errorf("create bridge %s: %w", c.Bridge, err)
	}

	for _, p := range c.subnets() {
		if err := configureLink(router, c.Bridge, p.Bits(), nthAddr(p, 1)); err != nil {
			return err
		}
	}
	return nil
}

// configureLink assigns addresses to a device and brings it up.
func configureLink(h *netlink.Handle, device string, bits int, addrs ...netip.Addr) error {
	link, err := h.LinkByName(device)
	if err != nil {
		return fmt.Errorf("find device %s: %w", device, err)
	}

	for _, a := range addrs {
		if err := h.AddrReplace(link, &netlink.Addr{IPNet: toIPNet(a, bits)}); err != nil {
			return fmt.Errorf("add address %s to device %s: %w", a, device, err)
		}
	}

	if err := h.LinkSetUp(link); err != nil {
		return fmt.Errorf("bring device %s up: %w", device, err)
	}
	return nil
}

func replaceRoute(h *netlink.Handle, device string, to netip.Prefix, via netip.Addr) error {
	link, err := h.LinkByName(device)
	if err != nil {
		return fmt.Errorf("find device %s: %w", device, err)
	}
	r := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: prefixToIPNet(to), Gw: via.AsSlice()}
	if err := h.RouteReplace(r); err != nil {
		return fmt.Errorf("route %s via %s: %w", to, via, err)
	}
	return nil
}

// nodeDevice is the name of a node's device inside the node.
const nodeDevice = "eth0"

// connectNode attaches a node to its cluster's bridge, replacing any old port, and installs the node's routes.
func connectNode(attachment nodeAttachment, pid int) error {
	c := attachment.cluster
	n := attachment.node
	if err := attachToBridge(attachment, pid); err != nil {
		return err
	}

	h, err := netlinkHandleForPID(pid)
	if err != nil {
		return err
	}
	defer h.Close()

	nodeSubnet, gateway := c.subnetOf(n)
	if err := configureLink(h, nodeDevice, nodeSubnet.Bits(), n.Addr); err != nil {
		return err
	}
	if err := replaceRoute(h, nodeDevice, netip.PrefixFrom(netip.IPv4Unspecified(), 0), gateway); err != nil {
		return err
	}

	switch c.Network {
	case Flat:
		return addPolicyRules(h, n, gateway)
	case Blocks:
		if err := addOverlay(h, c, n); err != nil {
			return err
		}
	case Flannel: // Flannel installs its own routes
		return nil
	}

	for _, owner := range c.Nodes {
		for _, pods := range owner.Pods {
			if err := routePods(h, attachment, owner, pods); err != nil {
				return err
			}
		}
	}
	return nil
}

func attachToBridge(attachment nodeAttachment, pid int) error {
	c := attachment.cluster
	n := attachment.node
	h, err := netlinkHandleForPID(attachment.router)
	if err != nil {
		return err
	}
	defer h.Close()

	bridge, err := h.LinkByName(c.Bridge)
	if err != nil {
		return fmt.Errorf("find bridge %s: %w", c.Bridge, err)
	}
	if old, err := h.LinkByName(n.Port); err == nil {
		if err := h.LinkDel(old); err != nil && !errors.Is(err, syscall.ENODEV) {
			return fmt.Errorf("remove old port %s: %w", n.Port, err)
		}
	}

	port := &netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: n.Port, MasterIndex: bridge.Attrs().Index},
		PeerName:  nodeDevice, PeerNamespace: netlink.NsPid(pid), PeerHardwareAddr: hardwareAddr(c.Network, n),
	}
	if err := h.LinkAdd(port); err != nil {
		return fmt.Errorf("create port %s: %w", n.Port, err)
	}
	if err := h.LinkSetUp(port); err != nil {
		return fmt.Errorf("bring port %s up: %w", n.Port, err)
	}

	return nil
}

// removeUplink removes the lab's device from the host, unless it already disappeared with its peer in the router.
func removeUplink(device string) error {
	link, err := netlink.LinkByName(device)
	if err != nil {
		var notFound netlink.LinkNotFoundError
		if errors.As(err, &notFound) {
			return nil
		}
		return fmt.Errorf("find device %s: %w", device, err)
	}

	if err := netlink.LinkDel(link); err != nil && !errors.Is(err, syscall.ENODEV) {
		return fmt.Errorf("remove device %s: %w", device, err)
	}
	return nil
}

// lockNetwork serializes address block allocation among all labs on the host. It locks an existing directory so that no
// lock file is left behind.
func lockNetwork() (unlock func(), err error) {
	dir, err := os.Open("/sys/class/net")
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	return lockOpen(dir)
}
