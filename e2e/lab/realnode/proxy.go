//go:build linux

package realnode

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

// ProxyMode is the mode of kube-proxy.
type ProxyMode string

// The modes that nodes can run.
const (
	IPTables ProxyMode = "iptables"
	NFTables ProxyMode = "nftables"
)

// ProxyModes returns the supported modes, the default first.
func ProxyModes() []ProxyMode { return []ProxyMode{IPTables, NFTables} }

// xtablesBinary implements all iptables commands on the nftables backend.
const xtablesBinary = "xtables-nft-multi"

// xtablesScript is installed on nodes under the name of each iptables command. The host's commands are links into
// /etc/alternatives, which nodes do not have.
const xtablesScript = `#!/bin/sh
exec ` + xtablesBinary + ` "${0##*/}" "$@"
`

// waitForProxies waits until every node reaches the DNS Service. A node can be Ready before kube-proxy has written its
// rules.
func (ns *Nodes) waitForProxies(ctx context.Context, c ClusterPlan) error {
	dns := netip.AddrPortFrom(c.DNS, 53).String()
	for _, n := range c.Nodes {
		err := retry(ctx, func() error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			conn, err := ns.Dial(ctx, n.Name, dns)
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err != nil {
			return fmt.Errorf("wait for kube-proxy in mode %s: %w", c.KubeProxy, err)
		}
	}

	return nil
}
