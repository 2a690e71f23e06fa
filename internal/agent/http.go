//go:build linux

package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/runtime/health"
	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
	"github.com/spillway-dev/spillway/internal/runtime/metrics"
	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel/endpoint"
	"github.com/spillway-dev/spillway/tunnel/probe"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// serve runs the HTTP server until ctx is done.
func (a *Agent) serve(ctx context.Context) error {
	defer scraped.Add(a.collectMetrics)()
	cert, err := httpserver.SelfSigned()
	if err != nil {
		return err
	}

	listener := a.listen(ctx)
	if listener == nil {
		return nil
	}

	return httpserver.Run(ctx, listener, httpserver.Config{Handler: a.handler(), Limits: httpserver.SmallLimits(),
		TLS: cert, AllowPlainHTTP: true, Log: a.cfg.Log.Named("http")})
}

// handler serves /report, /metrics, /healthz and /readyz, all of which are read-only.
func (a *Agent) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", a.cfg.Guard.Protect(metrics.Handler()))
	mux.Handle("GET /report", a.cfg.Guard.Protect(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		// Metrics call Report too, and reading the firewall is too expensive for every scrape.
		r := a.Report()
		r.ForwardDrops = a.engine.ForwardDrops()
		_ = json.NewEncoder(w).Encode(r) // the client disconnected
	})))

	mux.Handle("GET /healthz", health.Check(a.checkLiveness))
	mux.Handle("GET /readyz", health.Check(a.checkReadiness))
	return mux
}

// listen retries until the port is free, because an agent that is being replaced may still hold it. The tunnel works in
// the meantime. It returns nil if ctx is done first.
func (a *Agent) listen(ctx context.Context) net.Listener {
	host := ""
	if a.cfg.Address.IsValid() {
		host = a.cfg.Address.String()
	}

	address := net.JoinHostPort(host, strconv.Itoa(int(a.cfg.HTTPPort)))
	retry := time.NewTicker(time.Second)
	defer retry.Stop()

	for {
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
		if err == nil {
			a.setProblem("reports", nil)
			return listener
		}

		a.setProblem("reports", fmt.Errorf("serve reports on %s: %w (another agent on this node? choose another --http-port)", address, err))
		select {
		case <-ctx.Done():
			return nil
		case <-retry.C:
		}
	}
}

// Report returns the node's current state.
func (a *Agent) Report() report.Node {
	a.mu.Lock()
	s := a.snapshot
	holders := slices.Clone(a.holders)
	offline := a.offline
	pool := a.pool

	var problems []string
	for part, err := range a.problems {
		problems = append(problems, part+": "+err.Error())
	}
	a.mu.Unlock()

	slices.Sort(problems)
	local := localState{self: a.cfg.Node, holders: holders}
	r := report.Node{
		Node: a.cfg.Node, Cluster: s.ClusterID, Slots: local.heldSlots(), Holders: holders, MTU: a.engine.MTU(),
		Tunnel: a.engine.Report(), Problems: problems, Offline: offline, PublicKeys: publicKeys(s),
	}
	r.Kernel = r.Tunnel.Kernel
	r.Cause = causeOf(r)

	for _, n := range s.Nodes {
		r.Gateway = r.Gateway || (n.Name == a.cfg.Node && n.Gateway)
	}

	if pool != nil {
		for _, m := range pool.Members() {
			r.Members = append(r.Members, m.Name)
		}
	}

	counts := a.traffic()
	for _, p := range heldPaths(s, local) {
		r.Paths = append(r.Paths, a.pathReport(p, counts))
	}

	for _, t := range probeTargets(s, local, func(probe.Key) int { return 0 }) {
		if state, ok := a.prober.State(t.Key); ok && t.Slot < 0 {
			r.Samples = append(r.Samples, probeReport(t.Key, t.Remote, state))
		}
	}
	return r
}

func (a *Agent) pathReport(p path, counts map[probe.Key]traffic) report.Path {
	key := probe.Key{Peer: p.peer.Name, Slot: p.slot}
	state, _ := a.prober.State(key)
	t := counts[key]
	inUse := a.chooser.InUse(endpoint.Key(key), t.endpoint)
	r := probeReport(key, netip.Addr{}, state)
	r.Remote = inUse.Addr.String()
	r.Transport = inUse.Transport
	r.Endpoint = inUse.Name
	r.PeerPublicKey = p.peer.Slots[p.slot].PublicKey
	r.RemoteAnnounce = p.peer.Slots[p.slot].OurEndpoints
	r.RxBytes = t.rx
	r.TxBytes = t.tx
	if !t.handshake.IsZero() {
		r.HandshakeUnix = t.handshake.Unix()
	}

	return r
}

func probeReport(key probe.Key, remote netip.Addr, s probe.State) report.Path {
	r := report.Path{
		Peer: key.Peer, Slot: key.Slot, Up: s.Up, Ever: s.Ever, LargeLost: s.LargeLost,
		RTTMicros: s.RTT.Microseconds(), LossPercent: s.LossPercent, MTU: s.MTU,
	}
	if remote.IsValid() {
		r.Remote = remote.String()
	}
	if !s.Since.IsZero() {
		r.SinceUnix = s.Since.Unix()
	}

	return r
}

// traffic holds WireGuard's counters and endpoint for one tunnel.
type traffic struct {
	rx, tx    uint64
	handshake time.Time
	endpoint  netip.AddrPort // zero if the device has none
}

// traffic reads the counters of the WireGuard peers on this node's devices.
func (a *Agent) traffic() map[probe.Key]traffic {
	out := map[probe.Key]traffic{}
	for _, p := range a.engine.Peers() {
		addr, _ := netip.ParseAddrPort(p.Endpoint)
		out[probe.Key{Peer: p.Peer, Slot: p.Slot}] = traffic{p.RxBytes, p.TxBytes, p.Handshake, addr}
	}
	return out
}

func publicKeys(s view.Snapshot) []string {
	var out []string
	for _, private := range s.Keys {
		key, err := wgtypes.ParseKey(private)
		if err != nil {
			out = append(out, "")
			continue
		}
		out = append(out, key.PublicKey().String())
	}
	return out
}
