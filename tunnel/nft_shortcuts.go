//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// A consumer may have pods both in this cluster and in a peer. Those pods reach each other over a shortcut, which has
// its own alias. The destination address thus tells the pod's node which tenant a packet is for: through this alias the
// peer reaches only that tenant's pods, and through its other aliases none of them.

func allowedCIDRSet(peer, i int, kind string, f family) string {
	return fmt.Sprintf("opened-%d-%d-%s-%s", peer, i, kind, f.name)
}

// addAllowedCIDRChains filters the connections that a peer opens to the alias of a shortcut.
func (b *tableBuilder) addAllowedCIDRChains(c *nftables.Chain, peer int, p PacketPeer) {
	for i, o := range p.Opened {
		chain := b.addChain(fmt.Sprintf("opened-%d-%d", peer, i), "", nil, 0)
		for _, f := range families() {
			if !f.has(o.As.Addr()) {
				continue
			}

			b.addSet(f.newPortSet(allowedCIDRSet(peer, i, "ports", f)), f.portElements(o.Ports))
			b.addSet(&nftables.Set{Name: allowedCIDRSet(peer, i, "reach", f), KeyType: f.keyType()}, f.addrElements(o.Reachable))
			b.addRule(chain, f.match(), f.loadPortKey(), []expr.Any{lookup(allowedCIDRSet(peer, i, "ports", f)), accept()})
			b.addRule(chain, f.match(), []expr.Any{f.loadDestination(1), lookup(allowedCIDRSet(peer, i, "reach", f)), accept()})
			b.addRule(c, matchOriginalDst(o.As), jumpTo(chain.Name))
		}
		b.countAndDrop(chain, refusedCounter(peer))
	}
}

// updateAllowedCIDRSets replaces the pods in the sets of a peer's shortcuts.
func updateAllowedCIDRSets(conn *nftables.Conn, peer int, p PacketPeer) error {
	for i, o := range p.Opened {
		for _, f := range families() {
			if !f.has(o.As.Addr()) {
				continue
			}
			if err := replaceElements(conn, f.newPortSet(allowedCIDRSet(peer, i, "ports", f)), f.portElements(o.Ports)); err != nil {
				return err
			}
			if err := replaceElements(conn,
				&nftables.Set{Table: tunnelTable(), Name: allowedCIDRSet(peer, i, "reach", f), KeyType: f.keyType()},
				f.addrElements(o.Reachable)); err != nil {
				return err
			}
		}
	}

	return nil
}

// allowedCIDRsWithoutPods returns a copy of the list without pod addresses and ports.
func allowedCIDRsWithoutPods(list []PacketAllowedCIDR) []PacketAllowedCIDR {
	list = slices.Clone(list)
	for i := range list {
		list[i].Reachable = nil
		list[i].Ports = nil
	}
	return list
}

// egressPolicyPeer returns the index of the peer whose rules decide which local pods may send to a CIDR of peer i. For
// a shortcut that is the shortcut's tenant, or -1 if it is unknown. Otherwise it is i.
func egressPolicyPeer(peers []PacketPeer, i int, r netip.Prefix) int {
	for _, s := range peers[i].Shortcuts {
		if s.As == r {
			return slices.IndexFunc(peers, func(p PacketPeer) bool { return p.Name == s.Tenant })
		}
	}
	return i
}
