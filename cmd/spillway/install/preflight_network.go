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

// Versions of Linux: the agents' nftables sets and maps need the first; from the second on WireGuard is in the kernel, before that
// it runs in the agent and takes more of a core.
const (
	oldestKernel    = "5.10"
	wireGuardKernel = "5.6"
)

func judgeKernels(f facts) console.Finding {
	const check = "kernels"
	var old, slow, unknown []string
	seen := map[string]bool{}
	for _, node := range cluster.RealNodes(f.nodes) {
		text := node.Status.NodeInfo.KernelVersion
		v, err := semver.ParseGeneric(leadingNumbers(text))
		switch {
		case err != nil:
			unknown = append(unknown, node.Name)
		case v.LessThan(semver.MustParseGeneric(wireGuardKernel)):
			slow = append(slow, fmt.Sprintf("%s (%s)", node.Name, text))
		case v.LessThan(semver.MustParseGeneric(oldestKernel)):
			old = append(old, fmt.Sprintf("%s (%s)", node.Name, text))
		default:
			seen[leadingNumbers(text)] = true
		}
	}
	switch {
	case len(slow) > 0:
		return console.Warn(check, "Upgrade these nodes to Linux "+oldestKernel+" or newer, or keep the agents off them with node.nodeSelector.",
			"Linux before %s has no WireGuard in the kernel, and maybe not all of nftables: %s", wireGuardKernel, console.JoinMessages(slow))
	case len(old) > 0:
		return console.Warn(check, "Upgrade these nodes, or keep the agents off them with node.nodeSelector.",
			"Linux before %s may lack what the agents need of nftables: %s", oldestKernel, console.JoinMessages(old))
	case len(seen) == 0:
		return console.Warn(check, "Spillway needs Linux "+oldestKernel+" or newer.", "%s", unsaid(len(unknown)))
	}
	versions := make([]string, 0, len(seen))
	for v := range seen {
		versions = append(versions, v)
	}
	slices.Sort(versions)
	return console.Pass(check, "Linux %s; agents use a WireGuard of their own where the kernel was built without", strings.Join(versions, ", "))
}

func unsaid(n int) string {
	if n == 1 {
		return "1 node does not say which kernel it has"
	}
	return fmt.Sprintf("%d nodes do not say which kernel they have", n)
}

