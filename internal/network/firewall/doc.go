// Package firewall finds the host's forward chains whose DROP policy applies to given network links. It reads nftables,
// which includes iptables-nft, and the IPv4 filter table of legacy iptables. It changes nothing.
//
// An accept verdict in one table does not override a drop in another, so only a rule in the dropping chain lets the
// traffic pass. Rules are recognized by link name and protocol, not by address or set.
package firewall
