//go:build linux

package tunnel

import (
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// Every pod of this cluster may reach the Services that a peer exports, even if the peer is otherwise restricted to its
// own pods.

func exportedPortSet(peer int, f family) string { return fmt.Sprintf("offers-%d-%s", peer, f.name) }
func exportedAddrSet(peer int, f family) string { return fmt.Sprintf("offered-%d-%s", peer, f.name) }

// allowExports accepts connections to a peer's exported Services. It creates the sets even if they are empty.
func (b *tableBuilder) allowExports(c *nftables.Chain, peer int, p PacketPeer) {
	b.allowPorts(c, exportedPortSet, peer, p.Offers)
	for _, f := range families() {
		b.addSet(&nftables.Set{Name: exportedAddrSet(peer, f), KeyType: f.keyType()}, f.addrElements(p.Offered))
		b.addRule(c, f.match(), []expr.Any{f.loadDestination(1), lookup(exportedAddrSet(peer, f)), accept()})
	}
}

// updateExportSets replaces the elements of the sets that allowExports created.
func updateExportSets(conn *nftables.Conn, peer int, p PacketPeer) error {
	for _, f := range families() {
		if err := replaceElements(conn, f.newPortSet(exportedPortSet(peer, f)), f.portElements(p.Offers)); err != nil {
			return err
		}
		if err := replaceElements(conn,
			&nftables.Set{Table: tunnelTable(), Name: exportedAddrSet(peer, f), KeyType: f.keyType()},
			f.addrElements(p.Offered)); err != nil {
			return err
		}
	}

	return nil
}
