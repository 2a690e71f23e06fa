//go:build linux

package realnode

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// routePods installs, on the attached node, a route to a pod CIDR of owner.
func routePods(h *netlink.Handle, attachment nodeAttachment, owner NodePlan, pods netip.Prefix) error {
	if attachment.cluster.Network == Blocks {
		return addBlockRoute(h, attachment.node, owner, pods)
	}
	if owner.Name == attachment.node.Name {
		return nil // the CNI plugin routes the node's own pods
	}
	return replaceRoute(h, nodeDevice, pods, owner.Addr)
}

const (
	// podTable is the routing table for packets of pods with network Flat.
	podTable = 2
	// Rule priorities, as in the VPC CNI of EKS.
	toPodPriority   = 512
	markPriority    = 1024
	fromPodPriority = 1536
)

// addPolicyRules routes traffic from pods through the node's gateway, even if the destination is on the same subnet.
func addPolicyRules(h *netlink.Handle, n NodePlan, gateway netip.Addr) error {
	link, err := h.LinkByName(nodeDevice)
	if err != nil {
		return fmt.Errorf("find device %s: %w", nodeDevice, err)
	}

	all := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	defaultRoute := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: prefixToIPNet(all), Gw: gateway.AsSlice(), Table: podTable}
	if err := h.RouteReplace(defaultRoute); err != nil {
		return fmt.Errorf("route packets of pods via %s: %w", gateway, err)
	}

	rule := func(priority, table int) *netlink.Rule {
		r := netlink.NewRule()
		r.Priority = priority
		r.Table = table
		r.Family = netlink.FAMILY_V4
		return r
	}

	mark := rule(markPriority, unix.RT_TABLE_MAIN)
	mask := uint32(ingressMark)
	mark.Mark = ingressMark
	mark.Mask = &mask

	rules := []*netlink.Rule{mark}
	for _, pods := range n.Pods {
		to := rule(toPodPriority, unix.RT_TABLE_MAIN)
		from := rule(fromPodPriority, podTable)
		to.Dst = prefixToIPNet(pods)
		from.Src = prefixToIPNet(pods)
		rules = append(rules, to, from)
	}

	for _, r := range rules {
		if err := h.RuleAdd(r); err != nil {
			return fmt.Errorf("add rule %s: %w", r, err)
		}
	}
	return nil
}

// deviceSysctls enables proxy ARP for a node's pods with network Flat, without the default delay of up to 0.8s.
func deviceSysctls(network Network) map[string]string {
	if network != Flat {
		return nil
	}
	return map[string]string{
		"net/ipv4/conf/" + nodeDevice + "/proxy_arp":    "1",
		"net/ipv4/neigh/" + nodeDevice + "/proxy_delay": "0",
	}
}

// hardwareAddr returns a MAC address that is stable across reboots for network Flat, where neighbors cache it for the
// node's pods. Otherwise it returns nil, and the kernel picks one.
func hardwareAddr(network Network, n NodePlan) net.HardwareAddr {
	if network != Flat {
		return nil
	}
	return append(net.HardwareAddr{0x02, 0}, n.Addr.AsSlice()...) // 02: locally administered
}

// AddBlock adds a block to a running node of a cluster with network Blocks. New pods on the node get their IPs from it.
// announce is called after the other nodes have a route to the block and before any pod uses it.
func (ns *Nodes) AddBlock(node string, announce func(block netip.Prefix) error) (netip.Prefix, error) {
	none := netip.Prefix{}
	dir := ns.state.Config.Dir
	unlock, err := lockFile(filepath.Join(dir, "blocks.lock"))
	if err != nil {
		return none, err
	}
	defer unlock()

	current, err := readState(dir)
	if err != nil {
		return none, err
	}

	i, j, err := current.Plan.findNode(node)
	if err != nil {
		return none, err
	}

	c := current.Plan.Clusters[i]
	if c.Network != Blocks {
		return none, fmt.Errorf("%w: cluster %s has network %s: its nodes have blocks only with %s", ErrInvalid, c.Name, c.Network, Blocks)
	}
	if _, err := ns.PID(node); err != nil {
		return none, err
	}

	block, err := c.nextBlock(j)
	if err != nil {
		return none, err
	}

	c.Nodes[j].Pods = append(c.Nodes[j].Pods, block)
	if err := current.write(); err != nil { // for nodes that boot later
		return none, err
	}
	if err := ns.routeBlock(c, c.Nodes[j], block); err != nil {
		return none, err
	}
	if err := announce(block); err != nil {
		return none, err
	}

	if err := replaceFile(filepath.Join(ns.Dir(node), blockFile), []byte(block.String())); err != nil {
		return none, fmt.Errorf("let node %s use block %s: %w", node, block, err)
	}
	return block, nil
}

// routeBlock installs the route to a block on all running nodes.
func (ns *Nodes) routeBlock(c ClusterPlan, owner NodePlan, block netip.Prefix) error {
	for _, n := range c.Nodes {
		pid, err := ns.PID(n.Name)
		if errors.Is(err, ErrNotRunning) {
			continue
		}
		if err != nil {
			return err
		}

		h, err := netlinkHandleForPID(pid)
		if err != nil {
			return err
		}

		err = routePods(h, nodeAttachment{cluster: c, node: n}, owner, block)
		h.Close()
		if err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}

	return nil
}
