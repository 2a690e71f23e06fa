// Package exchange implements the Multi-Cluster Services API (multicluster.x-k8s.io) between peered clusters. It sends
// this cluster's exports to each peer. For the peers' exports it creates a ServiceImport, a derived Service that
// provides the IP, and EndpointSlices with translated addresses. Package clusterset merges the exports of one name.
//
// Both sides of a Peering write their exports as messages: ConfigMaps in one namespace of the provider, called the
// exchange namespace or mailbox. The messages outlast a restart and an outage of the other side. A process
// removes nothing before it has synced that namespace.
//
//	exchange, err := exchange.New(exchange.Config{REST: config, Client: client, ClusterID: id, Expected: peers, Log: log})
//	go exchange.Run(ctx)
//	exchange.Set(exchange.Peer{Name: "west", …})
package exchange
