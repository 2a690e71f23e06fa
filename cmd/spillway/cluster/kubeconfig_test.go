package cluster

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

func TestSameServer(t *testing.T) {
	for _, test := range []struct {
		a, b string
		same bool
	}{
		{"https://a:6443", "https://a:6443/", true},
		{"https://a", "https://A:443", true},
		{"https://a:6443", "https://a:6444", false},
		{"https://a/k8s/1", "https://a/k8s/2", false},
		{"", "https://a", false},
	} {
		t.Run(test.a+" "+test.b, func(t *testing.T) {
			if got := SameServer(test.a, test.b); got != test.same {
				t.Errorf("SameServer(%q, %q) = %v", test.a, test.b, got)
			}
		})
	}
}

func TestContextsOf(t *testing.T) {
	bundle := func(certificates ...string) (text []byte) {
		for _, c := range certificates {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte(c)})...)
		}
		return text
	}

	file := filepath.Join(t.TempDir(), "ca.crt")
	if err := os.WriteFile(file, bundle("file"), 0o600); err != nil {
		t.Fatal(err)
	}

	raw := clientcmdapi.NewConfig()
	raw.Clusters = map[string]*clientcmdapi.Cluster{
		"inline":    {Server: "https://inline", CertificateAuthorityData: bundle("inline")},
		"file":      {Server: "https://file", CertificateAuthority: file},
		"no-file":   {Server: "https://no-file", CertificateAuthority: file + ".missing"},
		"profile-1": {Server: "https://profile-1", CertificateAuthorityData: bundle("shared")},
		"profile-2": {Server: "https://profile-2", CertificateAuthorityData: bundle("shared")},
		"bastion-1": {Server: "https://private", CertificateAuthorityData: bundle("one")},
		"bastion-2": {Server: "https://private", CertificateAuthorityData: bundle("two")},
	}

	for name := range raw.Clusters {
		raw.Contexts[name] = &clientcmdapi.Context{Cluster: name}
	}

	raw.Contexts["broken"] = &clientcmdapi.Context{Cluster: "missing"}
	for name, row := range map[string]struct {
		server string
		ca     []byte
		want   []string
	}{
		"an inline CA":                   {"https://inside", bundle("inline"), []string{"inline"}},
		"a CA in a file":                 {"https://inside", bundle("file"), []string{"file"}},
		"a bundle with more CAs":         {"https://inside", bundle("other", "inline"), []string{"inline"}},
		"no CA":                          {"https://inside", nil, nil},
		"a shared CA":                    {"https://inside", bundle("shared"), nil},
		"a shared CA and a known server": {"https://profile-2", bundle("shared"), []string{"profile-2"}},
		"a shared server URL":            {"https://private", bundle("two"), []string{"bastion-2", "bastion-1"}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(row.want, ContextsOf(raw, row.server, row.ca)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		})
	}
}
