package peering

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/peering/internal/netcontroller"
	"github.com/spillway-dev/spillway/peering/link"
	"github.com/spillway-dev/spillway/peering/network"
	"github.com/spillway-dev/spillway/peering/peeringtest"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

// tunnelObservation returns the observation of a healthy tunnel with two gateways and one slot, held by a.
func tunnelObservation(change ...func(*observation)) observation {
	cluster := network.ClusterNetworkInfo{
		Gateways: 1, Holder: map[int]string{0: "a"},
		Nodes: []*corev1.Node{peeringtest.Gateway(peeringtest.NetNode("a", []string{"192.168.1.10"}, "10.244.0.0/24")),
			peeringtest.Gateway(peeringtest.NetNode("b", []string{"192.168.1.11"}))},
	}

	o := observation{
		generation: 3, tunnel: netcontroller.Result{Cluster: cluster, LocalCIDRs: cluster.Ranges()},
		spec: v1alpha1.PeeringSpec{ClusterID: "id-peer", Share: &v1alpha1.Share{},
			Tunnel: &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Remote: peeringtest.RemoteNetwork()}},
		paths: []v1alpha1.TunnelPath{{Slot: 0, Node: "a", Up: true, RTT: &metav1.Duration{Duration: time.Millisecond},
			Endpoint: "203.0.113.7:51820"}},
	}

	for _, c := range change {
		c(&o)
	}
	return o
}

func TestTunnelUp(t *testing.T) {
	down := func(reason string, rtt *metav1.Duration) func(*observation) {
		return func(o *observation) {
			o.paths[0].Up = false
			o.paths[0].Reason = reason
			o.paths[0].RTT = rtt
		}
	}

	secondPath := func(up bool) func(*observation) {
		return func(o *observation) {
			o.tunnel.Cluster.Gateways = 2
			o.tunnel.Cluster.Holder[1] = "b"
			o.spec.Tunnel.Remote.Gateways = append(o.spec.Tunnel.Remote.Gateways, o.spec.Tunnel.Remote.Gateways[0])
			o.paths = append(o.paths, v1alpha1.TunnelPath{Slot: 1, Node: "b", Up: up})
		}
	}

	for name, row := range map[string]struct {
		obs         observation
		want        string // status and reason; empty: the condition is absent
		wantMessage string
	}{
		"healthy": {tunnelObservation(), "True TunnelUp", "both directions"},
		"the peer has fewer gateways": {tunnelObservation(func(o *observation) { o.tunnel.Cluster.Gateways = 2 }), "True TunnelUp",
			"only 1 of the 2 gateways that network.gateways asks for can carry traffic, because the peer has no more"},
		"no tunnel":     {tunnelObservation(func(o *observation) { o.spec.Tunnel = nil }), "", ""},
		"mode Off":      {tunnelObservation(func(o *observation) { o.spec.Tunnel.Mode = v1alpha1.TunnelModeOff }), "", ""},
		"mode External": {tunnelObservation(func(o *observation) { o.spec.Tunnel.Mode = v1alpha1.TunnelModeExternal }), "", ""},
		"just started": {tunnelObservation(func(o *observation) { o.tunnel = netcontroller.Result{Syncing: true} }),
			"Unknown Starting", "reading"},
		"no gateway": {tunnelObservation(func(o *observation) { o.tunnel.Cluster.Nodes = nil }), "False NoGateway",
			"kubectl label node NAME spillway.dev/gateway="},
		"no keys": {tunnelObservation(func(o *observation) { o.tunnel.KeysErr = errors.New("secrets is forbidden") }),
			"False NoGateway", "forbidden"},
		"no network announced": {tunnelObservation(func(o *observation) { o.spec.Tunnel.Remote = nil }),
			"False NoNetwork", "mode Tunnel"},
		"the peer has no gateway": {tunnelObservation(func(o *observation) { o.spec.Tunnel.Remote.Gateways = nil }),
			"False NoGateway", "there"},
		"invalid network": {tunnelObservation(func(o *observation) { o.tunnel.RemoteErr = network.ErrInvalidNetwork }),
			"False RangesRefused", "not accepted"},
		"duplicate key": {tunnelObservation(func(o *observation) { o.tunnel.RemoteErr = fmt.Errorf("%w: that of west", network.ErrKey) }),
			"False KeyTaken", "west"},
		"endpoint in a local pod CIDR": {tunnelObservation(down(v1alpha1.ReasonNoHandshake, nil), func(o *observation) {
			o.spec.Tunnel.Remote.Gateways[0].Endpoints = []string{"10.244.9.9:51820"}
		}), "False NoHandshake", "10.244.9.9:51820 is skipped"},
		"a CIDR has no alias": {tunnelObservation(func(o *observation) { o.tunnel.AliasErr = errors.New("every pool is full") }),
			"False RangesRefused", "pool"},
		"an added pod CIDR": {tunnelObservation(func(o *observation) {
			o.tunnel.LocalCIDRs.Pods = peeringtest.Ranges("10.244.0.0/16", "10.245.0.0/16")
		}), "True TunnelUp", "cannot reach 10.245.0.0/16 yet"},
		"unacknowledged pod CIDR": {tunnelObservation(func(o *observation) { o.spec.Tunnel.Remote.SeenRanges = []string{"192.168.1.0/24"} }),
			"False AliasPending", "10.244.0.0/16"},
		"unacknowledged node CIDR": {tunnelObservation(func(o *observation) { o.spec.Tunnel.Remote.SeenRanges = []string{"10.244.0.0/16"} }), "True TunnelUp",
			"192.168.1.0/24"},
		"no paths reported":       {tunnelObservation(func(o *observation) { o.paths = nil }), "Unknown Starting", "a, b"},
		"no handshake":            {tunnelObservation(down(v1alpha1.ReasonNoHandshake, nil)), "False NoHandshake", "firewall"},
		"no handshake, no reason": {tunnelObservation(down("", nil)), "False NoHandshake", "203.0.113.7:51820"},
		"probes lost":             {tunnelObservation(down(v1alpha1.ReasonProbesLost, nil)), "False ProbesLost", "no longer reach"},
		"probes lost, no reason":  {tunnelObservation(down("", &metav1.Duration{})), "False ProbesLost", "no longer reach"},
		"large packets lost": {tunnelObservation(down(v1alpha1.ReasonLargePacketsLost, nil)),
			"False LargePacketsLost", "small packets"},
		"slot taken over": {tunnelObservation(func(o *observation) { o.tunnel.Cluster.Holder[0] = "b" }),
			"False ProbesLost", "is taking over slot 0 from a"},
		"unknown holder": {tunnelObservation(func(o *observation) { o.tunnel.Cluster.Holder = nil }), "True TunnelUp", ""},
		"the gateway is gone": {tunnelObservation(func(o *observation) {
			o.tunnel.Cluster.Nodes = o.tunnel.Cluster.Nodes[1:]
			o.tunnel.Cluster.Holder = nil
		}),
			"False ProbesLost", "gone"},
		"the gateway is not ready": {tunnelObservation(func(o *observation) { peeringtest.NotReady(o.tunnel.Cluster.Nodes[0]) }),
			"False ProbesLost", "not ready"},
		"two paths":        {tunnelObservation(secondPath(true)), "True TunnelUp", "both directions"},
		"one of two paths": {tunnelObservation(secondPath(false)), "True TunnelUp", "1 of 2"},
		"only an unused slot is up": {
			tunnelObservation(secondPath(true), down(v1alpha1.ReasonProbesLost, nil),
				func(o *observation) { o.tunnel.Cluster.Gateways = 1 }), "False ProbesLost", "",
		},
		"pods outside all CIDRs": {tunnelObservation(func(o *observation) { o.tunnel.Cluster.PodNets = peeringtest.Ranges("10.7.0.0/24") }), "True TunnelUp",
			"--pod-ranges"},
	} {
		t.Run(name, func(t *testing.T) {
			list := computeConditions(nil, row.obs)
			got := ""
			message := ""
			if c := meta.FindStatusCondition(list, v1alpha1.ConditionTunnelUp); c != nil {
				got = string(c.Status) + " " + c.Reason
				message = c.Message
			}
			if got != row.want || !strings.Contains(message, row.wantMessage) {
				t.Errorf("TunnelUp is %q (%s), want %q (%s)", got, message, row.want, row.wantMessage)
			}

			ready := meta.IsStatusConditionTrue(list, v1alpha1.ConditionReady)
			if want := row.want == "" || strings.HasPrefix(row.want, "True"); ready != want {
				t.Errorf("Ready is %t, want %t", ready, want)
			}
		})
	}
}

