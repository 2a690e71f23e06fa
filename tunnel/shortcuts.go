//go:build linux

package tunnel

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// A third cluster may have pods here and in a peer. They reach each other under names of their own, so that the node of the pod knows from the address
// that was called for whom a packet is: by it, the peer reaches the pods of that tenant only, and by its other names none of these.

func openedSet(peer, i int, what string, f family) string {
	return fmt.Sprintf("opened-%d-%d-%s-%s", peer, i, what, f.name)
}

// opened judges connections that a peer makes under such names.
func (b *builder) opened(c *nftables.Chain, peer int, p PacketPeer) {
	for i, o := range p.Opened {
		to := b.chain(fmt.Sprintf("opened-%d-%d", peer, i), "", nil, 0)
		for _, f := range families() {
			if !f.has(o.As.Addr()) {
				continue
			}
			b.set(f.doorSet(openedSet(peer, i, "ports", f)), f.doors(o.Ports))
			b.set(&nftables.Set{Name: openedSet(peer, i, "reach", f), KeyType: f.keyType()}, f.reach(o.Reachable))
			b.set(&nftables.Set{Name: openedSet(peer, i, "as", f), KeyType: f.keyType(), Interval: true}, f.intervals([]netip.Prefix{o.As}, nil))
			b.rule(to, f.doorKey(), []expr.Any{in(openedSet(peer, i, "ports", f)), accept()})
			b.rule(to, []expr.Any{f.destination(1), in(openedSet(peer, i, "reach", f)), accept()})
			b.rule(c, f.is(), []expr.Any{
				&expr.Ct{Key: expr.CtKeyDST, Register: 1}, in(openedSet(peer, i, "as", f)), &expr.Verdict{Kind: expr.VerdictJump, Chain: to.Name},
			})
		}
		b.countAndDrop(to, refusedCounter(peer))
	}
}

// refillOpened gives the sets of a peer's shortcuts other pods.
func refillOpened(conn *nftables.Conn, peer int, p PacketPeer) error {
	for i, o := range p.Opened {
		for _, f := range families() {
			if !f.has(o.As.Addr()) {
				continue
			}
			if err := refill(conn, f.doorSet(openedSet(peer, i, "ports", f)), f.doors(o.Ports)); err != nil {
				return err
			}
			if err := refill(conn, &nftables.Set{Table: ourTable(), Name: openedSet(peer, i, "reach", f), KeyType: f.keyType()}, f.reach(o.Reachable)); err != nil {
				return err
			}
		}
	}
	return nil
}

// bareOpened are shortcuts without their pods.
func bareOpened(list []PacketOpened) []PacketOpened {
	list = slices.Clone(list)
	for i := range list {
		list[i].Reachable, list[i].Ports = nil, nil
	}
	return list
}

// judges is the peer whose rules say which pods of here may send to a range of another: those of the tenant whose shortcut it is, or its own.
func judges(peers []PacketPeer, i int, r netip.Prefix) int {
	for _, s := range peers[i].Shortcuts {
		if s.As == r {
			return slices.IndexFunc(peers, func(p PacketPeer) bool { return p.Name == s.Tenant })
		}
	}
	return i
}
