package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/client-go/rest"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// A pod without a kubeconfig uses its service account.
func TestInClusterKubeconfig(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("t"), 0o600); err != nil {
		t.Fatal(err)
	}

	raw := inClusterKubeconfig(func() (*rest.Config, error) {
		return &rest.Config{Host: "https://10.96.0.1:443", BearerTokenFile: token, TLSClientConfig: rest.TLSClientConfig{CAFile: ""}}, nil
	})
	c, err := OpenContext(raw, KubeconfigRef{}, "cluster")
	if err != nil || c.Server != "https://10.96.0.1:443" || c.Config.BearerTokenFile != token {
		t.Errorf("%+v, %v", c, err)
	}
	if inClusterKubeconfig(func() (*rest.Config, error) { return nil, errors.New("not in a pod") }) != nil {
		t.Error("got a kubeconfig outside a pod")
	}
}

func TestDetectLoginProxy(t *testing.T) {
	for server, want := range map[string]bool{
		"https://rancher.example/k8s/clusters/c-m-1": true, "https://192.0.2.1:6443": false, "https://192.0.2.1:6443/": false,
	} {
		t.Run(server, func(t *testing.T) {
			if got := detectLoginProxy(&clientcmdapi.Cluster{Server: server}) != ""; got != want {
				t.Errorf("%s: %v", server, got)
			}
		})
	}

	if detectLoginProxy(&clientcmdapi.Cluster{Server: "https://teleport.example:443",
		TLSServerName: "kube-teleport-proxy-alpn.teleport.example"}) == "" {
		t.Error("Teleport is not recognized")
	}
	if why := detectLoginProxy(&clientcmdapi.Cluster{Server: "https://192.0.2.1",
		TLSServerName: "api.internal.shop.k8s.local"}); why != "" {
		t.Errorf("kops is mistaken for a login proxy: %s", why)
	}
}