// A path that goes up or down triggers a reconcile; measurements alone do not.
func TestIsUnchanged_Paths(t *testing.T) {
	path := v1alpha1.TunnelPath{Slot: 0, Node: "a", Up: true, MTU: 1420, RTT: &metav1.Duration{Duration: time.Millisecond}}
	with := func(change func(*v1alpha1.TunnelPath)) *v1alpha1.Peering {
		p := &v1alpha1.Peering{}
		changed := path
		change(&changed)
		p.Status.Tunnel = &v1alpha1.TunnelStatus{Paths: []v1alpha1.TunnelPath{changed}}
		return p
	}

	before := with(func(*v1alpha1.TunnelPath) {})
	for name, row := range map[string]struct {
		updated *v1alpha1.Peering
		same    bool
	}{
		"nothing": {with(func(*v1alpha1.TunnelPath) {}), true},
		"measurements": {with(func(p *v1alpha1.TunnelPath) {
			p.MTU = 1280
			p.SentBytes = 9
			p.RTT = &metav1.Duration{Duration: time.Second}
		}), true},
		"down":          {with(func(p *v1alpha1.TunnelPath) { p.Up = false }), false},
		"another node":  {with(func(p *v1alpha1.TunnelPath) { p.Node = "b" }), false},
		"another cause": {with(func(p *v1alpha1.TunnelPath) { p.Reason = v1alpha1.ReasonLargePacketsLost }), false},
		"gone":          {&v1alpha1.Peering{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := isUnchanged(before, row.updated); got != row.same {
				t.Errorf("%s: isUnchanged is %t, want %t", name, got, row.same)
			}
		})
	}
}

// If the API server is reached through the tunnel, the message says that the tunnel is down.
func TestConditions_APIViaTunnel(t *testing.T) {
	obs := tunnelObservation(func(o *observation) {
		o.spec.Share = nil
		o.spec.Borrow = &v1alpha1.Borrow{}
		o.spec.API = &v1alpha1.APIEndpoint{Server: "https://cloud:6443", Via: v1alpha1.APIViaTunnel}
		o.spec.Tunnel.Aliases = []v1alpha1.Alias{{Range: "10.96.0.1/32", As: "100.71.0.1/32"}}
		o.link = link.State{Err: errors.New("i/o timeout")}
		o.paths[0].Up = false
	})

	got := meta.FindStatusCondition(computeConditions(nil, obs), v1alpha1.ConditionAuthenticated).Message
	for _, want := range []string{"through the tunnel at 100.71.0.1:443", "i/o timeout", "the tunnel to it is down: probes from"} {
		if !strings.Contains(got, want) {
			t.Errorf("Authenticated has message %q, want it to contain %q", got, want)
		}
	}

	if strings.Contains(got, "https://cloud:6443") {
		t.Errorf("Authenticated names an unused server: %q", got)
	}
}
