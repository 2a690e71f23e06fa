package install

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"helm.sh/helm/v3/pkg/release"
	corev1 "k8s.io/api/core/v1"
	semver "k8s.io/apimachinery/pkg/util/version"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// Linux versions. The agents' nftables sets and maps need minKernel. Before minWireGuardKernel, WireGuard runs in user
// space and uses more CPU.
const (
	minKernel          = "5.10"
	minWireGuardKernel = "5.6"
)

func checkKernels(f clusterState) console.Finding {
	const check = "kernels"
	var old, noWireGuard, unknown []string
	seen := map[string]bool{}
	for _, node := range cluster.RealNodes(f.nodes) {
		text := node.Status.NodeInfo.KernelVersion
		v, err := semver.ParseGeneric(numericPrefix(text))
		switch {
		case err != nil:
			unknown = append(unknown, node.Name)
		case v.LessThan(semver.MustParseGeneric(minWireGuardKernel)):
			noWireGuard = append(noWireGuard, fmt.Sprintf("%s (%s)", node.Name, text))
		case v.LessThan(semver.MustParseGeneric(minKernel)):
			old = append(old, fmt.Sprintf("%s (%s)", node.Name, text))
		default:
			seen[numericPrefix(text)] = true
		}
	}

	switch {
	case len(noWireGuard) > 0:
		return console.Warn(check,
			"Upgrade these nodes to Linux "+minKernel+" or newer, or keep the agents off them with node.nodeSelector.",
			"Linux before %s has no WireGuard in the kernel, and maybe not all of nftables: %s", minWireGuardKernel,
			console.JoinMessages(noWireGuard))
	case len(old) > 0:
		return console.Warn(check, "Upgrade these nodes, or keep the agents off them with node.nodeSelector.",
			"Linux before %s may lack nftables features that the agents need: %s", minKernel, console.JoinMessages(old))
	case len(seen) == 0:
		return console.Warn(check, "Spillway needs Linux "+minKernel+" or newer.", "%s", unknownKernelMessage(len(unknown)))
	}

	versions := make([]string, 0, len(seen))
	for v := range seen {
		versions = append(versions, v)
	}

	slices.Sort(versions)
	return console.Pass(check, "Linux %s; agents use user-space WireGuard if the kernel lacks it", strings.Join(versions, ", "))
}

func unknownKernelMessage(n int) string {
	if n == 1 {
		return "1 node does not report its kernel version"
	}
	return fmt.Sprintf("%d nodes do not report their kernel version", n)
}

