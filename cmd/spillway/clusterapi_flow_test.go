package main

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
)

const kubeconfigSecretPath = "/api/v1/namespaces/fleet/secrets/edge-kubeconfig"

// addClusterAPICluster describes the cluster cloud as the Cluster fleet/edge in home. edit, unless nil, changes the user
// of its kubeconfig.
func (p *pair) addClusterAPICluster(t *testing.T, version string, status map[string]any, edit func(*clientcmdapi.AuthInfo)) {
	t.Helper()
	config, err := clientcmd.LoadFromFile(p.Kubeconfig)
	if err != nil {
		t.Fatal(err)
	}

	config.CurrentContext = "cloud"
	if edit != nil {
		edit(config.AuthInfos["cloud"])
	}

	data, err := clientcmd.Write(*config)
	if err != nil {
		t.Fatal(err)
	}

	p.Home.Put("/apis/cluster.x-k8s.io/"+version+"/namespaces/fleet/clusters/edge",
		clustertest.Stored("fleet", "edge", nil, map[string]any{"status": status}))
	p.Home.Put(kubeconfigSecretPath, clustertest.Stored("fleet", "edge-kubeconfig", nil,
		map[string]any{"apiVersion": "v1", "kind": "Secret", "data": map[string]any{"value": data}}))
}

func TestPeer_RemoteCluster(t *testing.T) {
	for name, row := range map[string]struct {
		version string
		status  map[string]any
	}{
		"v1beta2": {"v1beta2", map[string]any{"initialization": map[string]any{"controlPlaneInitialized": true}}},
		"v1beta1": {"v1beta1", map[string]any{"controlPlaneReady": true}},
		"v1beta1 without a control plane provider": {"v1beta1",
			map[string]any{"conditions": []any{map[string]any{"type": "ControlPlaneInitialized", "status": "True"}}}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.RunControllers(t)
			p.addClusterAPICluster(t, row.version, row.status, nil)
			if out := p.mustRun(t, "peer", "--remote-cluster", "fleet/edge", "-o", "json"); !strings.Contains(out, `"cluster": "fleet/edge"`) {
				t.Errorf("the output does not name the Cluster:\n%s", out)
			}
			if got := p.Peering(t, "home", "edge").Spec; got.ClusterID != "id-cloud" || got.API.Server != p.Cloud.URL {
				t.Errorf("the Peering is for cluster %s at %s", got.ClusterID, got.API.Server)
			}

			// Without a tunnel, doctor fails after it has read both clusters.
			if _, out, _ := p.run(t, "doctor", "--remote-cluster", "fleet/edge", "-o", "json"); !strings.Contains(out, `"cluster": "fleet/edge"`) {
				t.Errorf("doctor did not inspect the provider:\n%s", out)
			}

			out := p.mustRun(t, "unpeer", "--remote-cluster", "fleet/edge")
			if list, err := p.Open(t, "cloud").Peerings.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 0 {
				t.Errorf("the provider has %d Peerings, error %v:\n%s", len(list.Items), err, out)
			}
		})
	}
}

func TestPeer_RemoteClusterRefused(t *testing.T) {
	ready := map[string]any{"controlPlaneReady": true}
	const edge = "--remote-cluster fleet/edge"
	for name, row := range map[string]struct {
		args    string
		prepare func(*testing.T, *pair)
		want    string
	}{
		"an invalid name":            {args: "--remote-cluster a/b/c", want: "not a valid name"},
		"an empty namespace":         {args: "--remote-cluster /edge", want: "not a valid name"},
		"also a context":             {args: edge + " --remote-context cloud", want: "both name the other cluster"},
		"only a management context":  {args: "--management-context home", want: "requires --remote-cluster"},
		"the context's namespace":    {args: "--remote-cluster edge", want: "has no Cluster default/edge"},
		"another management cluster": {args: edge + " --management-context cloud", want: `(context "cloud") has no Cluster fleet/edge`},
		"no permission for Secrets": {edge, func(_ *testing.T, p *pair) { p.Home.Deny("get secrets") },
			"may not read Secret fleet/edge-kubeconfig"},
		"no Secret": {edge, func(_ *testing.T, p *pair) { p.Home.Drop(kubeconfigSecretPath) }, "has no Secret fleet/edge-kubeconfig"},
		"a control plane that is not ready": {edge, func(t *testing.T, p *pair) { p.addClusterAPICluster(t, "v1beta2", nil, nil) },
			"control plane of Cluster fleet/edge is not ready"},
		"an exec plugin": {edge, func(t *testing.T, p *pair) {
			p.addClusterAPICluster(t, "v1beta1", ready, func(user *clientcmdapi.AuthInfo) { user.Exec = &clientcmdapi.ExecConfig{Command: "no-such-plugin"} })
		}, "has an exec plugin"},
		"no Spillway in the provider": {edge, func(_ *testing.T, p *pair) { p.Cloud.NoCRDs = true },
			"clusterctl get kubeconfig edge -n fleet --kubeconfig-context home > fleet-edge.kubeconfig && spillway install --kubeconfig fleet-edge.kubeconfig"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.addClusterAPICluster(t, "v1beta1", ready, nil)
			if row.prepare != nil {
				row.prepare(t, p)
			}
			code, _, errs := p.run(t, strings.Fields("peer "+row.args)...)
			if code == 0 || !strings.Contains(errs, row.want) {
				t.Errorf("exit %d, want an error with %q:\n%s", code, row.want, errs)
			}
		})
	}
}
