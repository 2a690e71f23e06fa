//go:build linux

package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spillway-dev/spillway/peering/view"
	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

// Each node reports its own isolation, through the API server. That needs no open port between nodes, and a node without
// an agent, or with an older one, is never taken for isolated.

const (
	isolationProbeInterval = 3 * time.Second
	isolationRenewInterval = 30 * time.Second
)

// reportIsolation holds a Lease while this node reaches no gateway. It runs until ctx is done.
func (a *Agent) reportIsolation(ctx context.Context) {
	ticker := time.NewTicker(isolationProbeInterval)
	defer ticker.Stop()

	var state isolation
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		a.mu.Lock()
		s := a.snapshot
		local := localState{self: a.cfg.Node, holders: a.holders}
		a.mu.Unlock()

		if len(s.Peers) == 0 {
			state = isolation{} // a Lease that is left expires
			continue
		}

		check := gatewayCheck{gossipPort: a.cfg.GossipPort, reachesNode: probe.ReachesNode, reachesPeerNode: probe.ReachesPeerNode}
		port := check.blockedPort(ctx, s, local)
		if !state.observe(port, time.Now()) {
			continue
		}

		writeCtx, cancel := context.WithTimeout(ctx, isolationProbeInterval)
		err := a.view.ReportIsolation(writeCtx, port)
		cancel()
		a.setProblem("isolation Lease", err)
		if err == nil {
			state.recordReport(port, time.Now())
		}
	}
}

// gatewayCheck tests the path from this node to its gateways.
type gatewayCheck struct {
	gossipPort      uint16
	reachesNode     func(ctx context.Context, node netip.Addr) bool
	reachesPeerNode func(ctx context.Context, local, remote netip.Addr) bool
}

// blockedPort returns the port on which no gateway answers, or "" if nothing shows that this node is isolated. A silent
// gateway is not enough, because its host firewall may drop only the probe: the peers' nodes must be silent too.
func (c gatewayCheck) blockedPort(ctx context.Context, s view.Snapshot, state localState) string {
	if s.Slots == 0 || len(state.heldSlots()) > 0 {
		return ""
	}

	var self netip.Addr
	var gateways []netip.Addr
	for _, n := range s.Nodes {
		switch {
		case n.Name == state.self:
			self = n.Addrs[0]
		case slices.Contains(state.holders, n.Name):
			gateways = append(gateways, n.Addrs[0])
		}
	}

	if !self.IsValid() || anyAnswers(gateways, func(gateway netip.Addr) bool { return c.reachesNode(ctx, gateway) }) {
		return ""
	}

	samples := sampleNodes(s, self)
	if len(samples) == 0 || anyAnswers(samples, func(remote netip.Addr) bool { return c.reachesPeerNode(ctx, self, remote) }) {
		return ""
	}

	if len(gateways) == 0 { // the membership protocol names the holders
		return fmt.Sprintf("TCP and UDP %d", c.gossipPort)
	}
	return fmt.Sprintf("UDP %d", tunnel.VXLANPort)
}

// sampleNodes returns the aliases of all peers' sample nodes in the IP family of self.
func sampleNodes(s view.Snapshot, self netip.Addr) (aliases []netip.Addr) {
	for _, p := range s.Peers {
		for _, node := range p.SampleNodes {
			if alias, ok := aliasOf(p.Remote, node); ok && alias.Is4() == self.Is4() {
				aliases = append(aliases, alias)
			}
		}
	}
	return aliases
}

// anyAnswers probes addresses concurrently, so that silent ones cost one timeout in all.
func anyAnswers(addrs []netip.Addr, answers func(netip.Addr) bool) bool {
	var answered atomic.Bool
	var wg sync.WaitGroup
	for _, addr := range addrs {
		wg.Go(func() {
			if answers(addr) {
				answered.Store(true)
			}
		})
	}

	wg.Wait()
	return answered.Load()
}

// isolation decides when the result of a gatewayCheck is reported. A blocked port is reported only after every check has
// failed for the grace period, and a report is withdrawn only after a check has passed, also by a restarted agent.
type isolation struct {
	blockedSince time.Time // zero if the last check has passed
	reportedPort string
	reportedAt   time.Time // zero while the content of the Lease is unknown
}

// observe records the result of a check, and returns true if it must be reported.
func (i *isolation) observe(port string, now time.Time) bool {
	if port == "" {
		i.blockedSince = time.Time{}
		return i.reportedPort != "" || i.reportedAt.IsZero()
	}

	if i.blockedSince.IsZero() {
		i.blockedSince = now
	}

	isCurrent := port == i.reportedPort && now.Sub(i.reportedAt) < isolationRenewInterval
	if isCurrent || now.Sub(i.blockedSince) < view.IsolationGracePeriod {
		return false
	}

	i.reportedAt = time.Time{} // a write that times out may still be stored
	return true
}

func (i *isolation) recordReport(port string, now time.Time) {
	i.reportedPort = port
	i.reportedAt = now
}
