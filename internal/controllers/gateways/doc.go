// Package gateways keeps a number of nodes of one node group labeled as gateways of the tunnel.
//
// Gateways can read the tunnel's private keys, so no node outside the group is chosen. Labels that an administrator has
// set count towards the number, and are never removed. plan is the pure decision; [Controller] applies it.
package gateways
