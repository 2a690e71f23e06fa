package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/cmd/spillway/podnetwork"
	"github.com/spillway-dev/spillway/peering/podnet"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// Outcomes of a check.
const (
	hopOK      = "ok"
	hopFailed  = "failed"
	hopSkipped = "skipped"
)

// finding is the result of a check. fix is set if it failed.
type finding struct {
	outcome, message, fix string
}

// check tests one hop of the path between two pod networks.
type check struct {
	name     string
	external bool // also applies in tunnel mode External
	run      func(snapshot) finding
}

// checks returns the checks in dependency order, so the first failure is the root cause.
func checks() []check {
	return []check{
		{"peering", true, checkPeerings},
		{"controllers", true, checkControllers},
		{"networks", false, checkNetworks},
		{"node to gateway", false, checkIsolation},
		{"agents", false, checkAgents},
		{"kernel", false, checkKernels},
		{"pod network", false, checkPodNetwork},
		{"gateways", false, checkGateways},
		{"names", false, checkDNSNames},
		{"keys", false, checkKeys},
		{"endpoint and firewall", false, checkEndpoints},
		{"handshake", false, checkHandshakes},
		{"addresses", false, checkAddresses},
		{"packet size", false, checkMTU},
		{"routes", false, checkRoutes},
		{"translation", false, checkTranslation},
		{"forward policy", false, checkForwardPolicy},
		{"gateway to gateway", false, checkPaths},
		{"node to node", false, checkSamples},
		{"pod to pod", true, checkPods},
	}
}

// hop is the reported result of one check.
type hop struct {
	Name    string `json:"name"`
	Outcome string `json:"outcome"` // ok, failed or skipped
	Message string `json:"what,omitempty"`
	Fix     string `json:"fix,omitempty"`
}

// runChecks runs all checks. first is the failed hop that is the cause, or nil.
func runChecks(snap snapshot) (hops []hop, first *hop) {
	external := snap.mode() == v1alpha1.TunnelModeExternal
	for _, c := range checks() {
		f := skipped("the networks are connected externally")
		if !external || c.external {
			f = c.run(snap)
		}

		hops = append(hops, hop{c.name, f.outcome, f.message, f.fix})
		if f.outcome == hopFailed && first == nil {
			first = &hop{c.name, f.outcome, f.message, f.fix}
		}
		if c.name == "peering" && f.outcome == hopFailed {
			return hops, first // all other checks need valid Peerings
		}
	}

	// A canary tests the path itself, so its failure says more than that reports could not be read.
	canaries := snap.canaries.hops()
	i := slices.IndexFunc(canaries, func(h hop) bool { return h.Outcome == hopFailed })
	if i >= 0 && (first == nil || first.Name == "agents") {
		first = &canaries[i]
	}
	return append(hops, canaries...), first
}

func passed(format string, args ...any) finding {
	return finding{outcome: hopOK, message: fmt.Sprintf(format, args...)}
}

func failed(fix, format string, args ...any) finding {
	return finding{outcome: hopFailed, message: fmt.Sprintf(format, args...), fix: fix}
}

func skipped(format string, args ...any) finding {
	return finding{outcome: hopSkipped, message: fmt.Sprintf(format, args...)}
}

func checkPeerings(snap snapshot) finding {
	if f := checkAccess(snap); f.outcome == hopFailed {
		return f
	}

	for _, s := range snap.clusters {
		switch mode := peerings.ModeOf(s.peering); {
		case s.peering == nil:
			return failed("Peer them: spillway peer with both contexts.", "%s has no Peering for the other cluster", s.context)
		case mode == v1alpha1.TunnelModeOff:
			return failed("Enable the tunnel: spillway peer --tunnel Tunnel with both contexts (a node of each cluster must be labelled "+
				v1alpha1.LabelGateway+").",
				"%s: the tunnel is Off, so pods cannot be reached across clusters", s.context)
		case mode != snap.mode():
			return failed("Choose one mode for both: spillway peer --tunnel with both contexts.",
				"the clusters do not agree: %s has mode %s, %s has %s",
				snap.clusters[0].context, snap.mode(), s.context, mode)
		case s.peering.DeletionTimestamp != nil:
			return failed("Wait until it is gone, then peer again.", "%s: the Peering %s is being removed", s.context, s.peering.Name)
		}
	}

	if _, _, ok := snap.pair(); !ok {
		return passed("mode %s (the other cluster was not inspected: specify it with --remote-context)", snap.mode())
	}
	return passed("mode %s in both clusters", snap.mode())
}

func checkControllers(snap snapshot) finding {
	for _, s := range snap.clusters {
		if s.controllerDown != "" {
			return failed("Check it: "+s.ref().Kubectl("-n", v1alpha1.SystemNamespace, "get deploy,pods")+
				"; logs deploy/spillway-controller.",
				"%s: no spillwayd controller is running: %s", s.context, s.controllerDown)
		}
	}
	return passed("running")
}

