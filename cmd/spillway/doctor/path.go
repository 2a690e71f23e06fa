package doctor

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/gatewayadvice"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
	"github.com/spillway-dev/spillway/tunnel/report"
)

const (
	// maxHandshakeAge is the lifetime of a WireGuard session without a new handshake.
	maxHandshakeAge = 3 * time.Minute
	// maxLossPercent is the highest packet loss at which TCP remains usable.
	maxLossPercent = 5
)

// checkKeys checks that the gateways use the public keys that the other cluster publishes.
func checkKeys(snap snapshot) finding {
	const fix = "Restart the agent of that node; if this persists, run spillway peer again with the same contexts."
	seen := 0
	for _, s := range snap.clusters {
		for slot := range snap.slotCount() {
			want := peerings.RemoteNetwork(s.peering).Gateways[slot].PublicKey
			for _, holder := range s.holders(slot) {
				seen++
				peers := holder.report.Tunnel.Peers
				i := slices.IndexFunc(peers, func(p report.Peer) bool { return p.Peer == s.peering.Name && p.Slot == slot })
				if i < 0 {
					return failed(fix, "%s: the device of gateway %s does not have the peer for slot %d", s.context, holder.name, slot)
				}
				if peers[i].PublicKey != want {
					return failed(fix, "%s: gateway %s has the key %s… for slot %d, and the peer's is %s…", s.context, holder.name,
						peers[i].PublicKey[:min(8, len(peers[i].PublicKey))], slot, want[:min(8, len(want))])
				}
			}
		}
	}

	if seen == 0 {
		return skipped("no gateway holds a slot")
	}
	return passed("gateways have the keys that the other cluster publishes")
}

// checkEndpoints compares the byte counters at both ends to find the direction in which packets are lost.
func checkEndpoints(snap snapshot) finding {
	var details []string
	for slot := range snap.slotCount() {
		if !hasEndpoint(peerings.LocalNetwork(snap.clusters[0].peering), slot) &&
			!hasEndpoint(peerings.RemoteNetwork(snap.clusters[0].peering), slot) {
			return failed("Give one of them an endpoint: spillway peer --endpoint or --remote-endpoint HOST:PORT.",
				"slot %d: neither cluster can be reached by the other", slot)
		}

		local := snap.clusters[0].path(slot)
		if local == nil {
			continue // no node holds the slot
		}

		var remote *report.Path
		if len(snap.clusters) == 2 {
			remote = snap.clusters[1].path(slot)
		}
		if snap.lacksPublicEndpoint(local, remote) {
			return failed(gatewayadvice.ForPrivate(slotPort(slot, local.Endpoint)), "slot %d: neither cluster reaches the other's gateways", slot)
		}
		if f := snap.checkDirection(slot, local, remote); f.outcome == hopFailed {
			return f
		}

		details = append(details, fmt.Sprintf("slot %d: %s over %s, %s in, %s out", slot, console.OrDash(local.Endpoint),
			console.OrDash(local.Transport),
			console.ByteCount(int64(local.RxBytes)), console.ByteCount(int64(local.TxBytes))))
	}

	if len(details) == 0 {
		return skipped("no gateway holds a slot")
	}
	return passed("%s", strings.Join(details, "; "))
}

func hasEndpoint(network *v1alpha1.ClusterNetwork, slot int) bool {
	return network != nil && slot < len(network.Gateways) &&
		len(network.Gateways[slot].Endpoints)+len(network.Gateways[slot].TLSEndpoints) > 0
}

// lacksPublicEndpoint reports whether both clusters announce only private addresses, and no packet shows that a VPN or a
// LAN connects them. remote may be nil.
func (snap snapshot) lacksPublicEndpoint(local, remote *report.Path) bool {
	hasReceived := func(p *report.Path) bool { return p != nil && (p.Up || p.RxBytes > 0 || p.HandshakeUnix != 0) }
	hasRejected := func(s clusterState) bool { return s.rejectedPackets(report.ByHandshake) > 0 }
	if hasReceived(local) || hasReceived(remote) || slices.ContainsFunc(snap.clusters, hasRejected) {
		return false
	}
	return gatewayadvice.AllPrivate(snap.clusters[0].peering)
}

// slotPort returns the port of an endpoint or, without one, the slot's default.
func slotPort(slot int, endpoint string) string {
	if _, port, err := net.SplitHostPort(endpoint); err == nil {
		return port
	}
	return fmt.Sprint(v1alpha1.TunnelPort + slot)
}

