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

// finding is what a check says: a sentence and, when it failed, what to do.
type finding struct {
	outcome, what, fix string
}

// check is one hop of the path between two pod networks.
type check struct {
	name     string
	external bool // it makes sense without a tunnel of ours too
	judge    func(inspection) finding
}

// checks are the hops in the order in which they depend on each other: the first that fails is the cause.
func checks() []check {
	return []check{
		{"peering", true, checkPeerings},
		{"controllers", true, checkAlive},
		{"networks", false, checkNetworks},
		{"agents", false, checkAgents},
		{"kernel", false, checkKernels},
		{"pod network", false, checkNetwork},
		{"gateways", false, checkGateways},
		{"names", false, checkNames},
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

// hop is a check and what it said.
type hop struct {
	Name    string `json:"name"`
	Outcome string `json:"outcome"` // ok, failed or skipped
	What    string `json:"what,omitempty"`
	Fix     string `json:"fix,omitempty"`
}

// walk makes all checks. first is the first hop that failed; nil: none.
func walk(in inspection) (hops []hop, first *hop) {
	external := in.mode() == v1alpha1.TunnelModeExternal
	for _, c := range checks() {
		f := skipped("the networks are joined by others")
		if !external || c.external {
			f = c.judge(in)
		}
		hops = append(hops, hop{c.name, f.outcome, f.what, f.fix})
		if f.outcome == hopFailed && first == nil {
			first = &hop{c.name, f.outcome, f.what, f.fix}
		}
		if c.name == "peering" && f.outcome == hopFailed {
			return hops, first // nothing else has a meaning
		}
	}
	return hops, first
}

func fine(format string, args ...any) finding {
	return finding{outcome: hopOK, what: fmt.Sprintf(format, args...)}
}

func broken(fix, format string, args ...any) finding {
	return finding{outcome: hopFailed, what: fmt.Sprintf(format, args...), fix: fix}
}

func skipped(format string, args ...any) finding {
	return finding{outcome: hopSkipped, what: fmt.Sprintf(format, args...)}
}

func checkPeerings(in inspection) finding {
	for _, s := range in.sides {
		switch mode := peerings.ModeOf(s.peering); {
		case s.peering == nil:
			return broken("Peer them: spillway peer with both contexts.", "%s has no Peering for the other cluster", s.context)
		case mode == v1alpha1.TunnelModeOff:
			return broken("Ask for one: spillway peer --tunnel Tunnel with both contexts (a node of each cluster must be labelled "+v1alpha1.LabelGateway+").",
				"%s: the tunnel is Off, so pods are not reached across clusters", s.context)
		case mode != in.mode():
			return broken("Choose one mode for both: spillway peer --tunnel with both contexts.", "the clusters do not agree: %s has mode %s, %s has %s",
				in.sides[0].context, in.mode(), s.context, mode)
		case s.peering.DeletionTimestamp != nil:
			return broken("Wait until it is gone, then peer again.", "%s: the Peering %s is being removed", s.context, s.peering.Name)
		}
	}
	if _, _, ok := in.pair(); !ok {
		return fine("mode %s (the other cluster was not looked at: name it with --remote-context)", in.mode())
	}
	return fine("mode %s in both clusters", in.mode())
}

func checkAlive(in inspection) finding {
	for _, s := range in.sides {
		if s.idle != "" {
			return broken("Look at it: "+s.ref().Kubectl("-n", v1alpha1.SystemNamespace, "get deploy,pods")+"; logs deploy/spillway-controller.",
				"%s: no spillwayd controller works: %s", s.context, s.idle)
		}
	}
	return fine("they work")
}

// checkNetworks: each cluster has said what the other must know, and the other knows it.
func checkNetworks(in inspection) finding {
	const again = "Run spillway peer again with the same contexts: it tells each cluster of the other."
	for _, s := range in.sides {
		up := meta.FindStatusCondition(s.peering.Status.Conditions, v1alpha1.ConditionTunnelUp)
		if peerings.LocalOf(s.peering) == nil {
			words := "its controller has not said why"
			if up != nil {
				words = fmt.Sprintf("%s: %s", up.Reason, up.Message)
			}
			return broken("Solve the problem in the message.", "%s has not said what its network is like (%s)", s.context, words)
		}
		if peerings.RemoteOf(s.peering) == nil {
			return broken(again, "%s does not know the peer's network", s.context)
		}
		if up != nil && up.Reason == v1alpha1.ReasonKeyTaken {
			return broken(peerings.NewKeys(s.flags), "%s refuses the peer's keys: %s", s.context, up.Message)
		}
		if up != nil && up.Reason == v1alpha1.ReasonRangesRefused {
			return broken("Correct the ranges of the peer, then run spillway peer again.", "%s refuses the peer's addresses: %s", s.context, up.Message)
		}
	}
	a, b, ok := in.pair()
	if !ok {
		return fine("%s knows the peer's network", in.sides[0].context)
	}
	for _, pair := range [][2]sideView{{a, b}, {b, a}} {
		if !peerings.Knows(pair[0].peering, pair[1].peering) {
			return broken(again, "%s knows an older state of %s's network", pair[0].context, pair[1].context)
		}
	}
	return fine("each knows the other's")
}

func checkAgents(in inspection) finding {
	total, away := 0, 0
	for _, s := range in.sides {
		var silent []string
		for _, n := range s.nodes {
			switch {
			case n.report != nil:
				total++
			case n.closed:
				return broken(fmt.Sprintf("Ask an administrator of that cluster for the right to create serviceaccounts/token for %s in namespace %s. If there "+
					"is no such ServiceAccount, %s makes it.",
					report.Reader, cluster.NodeNamespace, s.ref().Spillway("upgrade")), "%s: the agent of %s shows its report only to those it knows, and %s", s.context, n.name, n.why)
			case n.ready:
				silent = append(silent, fmt.Sprintf("%s (%s)", n.name, n.why))
			default:
				away++ // the node is down, and nobody expects its agent to answer
			}
		}
		if len(silent) > 0 {
			return broken(fmt.Sprintf("Look at the DaemonSet: %s. The API server must reach TCP %d of the nodes, and you "+
				"need the right to get nodes/proxy.",
				s.ref().Kubectl("-n", cluster.NodeNamespace, "get pods -o wide"), cluster.AgentPort), "%s: no answer from the agent of %s", s.context, console.JoinMessages(silent))
		}
	}
	if away > 0 {
		return fine("%s answered, %d not Ready", console.Plural(total, "node"), away)
	}
	return fine("%s answered", console.Plural(total, "node"))
}

// checkKernels: what an agent itself complains about comes before everything that follows from it.
func checkKernels(in inspection) finding {
	var kinds []string
	for _, s := range in.sides {
		for _, n := range s.nodes {
			if n.report == nil {
				continue
			}
			words := n.report.Problems
			if n.report.Tunnel.LastError != "" {
				words = append(slices.Clone(words), n.report.Tunnel.LastError)
			}
			if len(words) > 0 {
				return broken(agentRemedy(s.flags, n), "%s, node %s: %s", s.context, n.name, console.JoinMessages(words))
			}
			if len(n.report.Slots) > 0 {
				kind := "WireGuard in the agent"
				if n.report.Kernel {
					kind = "WireGuard in the kernel"
				}
				kinds = append(kinds, fmt.Sprintf("%s on %s", kind, n.name))
			}
		}
	}
	if len(kinds) == 0 {
		return skipped("no gateway says anything about it")
	}
	return fine("%s", strings.Join(kinds, ", "))
}

// agentRemedy returns the advice for the cause that an agent reports. Older agents report none.
func agentRemedy(ref cluster.KubeconfigRef, n nodeView) string {
	switch n.report.Cause {
	case report.CauseForwardingDisabled:
		return "Turn forwarding on at that node: sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1."
	case report.CauseVXLANUnavailable:
		return "Load the module at that node: modprobe vxlan."
	case report.CauseNftablesUnavailable:
		return "Load the modules at that node: modprobe -a nf_tables nft_ct nft_nat nft_masq; the kernel needs nftables (5.10 or newer)."
	case report.CauseTUNUnavailable:
		return "Load the module at that node: modprobe wireguard, or tun for WireGuard in the agent."
	case report.CausePermissionDenied:
		return "The agent needs the capability NET_ADMIN and the host network: compare the DaemonSet with the chart's."
	case report.CausePortInUse:
		return "Another program has the agent's port at that node: ss -lunp shows which."
	}
	return fmt.Sprintf("Solve that problem; the agent tries again. Its log: %s, and logs of the one on node %s.",
		ref.Kubectl("-n", cluster.NodeNamespace, "get pods -o wide"), n.name)
}

// checkNetwork names the pod networks, how Spillway knows where pods are, where the DNS of a provider answers, and what of their settings is in the
// way.
func checkNetwork(in inspection) finding {
	var words []string
	for _, s := range in.sides {
		if s.obstacle.What != "" {
			return broken(s.obstacle.Fix, "%s: %s", s.context, s.obstacle.What)
		}
		source := podnet.PodCIDRs
		if s.peering != nil && s.peering.Status.Tunnel != nil {
			source = podnet.Source(s.peering.Status.Tunnel.PodSource)
		}
		words = append(words, fmt.Sprintf("%s: %s, %s", s.context, cmp.Or(s.network, "unknown"), podnetwork.How(source))+upstream(s.peering))
	}
	return fine("%s", strings.Join(words, "; "))
}

// upstream says where the agents of a provider ask for the names of its cluster; empty: it is none, or does not say.
func upstream(p *v1alpha1.Peering) string {
	if p == nil || p.Status.Tenant == nil || p.Status.Tenant.DNS == nil || len(p.Status.Tenant.DNS.Upstream) == 0 {
		return ""
	}
	return ", DNS at " + strings.Join(p.Status.Tenant.DNS.Upstream, " and ")
}

// checkGateways: every slot is held by exactly one node that may hold it.
func checkGateways(in inspection) finding {
	var words []string
	for _, s := range in.sides {
		gateways := s.gateways()
		if len(gateways) == 0 {
			return broken("Make one: "+s.ref().Kubectl("label node NODE", v1alpha1.LabelGateway+"="),
				"%s: no node is labelled as a gateway", s.context)
		}
		for slot := range in.slots() {
			holders := s.holders(slot)
			switch {
			case len(holders) == 0:
				return broken(fmt.Sprintf("Check that a gateway (%s) is Ready and that its agent runs; its log says why it does not take the slot. The Lease is %s%d "+
					"in %s.", strings.Join(gateways, ", "), v1alpha1.GatewayPrefix, slot, v1alpha1.SystemNamespace),
					"%s: no node holds gateway slot %d", s.context, slot)
			case len(holders) > 1:
				return broken("Check that the nodes of that cluster reach each other (the gateways' membership, TCP and UDP) and the API server; the Lease settles it.",
					"%s: slot %d is held by %s and %s", s.context, slot, holders[0].name, holders[1].name)
			case !holders[0].ready:
				return broken("Bring the node back, or label another as gateway.", "%s: node %s, which holds slot %d, is not Ready", s.context, holders[0].name, slot)
			}
			words = append(words, fmt.Sprintf("%s: slot %d on %s", s.context, slot, holders[0].name))
		}
	}
	if len(words) == 0 {
		return skipped("the clusters do not know yet which slots there are")
	}
	return fine("%s", strings.Join(words, ", "))
}

func checkNames(in inspection) finding {
	var good []string
	for _, s := range in.sides {
		for _, n := range s.names {
			if n.err != "" {
				return broken("Correct the name in the peer's endpoints (spillway peer --remote-endpoint), or the DNS that gateways use.",
					"the peer's endpoint %s does not resolve, seen from here: %s", n.name, n.err)
			}
			good = append(good, n.name)
		}
	}
	if len(good) == 0 {
		return skipped("endpoints are addresses")
	}
	return fine("%s", strings.Join(good, ", "))
}
