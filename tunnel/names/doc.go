//go:build linux

// Package names is a DNS forwarder that lets an offloaded pod resolve the names of its home cluster. A tenant namespace
// may have a different name than the namespace at home. The pod queries SERVICE.NAMESPACE.svc.DOMAIN with the home
// name; the forwarder queries the cluster DNS with the local name, and rewrites the response to the home name.
//
// It also resolves the Services that other clusters export. Pods query them like any other name, and the cluster's DNS
// servers can forward such queries to SetPort. That port refuses other names, to prevent a loop. The forwarder has no
// cache, because the cluster DNS has one.
//
// Names in a tenant's own DNS zones go to its home cluster instead, where another forwarder answers them on PeerPort.
//
// The package works on addresses, names and maps. It does not know about pods, tenants or the source of the Table.
//
//	server := names.New(names.Options{Log: log, Domain: "cluster.local"})
//	server.Set(names.Table{Upstream: upstream, Askers: map[netip.Addr]*names.Names{pod: names.Of(map[string]string{"app": "app-8f3c1d2e"})}})
//	err := server.Run(ctx, []netip.Addr{names.Address4()})
package names

import (
	"net/netip"

	"github.com/miekg/dns"
)

const (
	// Port is the port that pods query.
	Port = 53
	// SetPort is the port to which the cluster's DNS servers forward queries for the cluster set domain.
	SetPort = 5383
	// PeerPort is the port on which a gateway resolves DNS zones for the forwarders of a peer.
	PeerPort = 5384
)

// Address4 returns the IPv4 address that pods query. It is link-local and the same on every node, so each pod reaches
// its own node.
func Address4() netip.Addr { return netip.AddrFrom4([4]byte{169, 254, 83, 53}) }

// Address6 returns the IPv6 address that pods query, which is the same on every node. It is a unique local address (RFC
// 4193), because a link-local address would need a zone.
func Address6() netip.Addr {
	return netip.AddrFrom16([16]byte{0: 0xfd, 1: 0x53, 2: 0x70, 3: 0x69, 4: 0x6c, 5: 0x6c, 15: 0x53})
}

// Table is the configuration of a Server. It must not be modified after it is passed to Set.
type Table struct {
	// Upstream are the addresses of the cluster DNS, in order of preference.
	Upstream []netip.AddrPort
	// Askers maps the address of each client pod on this node to its name translation. Queries from other clients are
	// not translated.
	Askers map[netip.Addr]*Names
	// Pods are the cluster's pod CIDRs. A new pod may send a query before its address is known, so a query from these
	// CIDRs waits for its source to appear in Askers.
	Pods []netip.Prefix
	// Peers are the clients of PeerPort.
	Peers []PeerZones
}

// Names translates the namespaces and addresses of one tenant. The tenant's pods share it, so it must not be modified
// once it is in a Table.
type Names struct {
	toLocal map[string]string // home namespace → local namespace
	toHome  map[string]string // local namespace → home namespace
	// reverse maps the reverse lookup name of a home address to that of the local address.
	reverse map[string]string
	// homeZones are the zones that home resolves.
	homeZones []string
	home      netip.AddrPort
}

// Of returns the Names for a map from home namespaces to local namespaces. Namespaces with equal names may be omitted.
func Of(namespaces map[string]string) *Names {
	n := &Names{toLocal: make(map[string]string, len(namespaces)), toHome: make(map[string]string, len(namespaces))}
	for home, local := range namespaces {
		if home != local {
			n.toLocal[home] = local
			n.toHome[local] = home
		}
	}
	return n
}

// Address records the local address that corresponds to a home address, so that reverse lookups of the home address
// resolve.
func (n *Names) Address(home, local netip.Addr) {
	homeName, errHome := dns.ReverseAddr(home.String())
	localName, errLocal := dns.ReverseAddr(local.String())
	if errHome != nil || errLocal != nil {
		return // only for an invalid address
	}
	if n.reverse == nil {
		n.reverse = map[string]string{}
	}
	n.reverse[homeName] = localName
}