// checkNetworks checks that each cluster has published its network and has the other's current one.
func checkNetworks(snap snapshot) finding {
	const peerAgain = "Run spillway peer again with the same contexts: it copies each cluster's network to the other."
	for _, s := range snap.clusters {
		up := meta.FindStatusCondition(s.peering.Status.Conditions, v1alpha1.ConditionTunnelUp)
		if peerings.LocalNetwork(s.peering) == nil {
			reason := "its controller has reported no reason"
			if up != nil {
				reason = fmt.Sprintf("%s: %s", up.Reason, up.Message)
			}
			return failed("Solve the problem in the message.", "%s has not published its network (%s)", s.context, reason)
		}

		if peerings.RemoteNetwork(s.peering) == nil {
			return failed(peerAgain, "%s does not know the peer's network", s.context)
		}
		if up != nil && up.Reason == v1alpha1.ReasonKeyTaken {
			return failed(peerings.NewKeysAdvice(s.flags), "%s rejects the peer's keys: %s", s.context, up.Message)
		}
		if up != nil && up.Reason == v1alpha1.ReasonRangesRefused {
			return failed("Correct the peer's CIDRs, then run spillway peer again.", "%s rejects the peer's CIDRs: %s",
				s.context, up.Message)
		}
	}

	a, b, ok := snap.pair()
	if !ok {
		return passed("%s knows the peer's network", snap.clusters[0].context)
	}

	for _, pair := range [][2]clusterState{{a, b}, {b, a}} {
		if !peerings.HasNetworkOf(pair[0].peering, pair[1].peering) {
			return failed(peerAgain, "%s has an outdated copy of %s's network", pair[0].context, pair[1].context)
		}
	}
	return passed("each cluster knows the other's network")
}

func checkAgents(snap snapshot) finding {
	total := 0
	notReady := 0
	simulated := 0
	for _, s := range snap.clusters {
		var unresponsive []string
		for _, n := range s.nodes {
			switch {
			case n.report != nil:
				total++
			case n.simulated:
				simulated++
			case n.unauthorized:
				return failed(fmt.Sprintf("Ask an administrator of that cluster for permission to create serviceaccounts/token for %s in namespace %s. If there "+
					"is no such ServiceAccount, %s creates it.",
					report.Reader, cluster.NodeNamespace, s.ref().Spillway("upgrade")),
					"%s: the agent of %s requires authentication, and %s", s.context, n.name, n.reportError)
			case n.ready:
				unresponsive = append(unresponsive, fmt.Sprintf("%s (%s)", n.name, n.reportError))
			default:
				notReady++ // the node is down, so no response is expected
			}
		}

		if len(unresponsive) > 0 {
			return failed(fmt.Sprintf("Check the DaemonSet: %s. The API server must reach TCP %d of the nodes, and you "+
				"need permission to get nodes/proxy.",
				s.ref().Kubectl("-n", cluster.NodeNamespace, "get pods -o wide"), cluster.AgentPort),
				"%s: no response from the agent of %s", s.context, console.JoinMessages(unresponsive))
		}
	}

	message := console.Plural(total, "node") + " responded"
	if notReady > 0 {
		message += fmt.Sprintf(", %d not Ready", notReady)
	}
	if simulated > 0 {
		message += fmt.Sprintf(", %d simulated", simulated)
	}
	return passed("%s", message)
}

// checkKernels reports the errors of the agents themselves, which would cause later checks to fail.
func checkKernels(snap snapshot) finding {
	var kinds []string
	for _, s := range snap.clusters {
		for _, n := range s.nodes {
			if n.report == nil {
				continue
			}

			if problems := reportedProblems(n.report); len(problems) > 0 {
				return failed(agentAdvice(s.flags, n), "%s, node %s: %s", s.context, n.name, console.JoinMessages(problems))
			}
			if len(n.report.Slots) > 0 {
				kinds = append(kinds, fmt.Sprintf("%s on %s", wireGuardKind(n.report), n.name))
			}
		}
	}
	if len(kinds) == 0 {
		return skipped("no gateway has reported")
	}
	return passed("%s", strings.Join(kinds, ", "))
}

// reportedProblems returns the problems in an agent's report, followed by the last error of its tunnel.
func reportedProblems(agent *report.Node) []string {
	if agent.Tunnel.LastError == "" {
		return agent.Problems
	}
	return append(slices.Clone(agent.Problems), agent.Tunnel.LastError)
}

// wireGuardKind names the implementation of WireGuard that a gateway uses.
func wireGuardKind(gateway *report.Node) string {
	if gateway.Kernel {
		return "WireGuard in the kernel"
	}
	return "WireGuard in the agent"
}

