//go:build linux

package joined

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/lab"
)

// expectExternalDNSRecord runs the real ExternalDNS once against a cluster, with its in-memory provider. It must create
// a record that contains all strings in want.
func (x *exchange) expectExternalDNSRecord(t *testing.T, cluster string, want ...string) {
	program, err := lab.BuildExternalDNS(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	kubeconfig, err := clientcmd.LoadFromFile(x.lab.Kubeconfig())
	if err != nil {
		t.Fatal(err)
	}

	kubeconfig.CurrentContext = cluster
	config := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*kubeconfig, config); err != nil {
		t.Fatal(err)
	}

	run := exec.CommandContext(t.Context(), program, "--source=crd", "--provider=inmemory", "--inmemory-zone=example.com",
		"--registry=noop", "--once", "--kubeconfig="+config, "--namespace="+x.ns)
	run.Env = os.Environ()
	out, err := run.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", lab.ExternalDNS, err, out)
	}

	for line := range strings.Lines(string(out)) {
		found := strings.Contains(line, "CREATE")
		for _, part := range want {
			found = found && strings.Contains(line, part)
		}
		if found {
			t.Logf("%s", strings.TrimSpace(line))
			return
		}
	}
	t.Errorf("ExternalDNS created no record with %q:\n%s", want, out)
}
