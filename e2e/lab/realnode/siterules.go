//go:build linux

package realnode

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
)

// siteTable is the router's table for a site. The NAT chooses random ports, so that two sites cannot connect by sending to
// each other.
const siteTable = `table ip %[1]s {
  set allowed {
    type inet_proto . inet_service
    elements = { udp . 53, tcp . 53 }
  }
  chain balance {
    type nat hook prerouting priority dstnat
  }
  chain leaving {
    type nat hook postrouting priority srcnat
    ip saddr %[3]s ip daddr != %[3]s oifname != %[2]q snat to %[4]s fully-random
  }
  chain crossing {
    type filter hook forward priority filter
    ct state established,related accept
%[5]s    oifname %[2]q counter drop
  }
}
`

const lanRules = `    iifname %q accept
    ip daddr %s counter drop
`

// vpcRules begins with EC2's check of the source address.
const vpcRules = `    iifname %[1]q ip saddr != %[2]s counter drop
    ct status dnat accept
    iifname %[1]q tcp dport 1025-65535 accept
    iifname %[1]q meta l4proto . th dport @allowed accept
`

// siteRules returns the router's nftables rules for a cluster with a site.
func siteRules(c ClusterPlan) string {
	subnets := nftSet(c.subnets())
	filter := fmt.Sprintf(lanRules, c.Bridge, c.APIServer)
	if c.Site == Cloud {
		filter = fmt.Sprintf(vpcRules, c.Bridge, subnets)
	}
	return fmt.Sprintf(siteTable, c.Site, c.Bridge, subnets, nthAddr(c.Public, 1), filter)
}

func loadRouterRules(ctx context.Context, router int, rules string) error {
	cmd := nsenterCommand(ctx, router, []string{"--net"}, []string{"nft", "-f", "-"})
	cmd.Stdin = strings.NewReader(rules)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("load the router's rules: %w: %s", err, out)
	}
	return nil
}

// Allow opens ports, such as udp/5380, between the nodes of the site Cloud.
func (ns *Nodes) Allow(ctx context.Context, ports ...string) error {
	var rules strings.Builder
	for _, port := range ports {
		protocol, text, _ := strings.Cut(port, "/")
		number, err := strconv.ParseUint(text, 10, 16)
		if err != nil || (protocol != "udp" && protocol != "tcp") {
			return fmt.Errorf("%q is not a port such as udp/5380 or tcp/80", port)
		}
		fmt.Fprintf(&rules, "add element ip %s allowed { %s . %d }\n", Cloud, protocol, number)
	}

	router, err := ns.RouterPID()
	if err != nil {
		return err
	}
	return loadRouterRules(ctx, router, rules.String())
}

// Listener is a UDP port of a public load balancer. It spreads flows over its targets, and keeps their source address.
type Listener struct {
	Address    netip.AddrPort
	Targets    []netip.Addr
	TargetPort uint16
}

// SetListeners replaces the listeners of the site Cloud. Their existing flows are balanced again.
func (ns *Nodes) SetListeners(ctx context.Context, listeners []Listener) error {
	router, err := ns.RouterPID()
	if err != nil {
		return err
	}
	if err := loadRouterRules(ctx, router, listenerRules(listeners)); err != nil {
		return err
	}

	h, err := netlinkHandleForPID(router)
	if err != nil {
		return err
	}
	defer h.Close()

	_, err = h.ConntrackDeleteFilters(netlink.ConntrackTable, netlink.FAMILY_V4, balancedFlows{})
	if err != nil {
		return fmt.Errorf("delete the flows of the load balancers: %w", err)
	}
	return nil
}

// balancedFlows matches the flows whose destination the router has translated.
type balancedFlows struct{}

func (balancedFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	return !flow.Forward.DstIP.Equal(flow.Reverse.SrcIP)
}

func listenerRules(listeners []Listener) string {
	rules := fmt.Sprintf("flush chain ip %s balance\n", Cloud)
	for _, l := range listeners {
		for i, target := range l.Targets {
			rules += fmt.Sprintf("add rule ip %s balance ip daddr %s udp dport %d jhash ip saddr . udp sport mod %d seed 0x1 == %d dnat to %s:%d\n",
				Cloud, l.Address.Addr(), l.Address.Port(), len(l.Targets), i, target, l.TargetPort)
		}
	}
	return rules
}
