//go:build linux

package realnode

import (
	"fmt"
	"net/netip"
	"strings"
)

// cniConfig returns a node's CNI configuration. Masquerading is left to networkRules.
func cniConfig(c ClusterPlan, n NodePlan) string {
	plugin := ""
	mtu := ""
	if c.Network == Flannel || c.Network == Blocks {
		mtu = fmt.Sprintf("\n      \"mtu\": %d,", nodeMTU-vxlanOverhead)
	}

	switch {
	case c.Network.usesPodCIDR() && !c.Policies: // bridged traffic between pods on a node would bypass NetworkPolicies
		plugin = fmt.Sprintf(`"type": "bridge",%s
      "bridge": "cni0",
      "isGateway": true,
      "isDefaultGateway": true,
      "hairpinMode": true,
      "ipam": {"type": "host-local", "ranges": [[{"subnet": %q}]], "dataDir": "/var/lib/cni/networks"}`, mtu, n.PodCIDR)
	case c.Network == Blocks:
		plugin = fmt.Sprintf(ptpPluginTemplate, blockPlugin, mtu, newestBlock, `{"subnet": "`+blockPlaceholder+`"}`)
	default:
		var cidrs []string
		for _, p := range n.Pods {
			cidrs = append(cidrs, fmt.Sprintf(`{"subnet": %q}`, p))
		}
		plugin = fmt.Sprintf(ptpPluginTemplate, "ptp", mtu, "host-local", strings.Join(cidrs, ", "))
	}

	return fmt.Sprintf(`{
  "cniVersion": "1.0.0",
  "name": "pods",
  "plugins": [
    {
      %s
    },
    {"type": "portmap", "capabilities": {"portMappings": true}, "backend": "nftables", "snat": true}
  ]
}
`, plugin)
}

const (
	nodeMTU       = 1500 // of a node's device
	vxlanOverhead = 50   // bytes that VXLAN adds to each packet
)

// flannelConfig returns the usual contents of the ConfigMap kube-flannel-cfg, with nftables enabled.
func flannelConfig(c ClusterPlan) string {
	return fmt.Sprintf(`{"Network": %q, "EnableNFTables": true, "Backend": {"Type": "vxlan"}}
`, c.PodCIDR)
}

// ptpPluginTemplate gives each pod its own device and route on the node.
const ptpPluginTemplate = `"type": %q,%s
      "ipam": {"type": %q, "ranges": [[%s]], "routes": [{"dst": "0.0.0.0/0"}], "dataDir": "/var/lib/cni/networks"}`

// networkRules returns a node's nftables rules. They masquerade pod traffic that leaves the cluster through the node's
// primary device. Traffic within the cluster or through other devices, such as a tunnel, keeps the pod IP. Flannel
// installs its own masquerade rules, for all devices, and Blocks has blockChains.
func networkRules(c ClusterPlan, n NodePlan) string {
	connMarks := ""
	if c.Network == Flat {
		connMarks = fmt.Sprintf(connMarkChain, nodeDevice, ingressMark)
	}

	masquerade := ""
	if c.Network == Blocks {
		masquerade = blockChains(c, n)
	} else if c.Network != Flannel {
		masquerade = fmt.Sprintf(masqueradeChain, nodeDevice, nftSet(n.Pods), c.Pods)
	}

	untranslated := ""
	if c.KubeProxy == NFTables {
		untranslated = fmt.Sprintf(dropUntranslated, c.ServiceCIDR)
	}

	return fmt.Sprintf(`table ip lab
delete table ip lab
table ip lab {
%s%s%s}
`, masquerade, untranslated, connMarks)
}

// dropUntranslated hides a race of kube-proxy's nftables mode: while the endpoints of a Service are replaced, a SYN may
// match none of them, and kube-proxy rejects it. The first such SYN is dropped instead, so the client retransmits it. A
// Service without endpoints rejects the second.
const dropUntranslated = `  set lost {
    type ipv4_addr . inet_service . ipv4_addr . inet_service
    flags dynamic, timeout
    timeout 30s
    size 65536
  }
  chain untranslated {
    type filter hook forward priority filter - 1
    ip daddr %s tcp flags syn ip saddr . tcp sport . ip daddr . tcp dport != @lost add @lost { ip saddr . tcp sport . ip daddr . tcp dport } counter drop
  }
`

const masqueradeChain = `  chain leaving {
    type nat hook postrouting priority srcnat
    oifname %q ip saddr %s ip daddr != %s masquerade
  }
`

// ingressMark marks connections to the node's own address and the replies from its pods, so that the replies are routed
// like the node's own packets. See addPolicyRules.
const ingressMark = 0x80

const connMarkChain = `  chain entries {
    type filter hook prerouting priority mangle
    iifname %[1]q fib daddr . iif type local ct mark set ct mark or %#[2]x
    iifname != %[1]q ct mark and %#[2]x == %#[2]x meta mark set meta mark or %#[2]x
  }
`

// nftSet formats CIDRs as an nftables value or anonymous set.
func nftSet(cidrs []netip.Prefix) string {
	if len(cidrs) == 1 {
		return cidrs[0].String()
	}
	var elements []string
	for _, p := range cidrs {
		elements = append(elements, p.String())
	}
	return "{ " + strings.Join(elements, ", ") + " }"
}
