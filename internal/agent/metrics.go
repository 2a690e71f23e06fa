//go:build linux

package agent

import (
	"strconv"
	"strings"

	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/tunnel/report"
)

var (
	pathLabels   = []string{"peer", "slot"}
	peerLabels   = []string{"peer"}
	reasonLabels = []string{"peer", "reason"}

	scrape = metrics.NewCollector()

	gatewaySlots = gauge("spillway_gateway_slots", "Number of gateway slots that this node holds.")
	failovers    = metrics.NewCounter(metrics.Spec{
		Name: "spillway_gateway_failovers_total", Help: "Number of times that this node saw a gateway slot move from one node to another.",
		In: metrics.Node, Labels: []string{"slot"},
	})
	members  = gauge("spillway_members", "Number of live agents in the cluster, including this one.")
	problems = gauge("spillway_agent_problems", "Number of current problems of this node's agent; its /report describes them.")
	offline  = gauge("spillway_agent_offline",
		"1 while the agent has not synced with the API server since it started, and works from its state file.")
	deviceMTU = gauge("spillway_tunnel_device_mtu_bytes", "Largest tunnel MTU that this node's network allows.")
	repairs   = counter("spillway_tunnel_repairs_total",
		"Number of times that kernel state had drifted from the desired state and was repaired.")
	lastReconcileTime     = gauge("spillway_tunnel_last_round_timestamp_seconds", "Time of the last reconcile of kernel state.")
	lastReconcileDuration = gauge("spillway_tunnel_last_round_duration_seconds", "Duration of the last reconcile of kernel state.")
	dnsOutcomes           = counter("spillway_dns_outcomes_total",
		"DNS queries of tenants' pods that were rewritten (renamed), got no upstream response (failed), or were dropped because of overload (refused).", "outcome")
	dnsQueries = counter("spillway_dns_questions_total", "DNS queries that this node's forwarder received from pods.")

	tunnelUp        = gauge("spillway_tunnel_up", "1 while full-size packets pass in both directions.", pathLabels...)
	tunnelRTT       = gauge("spillway_tunnel_rtt_seconds", "Median round-trip time of recent probes.", pathLabels...)
	tunnelLoss      = gauge("spillway_tunnel_loss_ratio", "Fraction of the last 100 probes that were lost.", pathLabels...)
	tunnelMTU       = gauge("spillway_tunnel_mtu_bytes", "Probed MTU of the tunnel.", pathLabels...)
	tunnelReceived  = counter("spillway_tunnel_received_bytes_total", "Bytes received from the peer.", pathLabels...)
	tunnelSent      = counter("spillway_tunnel_sent_bytes_total", "Bytes sent to the peer.", pathLabels...)
	tunnelHandshake = gauge("spillway_tunnel_last_handshake_timestamp_seconds",
		"Time of the last WireGuard handshake with the peer; absent before the first one.", pathLabels...)
	tunnelTransport = gauge("spillway_tunnel_transport", "1 for the transport in use: udp, or tls if UDP is blocked.",
		"peer", "slot", "transport")

	sampleUp  = gauge("spillway_sample_up", "1 while this node reaches a node of the peer.", peerLabels...)
	sampleRTT = gauge("spillway_sample_rtt_seconds", "Median round-trip time from this node to a node of the peer.", peerLabels...)
	refused   = counter("spillway_refused_packets_total",
		"Packets that the filter or WireGuard refused, either from a peer or from this cluster's own pods to a consumer; peer is empty if unknown.", reasonLabels...)

	scraped = scrape.Register() // must follow the declarations above
)

func gauge(name, help string, labels ...string) metrics.Value {
	return scrape.Gauge(metrics.Spec{Name: name, Help: help, In: metrics.Node, Labels: labels})
}

func counter(name, help string, labels ...string) metrics.Value {
	return scrape.Counter(metrics.Spec{Name: name, Help: help, In: metrics.Node, Labels: labels})
}

// collectMetrics converts the agent's Report to metrics at scrape time.
func (a *Agent) collectMetrics(s *metrics.Sink) {
	r := a.Report()
	s.Set(gatewaySlots, float64(len(r.Slots)))
	s.Set(members, float64(len(r.Members)))
	s.Set(problems, float64(len(r.Problems)))
	s.Set(offline, metrics.FromBool(r.Offline))
	s.Set(deviceMTU, float64(r.MTU))
	s.Set(repairs, float64(r.Tunnel.Repairs))
	s.Set(lastReconcileTime, float64(max(r.Tunnel.LastRoundUnix, 0)))
	s.Set(lastReconcileDuration, float64(r.Tunnel.TookMicros)/1e6)

	d := a.dns.server.Stats()
	s.Set(dnsOutcomes, float64(d.Renamed), "renamed")
	s.Set(dnsOutcomes, float64(d.Failed), "failed")
	s.Set(dnsOutcomes, float64(d.Refused), "refused")
	s.Set(dnsQueries, float64(d.Asked))

	for _, p := range r.Paths {
		collectPathMetrics(s, p)
	}

	for _, p := range r.Samples {
		s.Set(sampleUp, metrics.FromBool(p.Up), p.Peer)
		s.Set(sampleRTT, float64(p.RTTMicros)/1e6, p.Peer)
	}

	for _, c := range r.Tunnel.Refused {
		s.Set(refused, float64(c.Packets), c.Peer, c.Reason)
	}
}

// collectPathMetrics sets the metrics of one tunnel.
func collectPathMetrics(s *metrics.Sink, p report.Path) {
	slot := strconv.Itoa(p.Slot)
	s.Set(tunnelUp, metrics.FromBool(p.Up), p.Peer, slot)
	s.Set(tunnelRTT, float64(p.RTTMicros)/1e6, p.Peer, slot)
	s.Set(tunnelLoss, float64(p.LossPercent)/100, p.Peer, slot)
	s.Set(tunnelMTU, float64(p.MTU), p.Peer, slot)
	s.Set(tunnelReceived, float64(p.RxBytes), p.Peer, slot)
	s.Set(tunnelSent, float64(p.TxBytes), p.Peer, slot)
	if p.HandshakeUnix > 0 {
		s.Set(tunnelHandshake, float64(p.HandshakeUnix), p.Peer, slot)
	}
	if p.Transport != "" {
		s.Set(tunnelTransport, 1, p.Peer, slot, strings.ToLower(p.Transport))
	}
}

// countFailovers counts the slots that moved from one node to another.
func countFailovers(before, after []string) {
	for k := range min(len(before), len(after)) {
		if before[k] != "" && after[k] != "" && before[k] != after[k] {
			failovers.WithLabelValues(strconv.Itoa(k)).Inc()
		}
	}
}