// agentAdvice returns the advice for the cause that an agent reports. Older agents report none.
func agentAdvice(ref cluster.KubeconfigRef, n nodeState) string {
	switch n.report.Cause {
	case report.CauseForwardingDisabled:
		return "Enable forwarding on that node: sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1."
	case report.CauseVXLANUnavailable:
		return "Load the module on that node: modprobe vxlan."
	case report.CauseNftablesUnavailable:
		return "Load the modules on that node: modprobe -a nf_tables nft_ct nft_nat nft_masq; the kernel needs nftables (5.10 or newer)."
	case report.CauseTUNUnavailable:
		return "Load the module on that node: modprobe wireguard, or tun for WireGuard in the agent."
	case report.CausePermissionDenied:
		return "The agent needs the capability NET_ADMIN and the host network: compare the DaemonSet with the chart's."
	case report.CausePortInUse:
		return "Another program uses the agent's port on that node: ss -lunp shows which."
	}

	return fmt.Sprintf("Solve that problem; the agent retries. For details, run %s and read the logs of the pod on node %s.",
		ref.Kubectl("-n", cluster.NodeNamespace, "get pods -o wide"), n.name)
}

// checkPodNetwork fails if a CNI setting blocks the tunnel. Otherwise it reports each cluster's CNI, how Spillway
// locates pods, and a provider's DNS servers.
func checkPodNetwork(snap snapshot) finding {
	var details []string
	for _, s := range snap.clusters {
		if s.obstacle.Message != "" {
			return failed(s.obstacle.Fix, "%s: %s", s.context, s.obstacle.Message)
		}
		source := podnet.PodCIDRs
		if s.peering != nil && s.peering.Status.Tunnel != nil {
			source = podnet.Source(s.peering.Status.Tunnel.PodSource)
		}
		details = append(details, fmt.Sprintf("%s: %s, %s", s.context, cmp.Or(s.cni, "unknown"),
			podnetwork.DescribeSource(source))+describeUpstreamDNS(s.peering))
	}

	return passed("%s", strings.Join(details, "; "))
}

// describeUpstreamDNS lists the DNS servers to which a provider's agents forward cluster names. It returns "" if p is
// not a provider's Peering or reports none.
func describeUpstreamDNS(p *v1alpha1.Peering) string {
	if p == nil || p.Status.Tenant == nil || p.Status.Tenant.DNS == nil || len(p.Status.Tenant.DNS.Upstream) == 0 {
		return ""
	}
	return ", DNS at " + strings.Join(p.Status.Tenant.DNS.Upstream, " and ")
}

// checkGateways checks that exactly one Ready node holds each gateway slot.
func checkGateways(snap snapshot) finding {
	var details []string
	for _, s := range snap.clusters {
		gateways := s.gateways()
		if len(gateways) == 0 {
			return failed("Label one: "+s.ref().Kubectl("label node NODE", v1alpha1.LabelGateway+"="),
				"%s: no node is labelled as a gateway", s.context)
		}

		for slot := range snap.slotCount() {
			holders := s.holders(slot)
			switch {
			case len(holders) == 0:
				return failed(fmt.Sprintf("Check that a gateway (%s) is Ready and that its agent runs; its log says why it does not take the slot. The Lease is %s%d "+
					"in %s.", strings.Join(gateways, ", "), v1alpha1.GatewayPrefix, slot, v1alpha1.SystemNamespace),
					"%s: no node holds gateway slot %d", s.context, slot)
			case len(holders) > 1:
				return failed("Check that the nodes of that cluster reach each other (the gateways' membership, TCP and UDP) and the API server; the Lease decides the holder.",
					"%s: slot %d is held by %s and %s", s.context, slot, holders[0].name, holders[1].name)
			case !holders[0].ready:
				return failed("Bring the node back, or label another as gateway.",
					"%s: node %s, which holds slot %d, is not Ready", s.context, holders[0].name, slot)
			}
			details = append(details, fmt.Sprintf("%s: slot %d on %s", s.context, slot, holders[0].name))
		}
	}

	if len(details) == 0 {
		return skipped("the clusters do not know yet which slots there are")
	}
	return passed("%s", strings.Join(details, ", "))
}

func checkDNSNames(snap snapshot) finding {
	var resolved []string
	for _, s := range snap.clusters {
		for _, n := range s.lookups {
			if n.err != "" {
				return failed("Correct the name in the peer's endpoints (spillway peer --remote-endpoint), or the DNS that gateways use.",
					"the peer's endpoint %s does not resolve on this machine: %s", n.name, n.err)
			}
			resolved = append(resolved, n.name)
		}
	}

	if len(resolved) == 0 {
		return skipped("all endpoints are IP addresses")
	}
	return passed("%s", strings.Join(resolved, ", "))
}