// leadingNumbers is the part of a kernel's version before anything that is no number: 6.8.0 of 6.8.0-45-generic.
func leadingNumbers(text string) string {
	end := strings.IndexFunc(text, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if end >= 0 {
		text = text[:end]
	}
	return strings.Trim(text, ".")
}

// judgeNetwork names the pod network, and how Spillway knows where pods are.
func judgeNetwork(f facts) console.Finding {
	const check = "pod network"
	how := podnetwork.How(f.places.Source)
	switch name := podnetwork.Name(f.networks); {
	case f.obstacle.What != "":
		return console.Warn(check, f.obstacle.Fix, "%s", f.obstacle.What)
	case name == "":
		return console.Warn(check, "After you have peered, "+f.flags.Spillway("doctor")+" checks the path hop by hop.", "no known network plug-in was recognised; %s", how)
	default:
		return console.Pass(check, "%s; %s", name, how)
	}
}

func judgeRanges(f facts) console.Finding {
	const check = "ranges"
	if len(f.podRanges) == 0 {
		return console.Warn(check, "Spillway looks again when the first pods run. Or say them: --set network.podRanges={10.244.0.0/16}",
			"no pod runs yet, and the nodes do not say which addresses pods have")
	}
	for _, pod := range f.podRanges {
		for _, service := range f.services {
			if pod.Overlaps(service) {
				return console.Fail(check, "Change one of them in the cluster's configuration: no route can tell them apart.",
					"the pod range %s overlaps with the Service range %s", pod, service)
			}
		}
	}
	if finding, found := checkConfiguredPodCIDRs(check, f); found {
		return finding
	}
	for _, own := range slices.Concat(f.podRanges, f.services) {
		for _, pool := range f.aliasPools {
			if own.Overlaps(pool) {
				return console.Warn(check, "Give other pools (network.aliasPools) if peers will overlap; aliases are taken from what is free.",
					"the range %s overlaps with %s, from which peers with overlapping ranges get an alias", own, pool)
			}
		}
	}
	if len(f.services) == 0 {
		return console.Warn(check, "Spillway asks the API server for ServiceCIDRs; else say the range: network.serviceRanges.", "the Service range was not found")
	}
	return console.Pass(check, "pods %s; Services %s", joinPrefixes(summary(f.podRanges)), joinPrefixes(f.services))
}

// checkConfiguredPodCIDRs compares network.podRanges, which replaces the detected CIDRs, with the IPs of the pods on real nodes.
func checkConfiguredPodCIDRs(check string, f facts) (finding console.Finding, found bool) {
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

// summary leaves the first few of ranges.
func summary(ranges []netip.Prefix) []netip.Prefix { return ranges[:min(len(ranges), 4)] }

func joinPrefixes(ranges []netip.Prefix) string {
	words := make([]string, len(ranges))
	for i, r := range ranges {
		words[i] = r.String()
	}
	return strings.Join(words, ", ")
}

// Ports of nodes on which the agents listen unless the values say otherwise, beside those of the gateway slots.
const (
	vxlanPort  = 5380
	gossipPort = 7947
)

const forTunnel = "the tunnel"

// agentPorts are the ports of a node that the agents need with these values, with what for.
func agentPorts(values map[string]any, had *release.Release) map[int32]string {
	first := tunnelPort(values, had)
	ports := map[int32]string{
		portOf(values, "node", "httpPort", cluster.AgentPort): "health, metrics and reports",
		portOf(values, "network", "gossipPort", gossipPort):   "the membership of the agents",
		vxlanPort: "the way between nodes and gateways",
		first:     forTunnel,
	}
	if gateways := portOf(values, "network", "gateways", 1); gateways > 1 && gateways <= v1alpha1.MaxSlots {
		for slot := range gateways {
			ports[first+slot] = forTunnel
		}
	}
	return ports
}

// tunnelPort is the port of the first gateway slot, as the chart decides it.
func tunnelPort(values map[string]any, had *release.Release) int32 {
	if port := portOf(values, "network", "port", 0); port != 0 {
		return port
	}
	if had == nil {
		return charts.Port
	}
	has := regexp.MustCompile(`(?m)^ *- --port=([0-9]+)$`).FindStringSubmatch(had.Manifest)
	if has == nil { // it has no agents
		return charts.Port
	}
	port, err := strconv.ParseInt(has[1], 10, 32)
	if err != nil {
		return v1alpha1.TunnelPort
	}
	return int32(port)
}

// portOf is a number of the values.
func portOf(values map[string]any, part, name string, otherwise int32) int32 {
	within, _ := values[part].(map[string]any)
	switch n := within[name].(type) {
	case int64:
		return int32(n)
	case int:
		return int32(n)
	case float64:
		return int32(n)
	}
	return otherwise
}

func judgePorts(f facts) console.Finding {
	const check = "ports"
	var taken []string
	for _, port := range slices.Concat(f.hostPorts, f.nodePorts) {
		if what, needed := f.ports[port.number]; needed {
			taken = append(taken, fmt.Sprintf("%s has %d/%s (%s)", port.holder, port.number, cmp.Or(port.protocol, corev1.ProtocolTCP), what))
		}
	}
	if len(taken) > 0 {
		return console.Fail(check, "Move one of them: network.port, network.gossipPort and node.httpPort move Spillway's.",
			"ports of the nodes that the agents need are taken: %s", console.JoinMessages(taken))
	}
	var numbers []string
	for _, number := range slices.Sorted(maps.Keys(f.ports)) {
		numbers = append(numbers, fmt.Sprint(number))
	}
	return console.Pass(check, "%s of the nodes are not taken by pods or Services", strings.Join(numbers, ", "))
}
