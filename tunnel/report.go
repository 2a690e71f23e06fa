//go:build linux

package tunnel

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/firewall"
	"github.com/spillway-dev/spillway/tunnel/report"
)

// cachedStats caches the WireGuard statistics, which several callers read in quick succession.
type cachedStats struct {
	at    time.Time
	peers []report.Peer
}

// statsTTL is how long cachedStats is valid.
const statsTTL = 500 * time.Millisecond

// Report returns the kernel state as of the last reconcile, with the WireGuard and nftables counters.
func (e *Engine) Report() report.Tunnel {
	e.mu.Lock()
	status := e.status
	planned := e.planned
	devices := e.devices
	e.mu.Unlock()

	r := report.Tunnel{Repairs: status.repairs, LastRoundUnix: status.startTime.Unix(),
		TookMicros: status.duration.Microseconds(), Peers: e.Peers()}
	if status.err != nil {
		r.LastError = status.err.Error()
	}

	for _, l := range status.observed.Links {
		r.Links = append(r.Links, l.String())
	}

	for _, route := range status.observed.Routes {
		r.Routes = append(r.Routes, route.String())
	}

	for _, rule := range status.observed.Rules {
		r.Rules = append(r.Rules, rule.String())
	}

	for _, c := range Diff(status.observed, planned) {
		if c.Add {
			r.Missing = append(r.Missing, c.String())
		} else {
			r.Extra = append(r.Extra, c.Item.String())
		}
	}

	for _, p := range planned.Packets.Peers {
		r.Reachable += len(p.Reachable)
	}

	r.LeftOut = planned.LeftOut
	for _, d := range devices {
		r.Kernel = r.Kernel || d.Kernel()
		refused := d.Refused()
		r.Refused = append(r.Refused, report.Refused{Reason: report.ByHandshake, Packets: refused.Handshakes},
			report.Refused{Reason: report.BySource, Packets: refused.Sources}, report.Refused{Reason: report.ByData, Packets: refused.Data})
	}

	r.Refused = append(r.Refused, e.refusedByFilter()...)
	return r
}

// ForwardDrops returns the forward chains of the host whose DROP policy applies to the tunnel's links. It lists all
// chains, which is expensive in a cluster with many Services.
func (e *Engine) ForwardDrops() []report.ForwardDrop {
	e.mu.Lock()
	planned := e.planned
	e.mu.Unlock()

	var links []string
	for _, l := range planned.Links {
		if !l.Dummy {
			links = append(links, l.Name)
		}
	}

	ipv6 := slices.ContainsFunc(planned.Packets.Own, func(p netip.Prefix) bool { return p.Addr().Is6() })
	chains, err := firewall.Dropping(links, ipv6)
	if err != nil {
		e.opts.Log.Warn("cannot check the firewall's forward policy", zap.Error(err))
	}

	var out []report.ForwardDrop
	for _, c := range chains {
		out = append(out, report.ForwardDrop{Chain: c.Name, Commands: c.AcceptCommands(linkPrefix)})
	}
	return out
}

// LeftOut returns the peer CIDRs that are not routed because they contain an address of this cluster's nodes or API
// server.
func (e *Engine) LeftOut() []report.ExcludedCIDR {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.planned.LeftOut
}

// LastReconcile returns the start time and the error of the last reconcile. The time is zero until a Topology has been
// set and reconciled.
func (e *Engine) LastReconcile() (at time.Time, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.status.startTime, e.status.err
}

func (e *Engine) refusedByFilter() []report.Refused {
	conn, err := openNftables()
	if err != nil {
		return nil
	}
	var out []report.Refused
	for peer, n := range e.nft.dropCounts(conn) {
		out = append(out, report.Refused{Peer: peer, Reason: report.ByFilter, Packets: n})
	}
	slices.SortFunc(out, func(a, b report.Refused) int { return cmp.Compare(a.Peer, b.Peer) })
	return out
}

// PathMTU returns the size in bytes of the largest inner packet that reaches a peer unfragmented, according to the
// kernel. It returns 0 if the kernel does not know, or this node does not hold the slot. Probes cannot detect the
// limit, because larger packets still pass, slowly, as fragments.
func (e *Engine) PathMTU(peer string, slot int) int {
	e.mu.Lock()
	d := e.devices[DeviceName(slot)]
	e.mu.Unlock()

	if d == nil {
		return 0
	}

	for _, p := range e.Peers() {
		if to, err := netip.ParseAddrPort(p.Endpoint); err == nil && p.Peer == peer && p.Slot == slot {
			mtu, err := d.PathMTU(to)
			if err != nil {
				return 0 // no route; the probes report that
			}
			return mtu
		}
	}

	return 0
}

// Peers returns the statistics of the WireGuard peers. They are at most half a second old.
func (e *Engine) Peers() []report.Peer {
	e.mu.Lock()
	defer e.mu.Unlock()

	if time.Since(e.stats.at) < statsTTL {
		return e.stats.peers
	}

	var out []report.Peer
	for _, d := range e.planned.Devices {
		have, err := e.wg.Device(d.Link)
		if err != nil {
			continue // the next reconcile reports the error
		}

		names := map[wgtypes.Key]string{}
		for _, p := range d.Peers {
			names[p.activeKey(have.Peers)] = p.Peer
		}

		for _, p := range have.Peers {
			if names[p.PublicKey] == "" {
				continue
			}

			report := report.Peer{
				Peer: names[p.PublicKey], Slot: d.Slot, PublicKey: p.PublicKey.String(), Handshake: p.LastHandshakeTime,
				RxBytes: uint64(p.ReceiveBytes), TxBytes: uint64(p.TransmitBytes),
			}
			if p.Endpoint != nil {
				report.Endpoint = p.Endpoint.String()
			}
			out = append(out, report)
		}
	}

	e.stats = cachedStats{time.Now(), out}
	return out
}
