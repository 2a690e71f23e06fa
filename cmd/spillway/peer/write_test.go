package peer

import (
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/cmd/spillway/cluster"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

func TestMergeCABundles(t *testing.T) {
	for name, row := range map[string]struct {
		kubeconfig, clusterCA string
		proxied               bool
		want                  string
	}{
		"the same":                    {"A\n", "A\n", false, "A\n"},
		"one more than the cluster's": {"B\nA\n", "A", false, "B\nA\n"},
		"a proxy's and the cluster's": {"P\n", "A\n", true, "P\nA\n"},
		"system roots":                {"", "A\n", false, ""},
		"a proxy with a public one":   {"", "A\n", true, "A\n"},
		"the cluster's CA is unknown": {"P\n", "", true, "P\n"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := string(mergeCABundles([]byte(row.kubeconfig), []byte(row.clusterCA), row.proxied)); got != row.want {
				t.Errorf("%s: %q, want %q", name, got, row.want)
			}
		})
	}
}

// A kubeconfig that points at a login proxy is rejected with a hint to use --remote-server.
func TestCheckLoginProxy(t *testing.T) {
	const server = "https://rancher.example/k8s/clusters/c-1"
	p := &peerRun{consumer: &cluster.Cluster{}, provider: &cluster.Cluster{Context: "cloud", Role: "provider", Server: server,
		LoginProxyReason: "its address has a path"}}
	if err := p.checkLoginProxy(); err == nil || !strings.Contains(err.Error(), "--remote-server https://") {
		t.Errorf("by the proxy: %v", err)
	}
	p.options.remoteServer = "https://192.0.2.7:6443"
	if err := p.checkLoginProxy(); err != nil {
		t.Errorf("by another address: %v", err)
	}
}

func TestProxyURLFindings(t *testing.T) {
	tunnel := v1alpha1.APIViaTunnel
	for name, row := range map[string]struct {
		hasProxyURL bool
		options     peerOptions
		want        int
	}{
		"no proxy-url":    {false, peerOptions{}, 0},
		"proxy-url":       {true, peerOptions{}, 1},
		"another address": {true, peerOptions{remoteServer: "https://192.0.2.7"}, 0},
		"via the tunnel":  {true, peerOptions{via: &tunnel}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := &peerRun{options: row.options, tunnel: tunnelDecision{mode: v1alpha1.TunnelModeTunnel}, consumer: &cluster.Cluster{},
				provider: &cluster.Cluster{Server: "https://private", HasProxyURL: row.hasProxyURL}}
			if got := p.proxyURLFindings(); len(got) != row.want {
				t.Errorf("%s: %v, want %d findings", name, got, row.want)
			}
		})
	}
}

func TestDesiredTLSServerName_IgnoresLoginProxy(t *testing.T) {
	provider := &cluster.Cluster{TLSServerName: "kube-teleport-proxy-alpn.example", LoginProxyReason: "Teleport"}
	if got := desiredTLSServerName(nil, "https://192.0.2.7", provider); got != "" {
		t.Errorf("got %q", got)
	}
}
