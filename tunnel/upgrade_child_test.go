//go:build linux && privileged

package tunnel

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// upgradeStep is a command to a node whose Engine has no Topology yet.
type upgradeStep struct {
	Action   string
	Topology Topology
}

const (
	startLegacy   = "start the agent of an earlier release"
	stopLegacy    = "stop the agent of an earlier release"
	interrupt     = "run an agent that is killed before it creates its links"
	takeOverTable = "write the table as a new agent does"
)

// legacyAgent configures a node as earlier releases did: with their link names, and without blackhole routes.
type legacyAgent struct{ engine *Engine }

func (a *legacyAgent) handle(command string, log *zap.Logger) (err error) {
	var step upgradeStep
	if err := json.Unmarshal([]byte(command), &step); err != nil {
		return err
	}

	want := Plan(step.Topology, defaultMTU)
	switch step.Action {
	case stopLegacy:
		a.engine.closeDevices()
		return nil
	case takeOverTable:
		var next tableSyncer
		_, err := next.sync(*a.engine.nft.written)
		return errors.Join(err, next.flushConntrack())
	case interrupt:
		return removeLegacyLinks(want, log)
	}

	if a.engine, err = New(Options{Log: log, Userspace: true}); err != nil {
		return err
	}

	data, err := json.Marshal(want)
	if err != nil {
		return err
	}

	var legacy Config
	if err := json.Unmarshal([]byte(strings.ReplaceAll(string(data), linkPrefix, "spillway")), &legacy); err != nil {
		return err
	}

	legacy.Routes = slices.DeleteFunc(legacy.Routes, func(r Route) bool { return r.Blackhole })
	legacy.Packets.Uplink = "eth0"
	return a.apply(legacy)
}

func (a *legacyAgent) apply(c Config) error {
	_, deviceErr := a.engine.ensureDevices(c)
	_, tableErr := a.engine.nft.sync(c.Packets)
	errs := []error{deviceErr, tableErr}
	vxlan := &netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "spillway-vx"}}
	for _, change := range Diff(Config{}, c) {
		errs = append(errs, apply(change))
		if l, ok := change.Item.(Link); ok && l.VXLAN {
			errs = append(errs, netlink.LinkAddAltName(vxlan, underlayLink)) // applyNeighbor looks it up by this name
		}
	}

	for _, d := range c.Devices {
		_, err := syncDevice(a.engine.wg, d, map[wgtypes.Key]configuredEndpoint{})
		errs = append(errs, err)
	}
	return errors.Join(append(errs, netlink.LinkDelAltName(vxlan, underlayLink), applySysctls(Sysctls, c))...)
}

// echoStreams are a pod's long-lived TCP connections, by destination. Each channel offers the results of its round trips.
type echoStreams map[netip.AddrPort]chan error

// check opens the stream on first use, and waits for a round trip that began after the call.
func (s echoStreams) check(to netip.AddrPort) error {
	if s[to] == nil {
		conn, err := net.DialTimeout("tcp", to.String(), time.Minute)
		if err != nil {
			return err
		}
		s[to] = make(chan error)
		go runEchoStream(conn, s[to])
	}
	<-s[to]
	return <-s[to]
}

// runEchoStream runs until the process exits. After an error, it keeps reporting that error.
func runEchoStream(conn net.Conn, results chan<- error) {
	reader := bufio.NewReader(conn)
	payload := make([]byte, 3000)
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, err := reader.ReadString('\n')
	for range time.Tick(10 * time.Millisecond) {
		_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
		if err == nil {
			_, err = conn.Write(payload)
		}
		if err == nil {
			_, err = io.ReadFull(reader, payload)
		}

		select {
		case results <- err:
		default:
		}
	}
}
