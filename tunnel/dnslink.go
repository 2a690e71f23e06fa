//go:build linux

package tunnel

import (
	"errors"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"
)

// planDNSLink plans the link that holds the addresses on which this node serves DNS to its pods.
func (p *planner) planDNSLink() {
	if len(p.topo.Answer) == 0 {
		return
	}
	p.config.Links = append(p.config.Links, Link{Name: dnsLink, Dummy: true, MTU: defaultMTU})
	for _, a := range p.topo.Answer {
		p.config.Addresses = append(p.config.Addresses, Address{dnsLink, netip.PrefixFrom(a, a.BitLen())})
	}
}

// addDummy creates an empty bridge, or a dummy link if the kernel has no bridge driver. Cilium counts the addresses of
// every dummy link as the host, which no ipBlock matches, so twins under an egress policy would have no DNS. It ignores
// other links with linkPrefix (pkg/datapath/tables, shouldUseDeviceForNodeAddress).
func addDummy(l Link) error {
	attrs := netlink.LinkAttrs{Name: l.Name, MTU: l.MTU}
	err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs})
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return netlink.LinkAdd(&netlink.Dummy{LinkAttrs: attrs})
	}
	return err
}

func isDummy(l netlink.Link) bool {
	switch l.(type) {
	case *netlink.Dummy, *netlink.Bridge:
		return true
	}
	return false
}
