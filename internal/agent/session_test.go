//go:build linux

package agent

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spillway-dev/spillway/tunnel/endpoint"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

func TestSession_Resets(t *testing.T) {
	a := endpoint.Selection{Addr: netip.MustParseAddrPort("192.0.2.1:51840"), Transport: endpoint.UDP}
	b := endpoint.Selection{Addr: netip.MustParseAddrPort("192.0.2.2:51840"), Transport: endpoint.UDP}
	relay := endpoint.Selection{Addr: netip.MustParseAddrPort("127.0.0.1:4001"), Transport: endpoint.TLS}
	for name, row := range map[string]struct {
		before, after endpoint.Selection // the selection changes at second 11
		responder     bool
		upFrom, upTo  int
		want          string // the seconds with a reset
	}{
		"every second during a failover, then less often": {before: a, after: a, want: "0 1 2 3 4 6 9 13 17"},
		"a new candidate gets a handshake at once":        {before: a, after: b, want: "0 1 2 3 4 6 9 11 15 19"},
		"the engine handles the first endpoint":           {after: a, want: "0 1 2 3 4 6 9 13 17"},
		"the backoff ends when the path comes up":         {before: a, after: a, upFrom: 10, upTo: 17, want: "0 1 2 3 4 6 9 17 18 19"},
		"the responder does not retry":                    {before: a, after: b, responder: true},
		"the responder resets a lost session once":        {before: a, after: a, responder: true, upTo: 5, want: "7"},
		"a responder without an endpoint waits":           {responder: true, upTo: 5},
		"the responder leaves TLS":                        {before: relay, after: a, responder: true, want: "11"},
		"a path that is up leaves TLS":                    {before: relay, after: a, upTo: 20, want: "11"},
	} {
		t.Run(name, func(t *testing.T) {
			var s session
			var got []string
			for second := range 20 {
				selected := row.before
				state := probe.State{Up: row.upFrom <= second && second < row.upTo}
				if second >= 11 {
					selected = row.after
				}
				if _, reset := s.step(time.Unix(int64(1000+second), 0), selected, state, !row.responder); reset {
					got = append(got, fmt.Sprint(second))
				}
			}

			if got := strings.Join(got, " "); got != row.want {
				t.Errorf("resets at %q, want %q", got, row.want)
			}
		})
	}
}

type packetKind int

const (
	initiation packetKind = iota
	response
	keepalive
	request
	reply
)

type packet struct {
	kind     packetKind
	id       int // of the handshake, and of the session that results from it
	from, to netip.AddrPort
	arrival  time.Time
}

// simNetwork delays every packet by the same time.
type simNetwork struct {
	delay   time.Duration
	packets []packet
	lastID  int
}

// simGateway has a real Chooser and session, and models the probes and WireGuard.
type simGateway struct {
	network   *simNetwork
	addr      netip.AddrPort
	initiator bool
	chooser   *endpoint.Chooser
	session   session
	replies   int
	peer      simPeer
}

// simPeer is WireGuard's state of a peer, which a reset discards except for the endpoint.
type simPeer struct {
	endpoint                netip.AddrPort
	pending, next, current  int // a sent initiation, a session that awaits its first packet, and the session in use
	lastSent, lastHandshake time.Time
}

func (g *simGateway) transmit(kind packetKind, id int) {
	g.network.packets = append(g.network.packets, packet{kind, id, g.addr, g.peer.endpoint, time.Now().Add(g.network.delay)})
}

// send sends a packet in the current session. Without one it starts a handshake, at most every five seconds.
func (g *simGateway) send(kind packetKind) {
	switch {
	case g.peer.current != 0:
		g.transmit(kind, g.peer.current)
	case time.Since(g.peer.lastSent) >= 5*time.Second:
		g.network.lastID++
		g.peer.pending = g.network.lastID
		g.peer.lastSent = time.Now()
		g.transmit(initiation, g.peer.pending)
	}
}

