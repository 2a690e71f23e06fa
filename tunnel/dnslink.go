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

// addDummy creates a dummy link, or an empty bridge if the kernel has no dummy driver. A bridge holds addresses just as
// well, and nodes that run pods support bridges.
func addDummy(l Link) error {
	attrs := netlink.LinkAttrs{Name: l.Name, MTU: l.MTU}
	err := netlink.LinkAdd(&netlink.Dummy{LinkAttrs: attrs})
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs})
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