// numericPrefix returns the numeric part of a kernel version: 6.8.0 for 6.8.0-45-generic.
func numericPrefix(text string) string {
	end := strings.IndexFunc(text, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if end >= 0 {
		text = text[:end]
	}
	return strings.Trim(text, ".")
}

// checkPodNetwork reports the CNI plugin and how Spillway detects the pod CIDRs.
func checkPodNetwork(f clusterState) console.Finding {
	const check = "pod network"
	how := podnetwork.DescribeSource(f.podNetwork.Source)
	switch name := podnetwork.Name(f.cniDaemonSets); {
	case f.obstacle.Message != "":
		return console.Warn(check, f.obstacle.Fix, "%s", f.obstacle.Message)
	case name == "":
		return console.Warn(check, "After you have peered, "+f.flags.Spillway("doctor")+" checks the path hop by hop.",
			"no known network plug-in was recognised; %s", how)
	default:
		return console.Pass(check, "%s; %s", name, how)
	}
}

func checkCIDRs(f clusterState) console.Finding {
	const check = "ranges"
	if len(f.podCIDRs) == 0 {
		return console.Warn(check, "Spillway detects them when the first pods run. Or set them: --set network.podRanges={10.244.0.0/16}",
			"no pod runs yet, and the nodes report no pod CIDRs")
	}

	for _, pod := range f.podCIDRs {
		for _, service := range f.serviceCIDRs {
			if pod.Overlaps(service) {
				return console.Fail(check, "Change one of them in the cluster's configuration: routes cannot distinguish them.",
					"the pod CIDR %s overlaps with the Service CIDR %s", pod, service)
			}
		}
	}

	if finding, found := checkConfiguredPodCIDRs(check, f); found {
		return finding
	}

	for _, own := range slices.Concat(f.podCIDRs, f.serviceCIDRs) {
		for _, pool := range f.aliasPools {
			if own.Overlaps(pool) {
				return console.Warn(check,
					"If the CIDRs of peers will overlap, set other pools in network.aliasPools. Aliases use only the free part of a pool.",
					"the CIDR %s overlaps with %s, from which peers with overlapping CIDRs get an alias", own, pool)
			}
		}
	}

	if len(f.serviceCIDRs) == 0 {
		return console.Warn(check,
			"Spillway reads it from the ServiceCIDR API. If that is unavailable, set network.serviceRanges.",
			"the Service CIDR was not found")
	}
	return console.Pass(check, "pods %s; Services %s", joinPrefixes(firstCIDRs(f.podCIDRs)), joinPrefixes(f.serviceCIDRs))
}

// checkConfiguredPodCIDRs compares network.podRanges, which replaces the detected CIDRs, with the IPs of the pods on
// real nodes.
func checkConfiguredPodCIDRs(check string, f clusterState) (finding console.Finding, found bool) {
	var ips []netip.Addr
	for _, node := range cluster.RealNodes(f.nodes) {
		ips = append(ips, f.podIPs[node.Name]...)
	}

	total := len(ips)
	outside := slices.DeleteFunc(ips, func(ip netip.Addr) bool {
		return slices.ContainsFunc(f.configuredPodCIDRs, func(cidr netip.Prefix) bool { return cidr.Contains(ip) })
	})
	if len(f.configuredPodCIDRs) == 0 || len(outside) == 0 {
		return console.Finding{}, false
	}

	report := console.Warn
	// An upgrade that keeps the value makes nothing worse.
	if len(outside) == total && !slices.Equal(f.configuredPodCIDRs, f.releasePodCIDRs) {
		report = console.Fail
	}

	return report(check, "Correct the value, or let Spillway detect the pod CIDRs: --set network.podRanges=null",
		"network.podRanges (%s) contains %d of %d pod IPs: peers may not reach pods such as %s",
		joinPrefixes(f.configuredPodCIDRs), total-len(outside), total, outside[0]), true
}

// firstCIDRs shortens a list for display.
func firstCIDRs(cidrs []netip.Prefix) []netip.Prefix { return cidrs[:min(len(cidrs), 4)] }

func joinPrefixes(cidrs []netip.Prefix) string {
	texts := make([]string, len(cidrs))
	for i, r := range cidrs {
		texts[i] = r.String()
	}
	return strings.Join(texts, ", ")
}

// Host ports of the agents, in addition to those of the gateway slots. Values can override gossipPort.
const (
	vxlanPort  = 5380
	gossipPort = 7947
)

const purposeTunnel = "the tunnel"

// agentPorts returns the host ports that the agents need with these values, and the purpose of each.
func agentPorts(values map[string]any, current *release.Release) map[int32]string {
	first := tunnelPort(values, current)
	ports := map[int32]string{
		intValue(values, "node", "httpPort", cluster.AgentPort): "health, metrics and reports",
		intValue(values, "network", "gossipPort", gossipPort):   "gossip between agents",
		vxlanPort: "VXLAN between nodes and gateways",
		first:     purposeTunnel,
	}

	if gateways := intValue(values, "network", "gateways", 1); gateways > 1 && gateways <= v1alpha1.MaxSlots {
		for slot := range gateways {
			ports[first+slot] = purposeTunnel
		}
	}
	return ports
}

// tunnelPort returns the port of the first gateway slot, using the same rule as the chart.
func tunnelPort(values map[string]any, current *release.Release) int32 {
	if port := intValue(values, "network", "port", 0); port != 0 {
		return port
	}
	if current == nil {
		return charts.Port
	}

	match := regexp.MustCompile(`(?m)^ *- --port=([0-9]+)$`).FindStringSubmatch(current.Manifest)
	if match == nil { // the release has no agents
		return charts.Port
	}

	port, err := strconv.ParseInt(match[1], 10, 32)
	if err != nil {
		return v1alpha1.TunnelPort
	}
	return int32(port)
}

// intValue returns the value section.name, or fallback if it is not a number.
func intValue(values map[string]any, section, name string, fallback int32) int32 {
	table, _ := values[section].(map[string]any)
	switch n := table[name].(type) {
	case int64:
		return int32(n)
	case int:
		return int32(n)
	case float64:
		return int32(n)
	}
	return fallback
}

func checkPorts(f clusterState) console.Finding {
	const check = "ports"
	var conflicts []string
	for _, port := range slices.Concat(f.hostPorts, f.nodePorts) {
		if purpose, needed := f.ports[port.number]; needed {
			conflicts = append(conflicts,
				fmt.Sprintf("%s uses %d/%s (%s)", port.owner, port.number, cmp.Or(port.protocol, corev1.ProtocolTCP), purpose))
		}
	}

	if len(conflicts) > 0 {
		return console.Fail(check, "Change one of the ports. Spillway's are set by network.port, network.gossipPort and node.httpPort.",
			"host ports that the agents need are in use: %s", console.JoinMessages(conflicts))
	}

	var numbers []string
	for _, number := range slices.Sorted(maps.Keys(f.ports)) {
		numbers = append(numbers, fmt.Sprint(number))
	}
	return console.Pass(check, "host ports %s are not used by pods or Services", strings.Join(numbers, ", "))
}
