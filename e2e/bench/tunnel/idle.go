//go:build linux

package main

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/spillway-dev/spillway/tunnel"
	"github.com/spillway-dev/spillway/tunnel/probe"
)

// idleUsage is the resource usage of a gateway whose peers are all up and that carries no traffic.
type idleUsage struct {
	Peers        int     `json:"peers"`
	Seconds      float64 `json:"seconds"`
	CorePercent  float64 `json:"corePercent"`
	AnonymousMiB float64 `json:"anonymousMiB"`
	OtherCores   float64 `json:"otherCores"`
}

// settleDelay is the wait before an idle gateway is measured, so that the probes have finished their MTU search.
const settleDelay = 5 * time.Second

// measureIdle measures an idle gateway with many live peers, all of which run in one other process.
func measureIdle(ctx context.Context, o options, logger *progressLogger) (*idleUsage, error) {
	p := &testbed{}
	defer p.close()

	var err error
	if p.clusters, err = newClusters(false); err != nil {
		return nil, err
	}

	for i := range p.gateways {
		if p.gateways[i], err = p.addChild(ctx); err != nil {
			return nil, err
		}
	}

	if err := p.connectGateways(); err != nil {
		return nil, err
	}

	watched := p.gateways[0]
	if err := p.startIdle(o.idlePeers); err != nil {
		return nil, err
	}

	logger.printf("%d peers are up", o.idlePeers)
	if err := sleep(ctx, settleDelay); err != nil {
		return nil, err
	}
	if o.profileDir != "" {
		if _, err := watched.call(request{ProfileTo: filepath.Join(o.profileDir, "idle.pprof"), HeapTo: filepath.Join(o.profileDir, "idle-heap.pprof")}); err != nil {
			return nil, err
		}
	}

	before, err := threadCPUSeconds(watched.pid())
	if err != nil {
		return nil, err
	}

	start := time.Now()
	others := otherCPUSeconds()
	if err := sleep(ctx, o.idleDuration); err != nil {
		return nil, err
	}

	after, err := threadCPUSeconds(watched.pid())
	if err != nil {
		return nil, err
	}

	elapsed := time.Since(start).Seconds()
	out := &idleUsage{Peers: o.idlePeers, Seconds: elapsed, CorePercent: 100 * (after - before) / elapsed, OtherCores: (otherCPUSeconds() - others) / elapsed}
	if out.AnonymousMiB, err = anonymousMiB(watched.pid()); err != nil {
		return nil, err
	}

	_, err = watched.call(request{StopProfile: true})
	return out, err
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// startIdle configures the gateway's peers and waits until all are up. The gateway initiates every probe, which costs
// more than responding.
func (p *testbed) startIdle(peers int) error {
	own := p.clusters[0]
	other := p.clusters[1]
	localAddr := tunnel.SlotAddr(own.id, 0)
	t := own.topology(other, 0)

	peerConfigs, err := own.inactivePeers(peers)
	if err != nil {
		return err
	}

	t.Peers = peerConfigs
	s := peerSimulator{Remote: localAddr}
	targets := make([]probe.Target, 0, peers)
	for i := range peerConfigs {
		key, err := wgtypes.GeneratePrivateKey()
		if err != nil {
			return fmt.Errorf("generate key: %w", err)
		}

		peerConfigs[i].Slots[0].PublicKey = key.PublicKey()
		remoteAddr := tunnel.SlotAddr(peerConfigs[i].ClusterID, 0)
		s.Addrs = append(s.Addrs, remoteAddr)
		s.Devices = append(s.Devices, bareDevice{
			Key: key, Peer: own.key.PublicKey(), MTU: innerMTU,
			Endpoint: netip.AddrPortFrom(own.nodes[0], wireguardPort), Allowed: []netip.Prefix{hostPrefix(localAddr)},
		})
		targets = append(targets, probe.Target{
			Key: probe.Key{Peer: peerConfigs[i].Name}, Local: localAddr, Remote: remoteAddr, Initiate: true, MaxMTU: innerMTU,
		})
	}

	if _, err := p.gateways[0].call(request{Topology: &t}); err != nil {
		return fmt.Errorf("set up the idle gateway: %w", err)
	}
	if _, err := p.gateways[1].call(request{Swarm: &s}); err != nil {
		return fmt.Errorf("set up its peers: %w", err)
	}
	if _, err := p.gateways[0].call(request{Probe: targets}); err != nil {
		return fmt.Errorf("probe its peers: %w", err)
	}
	return nil
}
