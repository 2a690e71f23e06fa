//go:build linux

// Package gateway elects the gateway that holds each gateway slot of the tunnel. Failover takes less than a second and
// works without the API server.
//
// All nodes are members of one encrypted memberlist pool. A gateway claims slots in its announcement (its memberlist
// metadata). Each claim has an epoch, and the claim with the higher epoch wins immediately on every node. A [Fence]
// issues the epochs, so that two partitioned gateways cannot both win. While the fence is unreachable, a claim needs a
// quorum: a majority of the known gateways, or the survivor of two.
//
// A slot holder sends heartbeats to the other gateways several times a second. Holders are pinged only if their
// heartbeats stop, or if they run chart 0.2, which sends none.
//
// Every node computes the same assignment from the membership. A free slot goes to the gateway with the fewest slots. A
// gateway that rejoins without a slot takes one from a gateway that holds several. The new holder claims the slot
// before the old holder releases it.
//
// slotTable is the pure state machine; [Pool] adds the network and the clock. The package does not know about WireGuard
// or what a slot is used for.
//
//	p := gateway.New(gateway.Config{Node: "n1", Addr: addr, Port: 7947, Key: key, Gateway: true, Fence: leases, Changed: f})
//	p.SetCluster([]string{"n1", "n2"}, nodes, 2)
//	go p.Run(ctx)
//	for slot, holder := range p.Holders() { … }
package gateway
