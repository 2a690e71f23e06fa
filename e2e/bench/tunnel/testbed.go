//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/spillway-dev/spillway/internal/network/netbench"
)

// testbed is two gateways connected by a veth pair, each with a pod behind it. The first cluster may also have an
// ordinary node with another pod. Each of these is a process in its own network namespace.
type testbed struct {
	bare     bool
	clusters [2]cluster
	gateways [2]*child
	pods     [2]*child
	node     *child // in the first cluster; may be nil
	nodePod  *child
	children []*child
}

// testbedConfig selects the tunnel and the topology of a testbed.
type testbedConfig struct {
	bare    bool // unmodified wireguard-go with plain routes
	overlap bool // both clusters have the same pod CIDR
	node    bool // add an ordinary node
	peers   int  // peers per gateway; all but one are inactive
}

func newTestbed(ctx context.Context, config testbedConfig) (*testbed, error) {
	p := &testbed{bare: config.bare}
	err := p.setUp(ctx, config)
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *testbed) setUp(ctx context.Context, config testbedConfig) error {
	var err error
	if p.clusters, err = newClusters(config.overlap); err != nil {
		return err
	}

	for i := range p.gateways {
		if p.gateways[i], err = p.addChild(ctx); err != nil {
			return err
		}
	}

	if err := p.connectGateways(); err != nil {
		return err
	}

	for i, gateway := range p.gateways {
		if p.pods[i], err = p.addPod(ctx, gateway, p.clusters[i], 0); err != nil {
			return err
		}
	}

	if config.node {
		if err := p.addNode(ctx); err != nil {
			return err
		}
	}
	if config.bare {
		err = p.setUpBareTunnel()
	} else {
		err = p.setUpSpillwayTunnel(config.peers)
	}

	for _, c := range p.children {
		if err == nil {
			_, err = c.call(request{Serve: true})
		}
	}
	return err
}

func (p *testbed) addChild(ctx context.Context) (*child, error) {
	c, err := startChild(ctx)
	if err == nil {
		p.children = append(p.children, c)
	}
	return c, err
}

func (p *testbed) close() {
	for _, c := range p.children {
		c.stop()
	}
}

func (p *testbed) freeze() error { return p.forEachChild((*child).freeze) }
func (p *testbed) thaw() error   { return p.forEachChild((*child).thaw) }

func (p *testbed) forEachChild(fn func(*child) error) error {
	var errs []error
	for _, c := range p.children {
		errs = append(errs, fn(c))
	}
	return errors.Join(errs...)
}

