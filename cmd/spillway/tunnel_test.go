package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/peer"
	"github.com/spillway-dev/spillway/cmd/spillway/peerings"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestPeer_JoinsNetworks(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.AddGateways()
	out := p.mustRun(t, "peer", "--remote-context", "cloud", "--remote-endpoint", "vpn.example.org:51820", "--endpoint", "none")
	for _, want := range []string{"Tunnel (both clusters have gateways)",
		"✓ tunnel: the clusters know each other's network", "✓ tunnel: TunnelUp",
		"0.43 ms, MTU 1420, over UDP", "✓ consumer: Ready"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}

	atHome := p.Peering(t, "home", "cloud")
	atCloud := p.Peering(t, "cloud", "home")
	for _, side := range []struct {
		local, there *v1alpha1.Peering
		endpoints    []string
	}{{atHome, atCloud, []string{"none"}}, {atCloud, atHome, []string{"vpn.example.org:51820"}}} {
		want := &v1alpha1.Tunnel{Mode: v1alpha1.TunnelModeTunnel, Endpoints: side.endpoints, Remote: side.there.Status.Tunnel.Local}
		if diff := cmp.Diff(want, side.local.Spec.Tunnel); diff != "" {
			t.Errorf("Peering %s (-want +got):\n%s", side.local.Name, diff)
		}
	}

	p.Home.Written()
	p.Cloud.Written()
	p.mustRun(t, "peer", "--remote-context", "cloud")
	expectNoWrites(t, p)

	var result peer.Result
	if err := json.Unmarshal([]byte(p.mustRun(t, "peer", "--remote-context", "cloud", "--endpoint", "auto", "--api-via",
		"tunnel", "-o", "json")),
		&result); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(&peer.TunnelResult{Mode: "Tunnel", Why: "unchanged", Via: "Tunnel", Up: true}, result.Tunnel); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if got := p.Peering(t, "home", "cloud").Spec.Tunnel.Endpoints; len(got) > 0 {
		t.Errorf("--endpoint auto left %v", got)
	}

	p.mustRun(t, "peer", "--remote-context", "cloud", "--tunnel", "Off")
	off := p.Peering(t, "home", "cloud")
	if peerings.ModeOf(off) != v1alpha1.TunnelModeOff || off.Spec.API.Via != v1alpha1.APIDirect {
		t.Errorf("after --tunnel Off: mode %s, API via %s", peerings.ModeOf(off), off.Spec.API.Via)
	}
}

func TestPeer_WithoutGatewaysPrintsHint(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	out := p.mustRun(t, "peer", "--remote-context", "cloud")
	for _, want := range []string{"Off (no node of the consumer is a gateway)",
		"kubectl --context home label node NODE spillway.dev/gateway=",
		"kubectl --context cloud label node"} {
		if !strings.Contains(out, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}

	if got := p.Peering(t, "home", "cloud").Spec.Tunnel; got != nil {
		t.Errorf("wrote %+v", got)
	}

	p.AddGateways()
	out = p.mustRun(t, "peer", "--remote-context", "cloud")
	if !strings.Contains(out, "✓ tunnel: TunnelUp") || !strings.Contains(out, "spillway doctor cloud --pods --context home --remote-context cloud") {
		t.Errorf("output after adding gateways:\n%s", out)
	}
}

func TestPeer_NoHandshake(t *testing.T) {
	p := newPair(t)
	clustertest.RunController(t, p.Open(t, "home"), "")
	(&clustertest.Controller{C: p.Open(t, "cloud"), NoHandshake: true}).Run(t)
	p.AddGateways()

	code, out, errs := p.run(t, "peer", "--remote-context", "cloud", "--tunnel", "tunnel", "--timeout", "5s")
	if code != exitFailed || !strings.Contains(out, "✗ tunnel: TunnelUp") {
		t.Errorf("exit %d:\n%s", code, out)
	}

	for _, want := range []string{`in the provider (context "cloud") TunnelUp is False (NoHandshake)`, "Open UDP 51820",
		"`spillway doctor cloud --context home --remote-context cloud`"} {
		if !strings.Contains(errs, want) {
			t.Errorf("stderr lacks %q:\n%s", want, errs)
		}
	}
}

func TestUnpeer_ReportsTunnelRemoval(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.AddGateways()
	before := [][]string{p.Home.Paths(), p.Cloud.Paths()}
	p.mustRun(t, "peer", "--remote-context", "cloud")
	if out := p.mustRun(t, "unpeer", "cloud"); !strings.Contains(out, "The tunnel is removed too") {
		t.Errorf("unpeer output:\n%s", out)
	}
	if diff := cmp.Diff(before, [][]string{p.Home.Paths(), p.Cloud.Paths()}); diff != "" {
		t.Errorf("left behind (-before +after):\n%s", diff)
	}
}

func TestPeer_CreatesPeeringsWithNetworkPending(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	p.AddGateways()
	p.mustRun(t, "peer", "--remote-context", "cloud")

	for context, name := range map[string]string{"home": "cloud", "cloud": "home"} {
		revisions, err := p.Open(t, context).Peerings.Watch(t.Context(), metav1.ListOptions{ResourceVersion: "1"})
		if err != nil {
			t.Fatal(err)
		}

		created, ok := (<-revisions.ResultChan()).Object.(*v1alpha1.Peering)
		revisions.Stop()
		if !ok || !metav1.HasAnnotation(created.ObjectMeta, v1alpha1.AnnotationNetworkPending) {
			t.Errorf("%s: created as %+v", context, created)
		}
		if got := p.Peering(t, context, name).Annotations; len(got) > 0 {
			t.Errorf("%s: annotations left: %v", context, got)
		}
	}
}
