// Package peering is the Peering controller. It reconciles the Peerings of one cluster and reports in their conditions
// whether each peer is usable.
//
// For a Peering with spec.share, this cluster is the provider and package tenant maintains the tenant. With spec.borrow
// it is the consumer: package link connects to the peer, and the desired state of the virtual node is passed to
// [VirtualNodes]. Package netcontroller negotiates the tunnel, and package offload applies the policies. This package
// does not create virtual nodes or twins itself.
//
//	controller, err := peering.New(peering.Config{REST: config, Client: client, ClusterID: id, Nodes: nodes, Policies: policies, Log: log})
//	controller.Run(ctx)
package peering
