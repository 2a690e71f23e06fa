// Package netcontroller negotiates the tunnel of each Peering. It discovers this cluster's network, maintains the
// tunnel keys, copies the peer's announcement into spec.tunnel.remote, allocates aliases for the peer's CIDRs, and
// computes the announcement for the peer in status.tunnel.
//
// It has no queue of its own: the Peering controller calls it from its worker and writes the status. The decisions
// are in package network, and the agents configure the data plane.
package netcontroller