// receive drops a packet of an unknown handshake or session, and roams to the source of any other.
func (g *simGateway) receive(p packet) {
	switch {
	case p.kind == initiation:
		g.peer.endpoint = p.from
		g.peer.pending = 0
		g.peer.next = p.id
		g.peer.lastSent = time.Now()
		g.transmit(response, p.id)
		return
	case p.kind == response && p.id == g.peer.pending, p.kind != response && p.id == g.peer.next:
		g.peer.pending = 0
		g.peer.next = 0
		g.peer.current = p.id
		g.peer.lastHandshake = time.Now()
	case p.id != g.peer.current:
		return
	}

	g.peer.endpoint = p.from
	switch p.kind {
	case response:
		g.send(keepalive)
	case request:
		g.send(reply)
	case reply:
		g.replies++
	}
}

// tick runs the agent and the probes of a path that is down. It is called every 50 ms.
func (g *simGateway) tick(n int) {
	selected := g.chooser.Current(endpoint.Key{})
	changed := selected != g.session.selected
	if changed {
		g.peer.endpoint = selected.Addr
	}

	if changed || n%20 == 0 {
		if since, reset := g.session.step(time.Now(), selected, probe.State{}, g.initiator); reset && !g.peer.lastHandshake.After(since) {
			g.peer = simPeer{endpoint: g.peer.endpoint}
			g.send(keepalive)
		}
	}

	if n%5 == 0 && g.initiator {
		g.send(request)
	} else if n%5 == 0 {
		g.send(keepalive)
	}
}

// comesUp reports whether two gateways find each other within a minute. Each also has the address of a standby gateway
// as a candidate, at the given index unless that is negative. The responder starts offset ticks after the initiator.
func comesUp(t *testing.T, rtt time.Duration, standby [2]int, offset int) bool {
	network := &simNetwork{delay: rtt / 2}
	addrs := []string{"192.0.2.1:51840", "198.51.100.1:51840"}
	var gateways []*simGateway
	for i, addr := range addrs {
		g := &simGateway{network: network, addr: netip.MustParseAddrPort(addr), initiator: i == 0, chooser: endpoint.New(endpoint.Options{})}
		go g.chooser.Run(t.Context())
		gateways = append(gateways, g)
	}

	ticker := time.NewTicker(50 * time.Millisecond) // in the virtual time of synctest
	defer ticker.Stop()

	for n := 0; n < 1200 && gateways[0].replies < 2; n++ {
		for i, g := range gateways {
			if n < i*offset {
				continue
			}

			candidates := []string{addrs[1-i]}
			if standby[i] >= 0 {
				candidates = slices.Insert(candidates, standby[i], "203.0.113.1:51840")
			}

			g.chooser.Set(map[endpoint.Key]endpoint.Candidates{{}: {UDP: candidates}})
			synctest.Wait()
			g.tick(n - i*offset)
		}

		for len(network.packets) > 0 && !network.packets[0].arrival.After(time.Now()) {
			p := network.packets[0]
			network.packets = network.packets[1:]
			for i, g := range gateways {
				if g.addr == p.to && n >= i*offset {
					g.receive(p)
				}
			}
		}
		<-ticker.C
	}

	return gateways[0].replies >= 2
}

// TestSession_SlowPath checks that two sides do not keep abandoning a path that is slow but works. The responder does not
// reset its session here, so it also stands for one of an earlier release.
func TestSession_SlowPath(t *testing.T) {
	everyOrder := [][2]int{{0, 0}, {0, 1}, {1, 0}, {1, 1}}
	for name, row := range map[string]struct {
		rtt      time.Duration
		standbys [][2]int
	}{
		"both step through candidates on a fast path":  {0, everyOrder},
		"a handshake takes longer than the first wait": {1200 * time.Millisecond, everyOrder},
		"the probes take longer than minSessionAge":    {2800 * time.Millisecond, [][2]int{{-1, -1}}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, standby := range row.standbys {
				for offset := 0; offset < 120; offset += 13 {
					synctest.Test(t, func(t *testing.T) {
						if !comesUp(t, row.rtt, standby, offset) {
							t.Errorf("standby gateways at %v, offset %d: the path stays down", standby, offset)
						}
					})
				}
			}
		})
	}
}
