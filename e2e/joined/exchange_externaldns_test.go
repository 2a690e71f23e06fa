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

// readByExternalDNS has ExternalDNS itself read the records of a cluster, once, for a provider in its memory. It is to make the record that has all
// these words.
func (x *exchange) readByExternalDNS(t *testing.T, cluster string, words ...string) {
	program, err := lab.BuildExternalDNS(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	access, err := clientcmd.LoadFromFile(x.lab.Kubeconfig())
	if err != nil {
		t.Fatal(err)
	}
	access.CurrentContext = cluster
	config := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*access, config); err != nil {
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
		for _, word := range words {
			found = found && strings.Contains(line, word)
		}
		if found {
			t.Logf("%s", strings.TrimSpace(line))
			return
		}
	}
	t.Errorf("it makes no record with %q:\n%s", words, out)
}
