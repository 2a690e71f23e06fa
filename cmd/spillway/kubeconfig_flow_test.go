package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/spillway-dev/spillway/cmd/spillway/clustertest"
	"github.com/spillway-dev/spillway/cmd/spillway/console"
)

func (p *pair) editKubeconfig(t *testing.T, edit func(*clientcmdapi.Config)) {
	t.Helper()
	config, err := clientcmd.LoadFromFile(p.Kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	edit(config)
	if err := clientcmd.WriteToFile(*config, p.Kubeconfig); err != nil {
		t.Fatal(err)
	}
}

// A kops kubeconfig has a load balancer's address as the server, and a tls-server-name from the API server's
// certificate.
func TestPeer_TLSServerName(t *testing.T) {
	p := newPair(t)
	p.RunControllers(t)
	name := p.Cloud.Certificate().DNSNames[0]
	p.editKubeconfig(t, func(config *clientcmdapi.Config) { config.Clusters["cloud"].TLSServerName = name })

	for _, args := range [][]string{
		{"--remote-context", "cloud"},
		{"--remote-context", "cloud", "--remote-server", "https://api.cloud.invalid"},
		// this context has no tls-server-name, so the existing one is kept
		{"--remote-context", "Cloud_2", "--name", "cloud"},
	} {
		p.mustRun(t, append([]string{"peer"}, args...)...)
		if got := p.Peering(t, "home", "cloud").Spec.API.TLSServerName; got != name {
			t.Errorf("peer %q: tlsServerName is %q, want %q", args, got, name)
		}
	}
}

// All minikube profiles share one CA file, and pods reach the API server at a different address than the user does.
func TestUnpeer_FindsProviderByCAFile(t *testing.T) {
	for name, path := range map[string]func(dir string) string{
		"absolute path": func(dir string) string { return filepath.Join(dir, "ca.crt") },
		"relative path": func(string) string { return "ca.crt" },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			p.RunControllers(t)
			dir := filepath.Dir(p.Kubeconfig)
			p.editKubeconfig(t, func(config *clientcmdapi.Config) {
				if err := os.WriteFile(filepath.Join(dir, "ca.crt"), config.Clusters["cloud"].CertificateAuthorityData, 0o600); err != nil {
					t.Fatal(err)
				}

				stopped := clustertest.NewServer(t, "id-stopped")
				stopped.Close()
				config.Clusters["dead"].Server = stopped.URL
				config.Contexts["A-stopped"] = config.Contexts["dead"] // sorts first, so it is tried first

				for _, cluster := range config.Clusters {
					cluster.CertificateAuthority = path(dir)
					cluster.CertificateAuthorityData = nil
				}
			})

			p.mustRun(t, "peer", "--remote-context", "cloud", "--remote-server", "https://api.cloud.invalid")
			out := p.mustRun(t, "unpeer", "cloud")
			if list, err := p.Open(t, "cloud").Peerings.List(t.Context(), metav1.ListOptions{}); err != nil || len(list.Items) != 0 {
				t.Errorf("the provider has %d Peerings, error %v:\n%s", len(list.Items), err, out)
			}
			if !strings.Contains(out, "nothing is left") {
				t.Errorf("unpeer output:\n%s", out)
			}
		})
	}
}

// Suggested commands repeat --context and --kubeconfig, in text, in errors and in JSON.
func TestSuggestedCommands_RepeatClusterFlags(t *testing.T) {
	p := newPair(t)
	flags := " --context cloud --kubeconfig " + p.Kubeconfig
	for command, want := range map[string]string{
		"status":              "spillway peer" + flags + " --remote-context OTHER",
		"cordon west":         "spillway peer" + flags + " --remote-context OTHER",
		"cordon west -o json": `"action": "Create one with: spillway peer` + flags,
		"migrate list":        "spillway migrate deployment/NAME --to PEER" + flags,
	} {
		t.Run(command, func(t *testing.T) {
			var out strings.Builder
			run(t.Context(), strings.Fields("spillway "+command+flags), console.Terminal{Out: &out, Err: &out})
			if !strings.Contains(out.String(), want) {
				t.Errorf("%s: output lacks %q:\n%s", command, want, &out)
			}
		})
	}
}