func hostPrefix(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

func (p *testbed) connectGateways() error {
	if err := addVethPair(p.gateways[0], "eth0", p.gateways[1], "eth0"); err != nil {
		return err
	}

	for i, gateway := range p.gateways {
		if err := gateway.addAddress("eth0", hostPrefix(p.clusters[i].nodes[0])); err != nil {
			return err
		}
		if err := gateway.addRoute(route{dst: hostPrefix(p.clusters[1-i].nodes[0]), link: "eth0"}); err != nil {
			return err
		}
	}

	return nil
}

// addPod attaches a pod to a node as a routing CNI plugin does.
func (p *testbed) addPod(ctx context.Context, node *child, side cluster, number int) (*child, error) {
	pod, err := p.addChild(ctx)
	if err != nil {
		return nil, err
	}
	if err := addVethPair(node, "pod0", pod, "eth0"); err != nil {
		return nil, err
	}

	bits := side.nodePodCIDR(number).Bits()
	nextHop := side.podAddr(number).Prev()
	if err := node.addAddress("pod0", netip.PrefixFrom(nextHop, bits)); err != nil {
		return nil, err
	}
	if err := pod.addAddress("eth0", netip.PrefixFrom(side.podAddr(number), bits)); err != nil {
		return nil, err
	}
	return pod, pod.addRoute(route{dst: netip.PrefixFrom(netip.IPv4Unspecified(), 0), via: nextHop, link: "eth0"})
}

// addNode adds an ordinary node to the first cluster and links it to the gateway.
func (p *testbed) addNode(ctx context.Context) error {
	side := &p.clusters[0]
	side.nodes = append(side.nodes, hostAddr(side.nodeCIDR, 11))
	var err error
	if p.node, err = p.addChild(ctx); err != nil {
		return err
	}
	if err := addVethPair(p.gateways[0], "lan0", p.node, "eth0"); err != nil {
		return err
	}
	if err := p.node.addAddress("eth0", hostPrefix(side.nodes[1])); err != nil {
		return err
	}

	if err := p.node.addRoute(route{dst: hostPrefix(side.nodes[0]), link: "eth0"}); err != nil {
		return err
	}
	if err := p.gateways[0].addRoute(route{dst: hostPrefix(side.nodes[1]), link: "lan0"}); err != nil {
		return err
	}

	p.nodePod, err = p.addPod(ctx, p.node, *side, 1)
	return err
}

// bareAddr returns a gateway's address inside the wireguard-go tunnel.
func bareAddr(side int) netip.Addr { return netip.AddrFrom4([4]byte{10, 9, 0, byte(1 + side)}) }

func (p *testbed) setUpBareTunnel() error {
	for i, gateway := range p.gateways {
		other := p.clusters[1-i]
		device := &bareDevice{
			Key: p.clusters[i].key, Peer: other.key.PublicKey(), MTU: innerMTU,
			Endpoint: netip.AddrPortFrom(other.nodes[0], wireguardPort), Allowed: []netip.Prefix{hostPrefix(bareAddr(1 - i)), other.podCIDR},
		}
		if _, err := gateway.call(request{Bare: device}); err != nil {
			return err
		}
		if err := gateway.addAddress(bareLink, netip.PrefixFrom(bareAddr(i), 24)); err != nil {
			return err
		}
		if err := gateway.setLinkUp(bareLink); err != nil {
			return err
		}

		if err := gateway.addRoute(route{dst: other.podCIDR, link: bareLink}); err != nil {
			return err
		}

		// Set the route's MTU so that the pod's TCP needs no path MTU discovery.
		podRoute := route{dst: other.podCIDR, via: p.clusters[i].podAddr(0).Prev(), link: "eth0", mtu: innerMTU}
		if err := p.pods[i].addRoute(podRoute); err != nil {
			return err
		}
	}

	return nil
}

func (p *testbed) setUpSpillwayTunnel(peers int) error {
	for i, gateway := range p.gateways {
		t := p.clusters[i].topology(p.clusters[1-i], 0)
		inactive, err := p.clusters[i].inactivePeers(max(peers-1, 0))
		if err != nil {
			return err
		}
		t.Peers = append(t.Peers, inactive...)
		if _, err := gateway.call(request{Topology: &t}); err != nil {
			return fmt.Errorf("set up gateway %d: %w", i, err)
		}
	}

	if p.node == nil {
		return nil
	}

	t := p.clusters[0].topology(p.clusters[1], 1)
	if _, err := p.node.call(request{Topology: &t}); err != nil {
		return fmt.Errorf("set up the ordinary node: %w", err)
	}
	return nil
}

// trafficPath selects the client and the server of a measurement.
type trafficPath int

const (
	podToPod trafficPath = iota
	gatewayToGateway
	nodePodToPod
)

// measure runs netbench over the given path.
func (p *testbed) measure(path trafficPath, duration time.Duration, count int) (netbench.Result, error) {
	client := p.pods[0]
	target := p.clusters[1].podAlias(0)
	switch {
	case path == gatewayToGateway && p.bare:
		client = p.gateways[0]
		target = bareAddr(1)
	case path == gatewayToGateway:
		client = p.gateways[0]
		target = p.clusters[1].nodeAlias(0)
	case path == nodePodToPod:
		client = p.nodePod
	}

	resp, err := client.call(request{Measure: &netbench.Options{
		Target: netip.AddrPortFrom(target, netbench.DefaultPort), Duration: duration, Count: count, Wait: startupTimeout,
	}})
	return resp.Result, err
}
