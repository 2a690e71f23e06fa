// Package peering is the Peering controller. It reconciles the Peerings of one cluster and reports in their conditions
// whether each peer is usable.
//
// For a Peering with spec.share, this cluster is the provider and package tenant maintains the tenant. With spec.borrow
// it is the consumer: package link connects to the peer, and the desired state of the virtual node is passed to
// [VirtualNodes]. Package netcontroller negotiates the tunnel, and package offload applies the policies. This package
// does not create virtual nodes or twins itself.
//
// Removing a Peering never needs the other cluster (remove.go). One finalizer removes the virtual nodes with their pods,
// and releases the tenant namespaces. It does not wait for twins if the peer is lost, has no Peering for this cluster, or
// offers nothing. It still waits for PersistentVolumes, which are home's only record of their data, unless the Peering
// also has v1alpha1.AnnotationAbandonVolumes. The other finalizer deletes the tenant.
//
// This package and package provider do not import each other: cmd/spillwayd connects them with plain values.
//
//	controller, err := peering.New(peering.Config{REST: config, Client: client, ClusterID: id, Nodes: nodes, Policies: policies, Log: log})
//	controller.Run(ctx)
package peering
