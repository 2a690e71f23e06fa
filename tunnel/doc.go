//go:build linux

// Package tunnel connects one node to the pod networks of peered clusters. [Plan] turns a [Topology] (nodes, gateways
// and peers) into a [Config] (the node's links, WireGuard peers, routes, rules and nftables sets), and an [Engine]
// reconciles the kernel with it. The package does not depend on Kubernetes and writes only kernel state.
//
// On the wire, addresses are in the receiver's address space. Blackhole routes keep the peers' CIDRs off the default
// route.
package tunnel