// checkDirection compares what each end sends with what the other receives. remote is nil if only one cluster was
// inspected.
func (snap snapshot) checkDirection(slot int, local, remote *report.Path) finding {
	localName := snap.clusters[0].context
	remoteName := "the peer"
	firewallAdvice := func(target, endpoint string) string {
		port := slotPort(slot, endpoint)
		return fmt.Sprintf("Open UDP %s (or TCP %[1]s for TLS) towards the gateways of %s: firewall, security group, port forwarding to %s.", port, target,
			console.OrDash(endpoint))
	}

	if local.Up || (local.RxBytes > 0 && (remote == nil || remote.RxBytes > 0)) {
		return passed("")
	}

	if remote == nil {
		if local.TxBytes == 0 {
			return failed("Inspect the other cluster too (--remote-context); this cluster waits for the peer to connect.",
				"slot %d: %s neither sends nor receives: it knows no endpoint of the peer, or the peer never reached it", slot, localName)
		}
		return failed(firewallAdvice(remoteName, local.Endpoint)+" --remote-context shows in which direction packets are lost.",
			"slot %d: %s sends to %s and nothing comes back", slot, localName, console.OrDash(local.Endpoint))
	}

	remoteName = snap.clusters[1].context
	switch {
	case local.TxBytes == 0 && remote.TxBytes == 0:
		return failed("Check the endpoints of both ("+snap.clusters[0].flags.Spillway("status -o yaml")+
			") and the agents' logs on the gateways.",
			"slot %d: neither %s nor %s sends anything", slot, localName, remoteName)
	case local.TxBytes > 0 && remote.RxBytes == 0 && remote.TxBytes > 0 && local.RxBytes == 0:
		return failed(firewallAdvice(remoteName, local.Endpoint)+" "+firewallAdvice(localName, remote.Endpoint)+
			" One of the two is enough.", "slot %d: both clusters send and neither receives", slot)
	case local.TxBytes > 0 && remote.RxBytes == 0:
		return snap.oneWayLoss(slot, snap.clusters[0], snap.clusters[1], firewallAdvice(remoteName, local.Endpoint))
	case remote.TxBytes > 0 && local.RxBytes == 0:
		return snap.oneWayLoss(slot, snap.clusters[1], snap.clusters[0], firewallAdvice(localName, remote.Endpoint))
	}

	return passed("")
}

// oneWayLoss returns the finding for packets of a slot that do not arrive. The receiver may also be rejecting the
// sender's key.
func (snap snapshot) oneWayLoss(slot int, from, to clusterState, firewallAdvice string) finding {
	endpoint := console.OrDash(from.path(slot).Endpoint)
	if refused := to.rejectedPackets(report.ByHandshake); refused > 0 {
		return failed("The key may be wrong, or the handshakes may come from another sender: run spillway peer again with the same contexts. If that does not help: "+firewallAdvice,
			"slot %d: packets from %s to %s (%s) do not arrive, and %s rejected %d handshakes with an unknown "+
				"key", slot, from.context, to.context, endpoint, to.context, refused)
	}
	return failed(firewallAdvice, "slot %d: packets from %s to %s (%s) do not arrive", slot, from.context, to.context, endpoint)
}

func checkHandshakes(snap snapshot) finding {
	var oldest time.Duration
	seen := 0
	for slot := range snap.slotCount() {
		for _, s := range snap.clusters {
			path := s.path(slot)
			if path == nil {
				continue
			}

			seen++
			if path.HandshakeUnix == 0 && !path.Up {
				return failed("Packets arrive but cannot be decrypted: the keys differ, or the clock of a gateway went backwards. Restart the agents of both gateways; "+
					"then run spillway peer again.",
					"%s, slot %d: no handshake ever succeeded", s.context, slot)
			}
			if path.HandshakeUnix == 0 {
				continue
			}

			age := snap.now.Sub(time.Unix(path.HandshakeUnix, 0))
			if age > maxHandshakeAge && !path.Up {
				return failed("The path worked before: check for a changed firewall, a changed address, or an expired NAT mapping.",
					"%s, slot %d: the last handshake was %s ago", s.context, slot, age.Round(time.Second))
			}
			oldest = max(oldest, age)
		}
	}

	if seen == 0 {
		return skipped("no gateway reports a path")
	}
	return passed("the oldest is %s old", oldest.Round(time.Second))
}

