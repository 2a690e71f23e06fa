//go:build linux

package realnode

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/spillway-dev/spillway/e2e/lab/realnode/nodespec"
)

// The network Blocks uses the names and numbers of Calico with vxlanMode Always.
const (
	overlayDevice        = "vxlan.calico"
	overlayVNI           = 4096
	overlayPort          = 4789
	tunnelAddrAnnotation = "projectcalico.org/IPv4VXLANTunnelAddr"
)

// tunnelAddr returns the address from which a node of the network Blocks calls the pods of other nodes.
func (n NodePlan) tunnelAddr() netip.Addr { return n.Pods[0].Addr() }

func (n NodePlan) tunnelMAC() net.HardwareAddr {
	return append(net.HardwareAddr{0x66, 0}, n.Addr.AsSlice()...)
}

// nextBlock returns a free block for node j. Blocks are scattered over the cluster's pod CIDR. They avoid the node's own
// podCIDR, so that no code works by relying on it.
func (c *ClusterPlan) nextBlock(j int) (netip.Prefix, error) {
	const stride = 453 // odd, so that the search visits every block

	taken := []netip.Prefix{c.Nodes[j].PodCIDR}
	for _, n := range c.Nodes {
		taken = append(taken, n.Pods...)
	}

	blocks := 1 << podBlockBits >> c.PodCIDR.Bits()
	for i := range blocks {
		if block := subnet(c.PodCIDR, podBlockBits, i*stride%blocks); !overlapsAny(block, taken) {
			return block, nil
		}
	}
	return netip.Prefix{}, fmt.Errorf("%w: cluster %s: pod CIDR %s has no further block for node %s, which has %d",
		ErrInvalid, c.Name, c.PodCIDR, c.Nodes[j].Name, len(c.Nodes[j].Pods))
}

// addOverlay creates a node's VXLAN device, with static entries for the other nodes.
func addOverlay(h *netlink.Handle, c ClusterPlan, n NodePlan) error {
	overlay := &netlink.Vxlan{
		LinkAttrs: netlink.LinkAttrs{Name: overlayDevice, MTU: nodeMTU - vxlanOverhead, HardwareAddr: n.tunnelMAC()},
		VxlanId:   overlayVNI, Port: overlayPort, SrcAddr: n.Addr.AsSlice(),
	}
	if err := h.LinkAdd(overlay); err != nil {
		return fmt.Errorf("create device %s: %w", overlayDevice, err)
	}
	if err := configureLink(h, overlayDevice, n.tunnelAddr().BitLen(), n.tunnelAddr()); err != nil {
		return err
	}

	for _, other := range c.Nodes {
		if other.Name == n.Name {
			continue
		}

		arp := netlink.Neigh{LinkIndex: overlay.Index, State: netlink.NUD_PERMANENT, IP: other.tunnelAddr().AsSlice(),
			HardwareAddr: other.tunnelMAC()}
		if err := h.NeighSet(&arp); err != nil {
			return fmt.Errorf("add the ARP entry of node %s: %w", other.Name, err)
		}

		forwarding := netlink.Neigh{LinkIndex: overlay.Index, State: netlink.NUD_PERMANENT, IP: other.Addr.AsSlice(),
			HardwareAddr: other.tunnelMAC(), Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF}
		if err := h.NeighSet(&forwarding); err != nil {
			return fmt.Errorf("add the forwarding entry of node %s: %w", other.Name, err)
		}
	}
	return nil
}

// addBlockRoute routes a block to its owner's tunnel address. The owner has a route for each pod, and drops the rest.
func addBlockRoute(h *netlink.Handle, n, owner NodePlan, block netip.Prefix) error {
	overlay, err := h.LinkByName(overlayDevice)
	if err != nil {
		return fmt.Errorf("find device %s: %w", overlayDevice, err)
	}

	route := netlink.Route{Dst: prefixToIPNet(block), Type: unix.RTN_BLACKHOLE}
	if owner.Name != n.Name {
		route = netlink.Route{Dst: route.Dst, LinkIndex: overlay.Attrs().Index, Gw: owner.tunnelAddr().AsSlice(), Flags: unix.RTNH_F_ONLINK}
	}

	if err := h.RouteReplace(&route); err != nil {
		return fmt.Errorf("route block %s: %w", block, err)
	}
	return nil
}

// blockChains returns the nftables chains of the network Blocks. They masquerade what leaves the pool through any device,
// drop a pod's packets with a foreign source, keep VXLAN out of conntrack, and overwrite the upper half of the mark.
func blockChains(c ClusterPlan, n NodePlan) string {
	return fmt.Sprintf(`  chain leaving {
    type nat hook postrouting priority srcnat
    ip saddr %[1]s ip daddr != %[1]s masquerade fully-random
    oifname %[2]q ip saddr != %[3]s fib saddr type local masquerade fully-random
  }
  chain arriving {
    type filter hook prerouting priority raw
    meta mark set meta mark and 0xffff
    iifname "veth*" fib saddr . mark . iif oif missing counter drop
    udp dport %[4]d notrack
  }
  chain sent {
    type filter hook output priority raw
    udp dport %[4]d notrack
  }
  chain forwarded {
    type filter hook forward priority filter
    meta mark set meta mark and 0xffff or 0x10000
  }
`, c.Pods, overlayDevice, n.tunnelAddr(), overlayPort)
}

const (
	// newestBlock is an IPAM plugin that runs host-local with the CIDR currently in the node's blockFile. A CIDR in the
	// CNI configuration would only take effect after containerd reloads it, which is delayed.
	newestBlock      = "newest-block"
	blockFile        = "block"
	blockPlaceholder = "NEWEST"

	// blockPlugin runs ptp, and sets Calico's sysctls on the pod's link. Defaults would also apply to Spillway's links.
	blockPlugin = "ptp-sysctls"
)

const newestBlockScript = `#!/bin/sh
sed "s|` + blockPlaceholder + `|$(cat ` + nodespec.DirInNode + "/" + blockFile + `)|" | "${0%/*}/host-local"
`

const blockPluginScript = `#!/bin/sh
result=$("${0%/*}/ptp")
status=$?
printf %s "$result"
[ "$CNI_COMMAND:$status" = ADD:0 ] || exit $status
settings=/proc/sys/net/ipv4/conf/$(echo "$result" | grep -o 'veth[0-9a-f]*')
echo 1 >"$settings/proxy_arp" && echo 1 >"$settings/route_localnet"
`
