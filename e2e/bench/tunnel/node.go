//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/internal/network/netbench"
	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

// request tells a child what to do. Unset fields are skipped.
type request struct {
	// Serve runs a netbench server.
	Serve bool
	// Bare opens an unmodified wireguard-go device.
	Bare *bareDevice
	// Topology is passed to an Engine. The response is sent once the kernel state matches it.
	Topology *tunnel.Topology
	// Measure runs a netbench client.
	Measure *netbench.Options
	// Probe lists targets to probe. If the child initiates the probes, it responds once all targets are up.
	Probe []probe.Target
	// Swarm starts the remote ends of many tunnels.
	Swarm *peerSimulator
	// ProfileTo is the file of a CPU profile, which runs until StopProfile.
	ProfileTo   string
	StopProfile bool
	HeapTo      string
	// Settings asks for the settings of a gateway.
	Settings bool
}

type response struct {
	Error    string
	Result   netbench.Result
	Settings gatewaySettings
}

// bareDevice configures a wireguard-go device with one peer.
type bareDevice struct {
	Key, Peer wgtypes.Key
	Endpoint  netip.AddrPort
	Allowed   []netip.Prefix
	MTU       int
}

// node is the state of a child process.
type node struct {
	ctx        context.Context
	log        *zap.Logger
	engine     *tunnel.Engine
	changed    chan struct{}
	prober     *probe.Prober
	bare       *device.Device
	cpuProfile *os.File
}

// childMain serves requests from stdin until it is closed, which also happens when the parent exits.
func childMain() int {
	// Mount a private /run: the configuration sockets of devices with the same name would collide.
	err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	err = cmp.Or(err, syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	err = cmp.Or(err, os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644))
	if err != nil {
		fmt.Fprintf(os.Stderr, "prepare a node: %v\n", err)
		return 1
	}

	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	config := zap.NewProductionConfig()
	config.Level = zap.NewAtomicLevelAt(zap.ErrorLevel)
	log, err := config.Build()
	if err != nil {
		log = zap.NewNop()
	}

	n := &node{ctx: ctx, log: log, changed: make(chan struct{}, 1)}
	in := json.NewDecoder(os.Stdin)
	out := json.NewEncoder(os.NewFile(responseFD, "responses"))
	for {
		var req request
		if err := in.Decode(&req); err != nil {
			if !errors.Is(err, io.EOF) {
				fmt.Fprintf(os.Stderr, "read request: %v\n", err)
			}
			return 0
		}

		var resp response
		if err := n.handle(req, &resp); err != nil {
			resp.Error = err.Error()
		}
		if err := out.Encode(resp); err != nil {
			return 1
		}
	}
}

func (n *node) handle(req request, resp *response) error {
	if req.Serve {
		if err := n.serve(); err != nil {
			return err
		}
	}
	if req.Bare != nil {
		if err := n.openBare(*req.Bare); err != nil {
			return err
		}
	}
	if req.Topology != nil {
		if err := n.applyTopology(*req.Topology); err != nil {
			return err
		}
	}

	if req.Swarm != nil {
		if err := n.startPeerSimulator(*req.Swarm); err != nil {
			return err
		}
	}
	if req.Probe != nil {
		if err := n.probe(req.Probe); err != nil {
			return err
		}
	}

	err := n.profile(req)
	if err == nil && req.Settings {
		resp.Settings, err = readSettings()
	}
	if err == nil && req.Measure != nil {
		resp.Result, err = netbench.Run(n.ctx, *req.Measure)
	}
	return err
}

func (n *node) serve() error {
	server, err := netbench.Listen(n.ctx, fmt.Sprintf(":%d", netbench.DefaultPort))
	if err != nil {
		return err
	}
	go func() {
		if err := server.Serve(n.ctx); err != nil {
			n.log.Error("node server exited", zap.Error(err))
		}
	}()
	return nil
}

// openBare sets up a device in the same way as the wireguard-go binary.
func (n *node) openBare(b bareDevice) error {
	t, err := tun.CreateTUN(bareLink, b.MTU)
	if err != nil {
		return fmt.Errorf("create device %s: %w", bareLink, err)
	}
	n.bare = device.NewDevice(t, conn.NewDefaultBind(), device.NewLogger(device.LogLevelError, ""))
	return configureDevice(n.bare, b, wireguardPort, 0)
}

// configureDevice configures a wireguard-go device and brings it up.
func configureDevice(d *device.Device, b bareDevice, port int, keepalive time.Duration) error {
	var text strings.Builder
	fmt.Fprintf(&text, "private_key=%s\nlisten_port=%d\npublic_key=%s\n", hex.EncodeToString(b.Key[:]), port, hex.EncodeToString(b.Peer[:]))
	fmt.Fprintf(&text, "endpoint=%s\npersistent_keepalive_interval=%d\n", b.Endpoint, int(keepalive.Seconds()))
	for _, p := range b.Allowed {
		fmt.Fprintf(&text, "allowed_ip=%s\n", p)
	}
	if err := d.IpcSet(text.String()); err != nil {
		return fmt.Errorf("configure wireguard-go: %w", err)
	}
	return d.Up()
}

// startupTimeout limits every wait for a component to come up.
const startupTimeout = 30 * time.Second

// applyTopology passes a topology to the engine and waits until the engine has applied all of it.
func (n *node) applyTopology(t tunnel.Topology) error {
	if n.engine == nil {
		var err error
		n.engine, err = tunnel.New(tunnel.Options{Log: n.log, Userspace: true, Changed: func() {
			select {
			case n.changed <- struct{}{}:
			default:
			}
		}})
		if err != nil {
			return err
		}

		go func() {
			if err := n.engine.Run(n.ctx); err != nil {
				n.log.Error("node engine exited", zap.Error(err))
			}
		}()
	}

	n.engine.Set(t)
	timeout := time.After(startupTimeout)
	for {
		select {
		case <-n.changed:
		case <-timeout:
			return fmt.Errorf("the engine has not converged after %s: %s", startupTimeout, n.engine.Report().LastError)
		}
		if r := n.engine.Report(); r.LastError == "" && len(r.Missing) == 0 {
			return nil
		}
	}
}

// probe starts a prober. If it is the initiator, it waits until every target is up.
func (n *node) probe(targets []probe.Target) error {
	n.prober = probe.New(probe.Options{Log: n.log})
	n.prober.Set(targets)
	go func() {
		if err := n.prober.Run(n.ctx); err != nil {
			n.log.Error("node prober exited", zap.Error(err))
		}
	}()

	if !targets[0].Initiate {
		return nil // the initiator does the waiting
	}

	timeout := time.After(startupTimeout)
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()

	for {
		up := 0
		for _, s := range n.prober.States() {
			if s.Up && s.MTU == targets[0].MaxMTU {
				up++
			}
		}

		if up == len(targets) {
			return nil
		}

		select {
		case <-ticker.C:
		case <-timeout:
			return fmt.Errorf("%d of %d probed paths are up after %s", up, len(targets), startupTimeout)
		}
	}
}
