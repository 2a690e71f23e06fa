//go:build linux

package realnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// routePods tells the node at a place the way to a range of a node's pods. A node itself has a route for each of its pods, and with blocks
// one that ends packets for addresses without a pod.
func routePods(h *netlink.Handle, at place, owner NodePlan, pods netip.Prefix) error {
	if owner.Name != at.node.Name {
		return route(h, nodeDevice, pods, owner.Addr)
	}
	if at.cluster.Network != Blocks {
		return nil
	}
	if err := h.RouteReplace(&netlink.Route{Dst: rangeNet(pods), Type: unix.RTN_BLACKHOLE}); err != nil {
		return fmt.Errorf("end packets for %s: %w", pods, err)
	}
	return nil
}

const (
	// podTable is the routing table for packets of pods with network Flat.
	podTable = 2
	// The rules' priorities are those of the VPC CNI of EKS: to a pod, by entryMark, from a pod.
	toPods, byMark, fromPods = 512, 1024, 1536
)

// policyRules send what pods say to the node's gateway, also if it is for a neighbour.
func policyRules(h *netlink.Handle, c ClusterPlan, n NodePlan) error {
	link, err := h.LinkByName(nodeDevice)
	if err != nil {
		return fmt.Errorf("find device %s: %w", nodeDevice, err)
	}
	all := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	way := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: rangeNet(all), Gw: c.Gateway.AsSlice(), Table: podTable}
	if err := h.RouteReplace(way); err != nil {
		return fmt.Errorf("route packets of pods via %s: %w", c.Gateway, err)
	}
	rule := func(priority, table int) *netlink.Rule {
		r := netlink.NewRule()
		r.Priority, r.Table, r.Family = priority, table, netlink.FAMILY_V4
		return r
	}
	mark, mask := rule(byMark, unix.RT_TABLE_MAIN), uint32(entryMark)
	mark.Mark, mark.Mask = entryMark, &mask
	rules := []*netlink.Rule{mark}
	for _, pods := range n.Pods {
		to, from := rule(toPods, unix.RT_TABLE_MAIN), rule(fromPods, podTable)
		to.Dst, from.Src = rangeNet(pods), rangeNet(pods)
		rules = append(rules, to, from)
	}
	for _, r := range rules {
		if err := h.RuleAdd(r); err != nil {
			return fmt.Errorf("add rule %s: %w", r, err)
		}
	}
	return nil
}

// deviceSysctls let a node answer for its pods on its own network, at once: by default it waits for up to 0.8 s.
func deviceSysctls(network Network) map[string]string {
	if network != Flat {
		return nil
	}
	return map[string]string{
		"net/ipv4/conf/" + nodeDevice + "/proxy_arp":    "1",
		"net/ipv4/neigh/" + nodeDevice + "/proxy_delay": "0",
	}
}

// hardwareAddr is the same after a reboot where others know a node's pods by it; nil leaves it to the kernel.
func hardwareAddr(network Network, n NodePlan) net.HardwareAddr {
	if network != Flat {
		return nil
	}
	return append(net.HardwareAddr{0x02, 0}, n.Addr.AsSlice()...) // 02: chosen by whoever runs the machine
}

// AddBlock gives a running node of a cluster with network Blocks a further block: from now on its new pods have addresses there. announce is
// called when the other nodes know the way, and before the first pod.
func (ns *Nodes) AddBlock(ctx context.Context, node string, announce func(block netip.Prefix) error) (netip.Prefix, error) {
	none := netip.Prefix{}
	dir := ns.state.Config.Dir
	unlock, err := lockFile(filepath.Join(dir, "blocks.lock"))
	if err != nil {
		return none, err
	}
	defer unlock()
	now, err := readState(dir)
	if err != nil {
		return none, err
	}
	i, j, err := now.Plan.find(node)
	if err != nil {
		return none, err
	}
	c := now.Plan.Clusters[i]
	if c.Network != Blocks {
		return none, fmt.Errorf("%w: cluster %s has network %s: only with %s its nodes have blocks", ErrInvalid, c.Name, c.Network, Blocks)
	}
	if _, err := ns.PID(node); err != nil {
		return none, err
	}
	block, err := c.nextBlock(j)
	if err != nil {
		return none, err
	}
	c.Nodes[j].Pods = append(c.Nodes[j].Pods, block)
	if err := now.write(); err != nil { // nodes that boot from now on know it
		return none, err
	}
	if err := ns.routeBlock(c, c.Nodes[j], block); err != nil {
		return none, err
	}
	if err := announce(block); err != nil {
		return none, err
	}
	return block, ns.useBlock(ctx, c, c.Nodes[j], block)
}

// routeBlock tells all nodes that run.
func (ns *Nodes) routeBlock(c ClusterPlan, owner NodePlan, block netip.Prefix) error {
	for _, n := range c.Nodes {
		pid, err := ns.PID(n.Name)
		if errors.Is(err, ErrNotRunning) {
			continue
		}
		if err != nil {
			return err
		}
		h, err := inNamespace(pid)
		if err != nil {
			return err
		}
		err = routePods(h, place{cluster: c, node: n}, owner, block)
		h.Close()
		if err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	return nil
}

// useBlock changes the node's files, which it keeps when it boots again, and its rules.
func (ns *Nodes) useBlock(ctx context.Context, c ClusterPlan, n NodePlan, block netip.Prefix) error {
	if err := writeFiles(ns.Dir(n.Name), map[string]string{"network.nft": networkRules(c, n)}); err != nil {
		return err
	}
	load, err := ns.Command(ctx, n.Name, "nft", "-f", inNode("network.nft"))
	if err != nil {
		return err
	}
	if out, err := load.CombinedOutput(); err != nil {
		return fmt.Errorf("load the rules of node %s: %w: %s", n.Name, err, out)
	}
	if err := replaceFile(filepath.Join(ns.Dir(n.Name), blockFile), []byte(block.String())); err != nil {
		return fmt.Errorf("let node %s use block %s: %w", n.Name, block, err)
	}
	return nil
}