// checkAddresses checks that each cluster has processed all CIDRs of the other, and lists the aliases.
func checkAddresses(snap snapshot) finding {
	var details []string
	for _, s := range snap.clusters {
		local := peerings.LocalNetwork(s.peering)
		remote := peerings.RemoteNetwork(s.peering)
		if local == nil || remote == nil {
			return skipped("the CIDRs are not known yet")
		}

		for _, r := range remote.Ranges {
			if !slices.Contains(local.SeenRanges, r.CIDR) {
				return failed(fmt.Sprintf("The controller of %s must choose an alias for it: see TunnelUp in %s, or set spec.tunnel.aliases by hand.",
					s.context, s.flags.Spillway("status")), "%s has not processed the peer's CIDR %s yet", s.context, r.CIDR)
			}
		}

		for _, r := range local.Ranges {
			if !slices.Contains(remote.SeenRanges, r.CIDR) {
				return failed("The peer's controller must respond: run spillway peer again with the same contexts, which copies each cluster's network to the other.",
					"%s: the peer has not processed the local CIDR %s yet", s.context, r.CIDR)
			}
		}

		for _, a := range peerings.AliasesOf("peer", s.peering.Spec.Tunnel.Aliases) {
			details = append(details, fmt.Sprintf("%s sees %s as %s", s.context, a.Range, a.As))
		}
	}

	if len(details) == 0 {
		return passed("no CIDR has an alias")
	}
	return passed("%s", strings.Join(details, ", "))
}

// checkMTU checks that large packets pass wherever small ones do.
func checkMTU(snap snapshot) finding {
	var details []string
	for _, s := range snap.clusters {
		for slot := range snap.slotCount() {
			path := s.path(slot)
			if path == nil {
				continue
			}
			if path.LargeLost {
				return failed("Something on the path drops large packets: raise its MTU, allow ICMP \"fragmentation needed\", or lower the MTU of the gateways' "+
					"network device.",
					"%s, slot %d: small packets pass and packets of %d bytes do not", s.context, slot, path.MTU)
			}
			if path.MTU > 0 {
				deviceMTU := s.holders(slot)[0].report.MTU
				details = append(details, fmt.Sprintf("%s: %d of %d bytes pass", s.context, path.MTU, max(deviceMTU, path.MTU)))
			}
		}
	}

	if len(details) == 0 {
		return skipped("no path was measured")
	}
	return passed("%s", strings.Join(details, ", "))
}

// checkRoutes checks that each node's kernel has the desired links, routes and rules.
func checkRoutes(snap snapshot) finding {
	if snap.hasNoReports() {
		return skipped("no agent responded")
	}

	var repairs uint64
	for _, s := range snap.clusters {
		for _, n := range s.nodes {
			if n.report == nil {
				continue
			}

			t := n.report.Tunnel
			switch {
			case len(n.report.Slots) > 0 && len(t.Links) == 0:
				return failed("Check the log of that node's agent; it retries automatically.",
					"%s: node %s holds a slot and has no tunnel device", s.context, n.name)
			case len(t.Missing) > 0:
				return failed("The agent restores it within seconds. If it disappears again, another program on that node removes it (a network manager, another CNI, a "+
					"firewall service): configure it to ignore Spillway's devices, tables and routes.",
					"%s: node %s lacks %s", s.context, n.name, console.JoinMessages(t.Missing))
			case len(t.LeftOut) > 0:
				excluded := t.LeftOut[0]
				return failed(fmt.Sprintf("Correct the entry with as: %s in spec.tunnel.aliases of the Peering %s, or remove it so that another CIDR is chosen.",
					excluded.Range, excluded.Peer),
					"%s: nothing is sent to %s of %s, because it contains %s, one of the cluster's own machines",
					s.context, excluded.Range, excluded.Peer, excluded.Holds)
			}
			repairs += t.Repairs
		}
	}

	if repairs > 0 {
		return passed("as desired; repaired %d times after another program changed them", repairs)
	}
	return passed("as desired")
}

// checkTranslation reports the packets that the filter rejected. That is not a failure, but may be what the user is
// investigating.
func checkTranslation(snap snapshot) finding {
	if snap.hasNoReports() {
		return skipped("no agent responded")
	}

	var details []string
	for _, s := range snap.clusters {
		if n := s.rejectedPackets(report.ByFilter); n > 0 {
			details = append(details,
				fmt.Sprintf("%s rejected %d packets from the peer, which may reach only offloaded pods and the endpoints of Services they use",
					s.context, n))
		}
	}

	if len(details) == 0 {
		return passed("no packets were rejected")
	}
	return passed("%s", strings.Join(details, "; "))
}

