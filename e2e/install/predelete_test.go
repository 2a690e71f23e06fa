//go:build linux

package install

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/action"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	"k8s.io/utils/ptr"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// helmUninstall does what `helm uninstall` does in a cluster, and returns the log of a hook that failed.
func (env *testEnv) helmUninstall(t *testing.T, s *testCluster) (hookLog string, err error) {
	t.Helper()
	flags := genericclioptions.NewConfigFlags(false)
	flags.KubeConfig = ptr.To(env.lab.Kubeconfig())
	flags.Context = ptr.To(s.Name())
	flags.Namespace = ptr.To(lab.SpillwayNamespace)
	flags.CacheDir = ptr.To(t.TempDir())

	var config action.Configuration
	if err := config.Init(flags, lab.SpillwayNamespace, "secret", func(string, ...any) {}); err != nil {
		t.Fatal(err)
	}

	var log bytes.Buffer
	config.SetHookOutputFunc(func(_, _, _ string) io.Writer { return &log })
	uninstall := action.NewUninstall(&config)
	uninstall.Timeout = waitTimeout
	_, err = uninstall.Run(charts.ReleaseName)
	return log.String(), err
}

// helmRefuses checks that the pre-delete hook stops helm uninstall in a peered cluster and names the Peering. Home's
// release is left as it is, with the failed Job, for spillway uninstall to handle. Away's is restored as the hook
// advises.
func (env *testEnv) helmRefuses(t *testing.T) {
	for s, peering := range map[*testCluster]string{env.home: awayName, env.away: homeName} {
		log, err := env.helmUninstall(t, s)
		if err == nil || !strings.Contains(log, "has Peerings: "+peering) {
			t.Fatalf("helm uninstall in %s: error %v, and the hook says:\n%s", s.Name(), err, log)
		}
	}

	env.spillway(t, "upgrade", "--force", "--chart", env.chart, "--context", awayName)
	if status := env.mustKubectl(t, "--context", awayName, "-n", lab.SpillwayNamespace, "get", "secrets", "-l",
		"owner=helm,status=deployed", "-o", "name"); !strings.Contains(status, "secret/") {
		t.Error("no revision of the release is deployed after spillway upgrade --force")
	}
}
