//go:build linux

package tunnel

import (
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// What a peer exports is for everybody here, also where otherwise only its own pods reach it.

func offerSet(peer int, f family) string   { return fmt.Sprintf("offers-%d-%s", peer, f.name) }
func offeredSet(peer int, f family) string { return fmt.Sprintf("offered-%d-%s", peer, f.name) }

// offers accepts connections to what a peer exports. The sets are there also when they are empty.
func (b *builder) offers(c *nftables.Chain, peer int, p PacketPeer) {
	b.doors(c, offerSet, peer, p.Offers)
	for _, f := range families() {
		b.set(&nftables.Set{Name: offeredSet(peer, f), KeyType: f.keyType()}, f.reach(p.Offered))
		b.rule(c, f.is(), []expr.Any{f.destination(1), in(offeredSet(peer, f)), accept()})
	}
}

// refillOffers gives these sets other elements.
func refillOffers(conn *nftables.Conn, peer int, p PacketPeer) error {
	for _, f := range families() {
		if err := refill(conn, f.doorSet(offerSet(peer, f)), f.doors(p.Offers)); err != nil {
			return err
		}
		if err := refill(conn, &nftables.Set{Table: ourTable(), Name: offeredSet(peer, f), KeyType: f.keyType()}, f.reach(p.Offered)); err != nil {
			return err
		}
	}
	return nil
}