// checkPaths checks the probes between gateways and the resulting TunnelUp condition.
func checkPaths(snap snapshot) finding {
	var details []string
	for _, s := range snap.clusters {
		for slot := range snap.slotCount() {
			path := s.path(slot)
			switch {
			case path == nil:
				return failed("Check the agents' logs on the gateways.", "%s: no gateway probes slot %d", s.context, slot)
			case !path.Up:
				return failed("Packets arrive, but probes do not: check for a firewall on the gateways that drops UDP 51899 on Spillway's WireGuard links.",
					"%s, slot %d: probes do not come back", s.context, slot)
			case path.LossPercent > maxLossPercent:
				return failed("The path between the clusters loses packets: inspect it with mtr from one gateway to the other's endpoint.",
					"%s, slot %d: %d%% of the probes are lost", s.context, slot, path.LossPercent)
			}

			details = append(details, fmt.Sprintf("%s: %s, %d%% lost", s.context,
				console.Milliseconds(time.Duration(path.RTTMicros)*time.Microsecond), path.LossPercent))
		}

		up := meta.FindStatusCondition(s.peering.Status.Conditions, v1alpha1.ConditionTunnelUp)
		if up != nil && up.Reason == v1alpha1.ReasonPodsUnreached {
			return failed("Check the peer's nodes for a FORWARD chain that drops packets (with --remote-context, doctor finds a DROP policy there), "+
				"for a firewall between them, and for the settings of their network plug-in.",
				"%s: TunnelUp is %s (%s): %s", s.context, up.Status, up.Reason, up.Message)
		}

		if up == nil || up.Status != "True" {
			details := "there is no condition TunnelUp"
			if up != nil {
				details = fmt.Sprintf("TunnelUp is %s (%s): %s", up.Status, up.Reason, up.Message)
			}
			return failed("Solve the problem in the message. If all earlier checks passed, check the controller's log.",
				"%s: %s", s.context, details)
		}
	}

	if len(details) == 0 {
		return skipped("there is no path yet")
	}
	return passed("%s", strings.Join(details, "; "))
}

// checkSamples checks the probes from each node to a sample of the peer's nodes, which cover the whole node-to-node
// path.
func checkSamples(snap snapshot) finding {
	total := 0
	for i, s := range snap.clusters {
		simulated := snap.simulatedPeerNodes(i)
		for _, n := range s.nodes {
			if n.report == nil {
				continue
			}

			probed, unreachable := samplesOf(n.report, s.peering.Name, simulated)
			total += probed
			switch {
			case probed > 0 && len(unreachable) == probed:
				return failed("The path from that node to its gateway is broken: allow UDP 5380 (vxlan) between the nodes of that cluster: security group, host "+
					"firewall, network policy of the CNI.",
					"%s: node %s reaches no node of the peer (%s)", s.context, n.name, console.JoinMessages(unreachable))
			case len(unreachable) > 0:
				return failed("The path from the peer's gateway to that node is broken: allow UDP 5380 (vxlan) between the nodes of the peer.",
					"%s: node %s does not reach node %s of the peer", s.context, n.name, console.JoinMessages(unreachable))
			}
		}
	}
	if total == 0 {
		return skipped("no node probes nodes of the peer")
	}
	return passed("%s, all successful", console.Plural(total, "sample"))
}

// samplesOf returns how many nodes of a peer an agent has probed, and the names of those that it does not reach.
func samplesOf(agent *report.Node, peer string, ignored []string) (probed int, unreachable []string) {
	for _, sample := range agent.Samples {
		if sample.Peer != peer || slices.Contains(ignored, sample.Remote) {
			continue
		}

		probed++
		if !sample.Up {
			unreachable = append(unreachable, sample.Remote)
		}
	}
	return probed, unreachable
}

func checkPods(snap snapshot) finding {
	const policy = "Check for NetworkPolicies, and for a CNI that drops packets from foreign addresses (its host firewall or its IP spoofing check)."
	switch p := snap.pods; {
	case p == nil:
		return skipped("--pods tests it with two small pods")
	case p.SetupError != "":
		return failed("Solve the problem in the message, or omit --pods.", "the pods could not be created: %s", p.SetupError)
	case p.OutboundError != "":
		return failed(policy, "a pod of the consumer does not reach one at the provider: %s", p.OutboundError)
	case p.InboundError != "":
		return failed(policy, "a pod at the provider does not reach one of the consumer: %s", p.InboundError)
	case p.Skipped != "":
		return skipped("%s", p.Skipped)
	}

	return passed("both ways, %s round trip", console.Milliseconds(time.Duration(snap.pods.OutboundRTTMicros)*time.Microsecond))
}
