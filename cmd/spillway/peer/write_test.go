package peer

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestAuthorities(t *testing.T) {
	for name, row := range map[string]struct {
		kubeconfig, own string
		proxied         bool
		want            string
	}{
		"the same":                    {"A\n", "A\n", false, "A\n"},
		"one more than the cluster's": {"B\nA\n", "A", false, "B\nA\n"},
		"a proxy's and the cluster's": {"P\n", "A\n", true, "P\nA\n"},
		"public ones":                 {"", "A\n", false, ""},
		"a proxy with a public one":   {"", "A\n", true, "A\n"},
		"the cluster does not tell":   {"P\n", "", true, "P\n"},
	} {
		if got := string(authorities([]byte(row.kubeconfig), []byte(row.own), row.proxied)); got != row.want {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}
}

// TestCheckWay: a kubeconfig of a login proxy is refused, with the one thing to give instead.
func TestCheckWay(t *testing.T) {
	const server = "https://rancher.example/k8s/clusters/c-1"
	p := &peerRun{provider: &cluster.Cluster{Context: "cloud", Role: "provider", Server: server, LoginProxyReason: "its address has a path"}}
	if err := p.checkWay(); err == nil || !strings.Contains(err.Error(), "--remote-server https://") {
		t.Errorf("by the proxy: %v", err)
	}
	p.wish.remoteServer = "https://192.0.2.7:6443"
	if err := p.checkWay(); err != nil {
		t.Errorf("by another address: %v", err)
	}
}

func TestProxyURLFindings(t *testing.T) {
	tunnel := v1alpha1.APIViaTunnel
	for name, row := range map[string]struct {
		hasProxyURL bool
		wish        peerWish
		want        int
	}{
		"no proxy-url":    {false, peerWish{}, 0},
		"proxy-url":       {true, peerWish{}, 1},
		"another address": {true, peerWish{remoteServer: "https://192.0.2.7"}, 0},
		"via the tunnel":  {true, peerWish{via: &tunnel}, 0},
	} {
		p := &peerRun{wish: row.wish, joining: joining{mode: v1alpha1.TunnelModeTunnel}, consumer: &cluster.Cluster{},
			provider: &cluster.Cluster{Server: "https://private", HasProxyURL: row.hasProxyURL}}
		if got := p.proxyURLFindings(); len(got) != row.want {
			t.Errorf("%s: %v, want %d findings", name, got, row.want)
		}
	}
}

func TestWantTLSServerName_DropsThatOfALoginProxy(t *testing.T) {
	provider := &cluster.Cluster{TLSServerName: "kube-teleport-proxy-alpn.example", LoginProxyReason: "Teleport"}
	if got := wantTLSServerName(nil, "https://192.0.2.7", provider); got != "" {
		t.Errorf("got %q", got)
	}
}
