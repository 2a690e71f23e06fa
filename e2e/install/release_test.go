//go:build linux

package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"helm.sh/helm/v3/pkg/releaseutil"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/spillway-dev/spillway/charts"
	"github.com/spillway-dev/spillway/e2e/lab"
)

// buildRelease packages the CLI and the chart as `make release` does, and unpacks the CLI again, so that the tests
// install only from release artifacts.
func (env *testEnv) buildRelease(ctx context.Context) error {
	dir := filepath.Join(env.workDir, "release")
	platform := runtime.GOOS + "/" + runtime.GOARCH
	build := exec.CommandContext(ctx, "go", "run", "./build/release", "--version", env.version, "--out", dir, "--platforms", platform,
		"--program", filepath.Join(env.bin, "spillway"))
	build.Dir = "../.."
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build a release: %w\n%s", err, out)
	}

	archive := fmt.Sprintf("spillway_%s_%s_%s.tar.gz", env.version, runtime.GOOS, runtime.GOARCH)
	env.releaseDir = filepath.Join(env.workDir, "released")
	if err := os.Mkdir(env.releaseDir, 0o755); err != nil {
		return err
	}

	for _, args := range [][]string{{"sha256sum", "--check", "--quiet", "checksums.txt"}, {"tar", "-xzf", archive, "-C", env.releaseDir}} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w\n%s", args, err, out)
		}
	}

	env.chart = filepath.Join(dir, "spillway-"+env.version+".tgz")
	return nil
}

// TestReleaseManifest checks that the release's manifest has what `spillway install` renders for a new cluster.
func TestReleaseManifest(t *testing.T) {
	chart, err := charts.Load()
	if err != nil {
		t.Fatal(err)
	}

	env := &testEnv{version: chart.AppVersion(), workDir: t.TempDir()}
	if env.bin, err = lab.BuildSpillway(t.Context(), os.Stderr); err != nil {
		t.Fatal(err)
	}
	if err := env.buildRelease(t.Context()); err != nil {
		t.Fatal(err)
	}
	if env.lab, err = lab.Up(t.Context(), lab.Options{Clusters: []lab.ClusterOptions{{Name: homeName}}}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := env.lab.Down(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	install := exec.CommandContext(t.Context(), env.cli(), "install", "--context", homeName, "--kubeconfig", env.lab.Kubeconfig(),
		"--dry-run", "--skip-preflight", "-o", "yaml")
	install.Stderr = t.Output()
	rendered, renderErr := install.Output()
	released, readErr := os.ReadFile(strings.TrimSuffix(env.chart, ".tgz") + ".yaml")
	if err := errors.Join(renderErr, readErr); err != nil {
		t.Fatal(err)
	}

	want := objectsOf(t, rendered)
	got := objectsOf(t, released)

	// The CLI marks the namespace as its own, for `spillway uninstall`.
	namespace := want["Namespace /"+lab.SpillwayNamespace].Object
	unstructured.RemoveNestedField(namespace, "metadata", "annotations")
	unstructured.RemoveNestedField(namespace, "metadata", "labels", "app.kubernetes.io/managed-by")
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-spillway install +release manifest:\n%s", diff)
	}
	if n := bytes.Count(released, []byte("--http-access=Authorized")); n != 2 {
		t.Errorf("%d workloads require credentials for /metrics, want the controller and the agents", n)
	}
}

// objectsOf parses a manifest. The keys have the form "Kind namespace/name".
func objectsOf(t *testing.T, manifest []byte) map[string]unstructured.Unstructured {
	t.Helper()
	objects := map[string]unstructured.Unstructured{}
	for _, text := range releaseutil.SplitManifests(string(manifest)) {
		var o unstructured.Unstructured
		if err := yaml.Unmarshal([]byte(text), &o.Object); err != nil {
			t.Fatal(err)
		}
		if o.GetKind() != "" {
			objects[o.GetKind()+" "+o.GetNamespace()+"/"+o.GetName()] = o
		}
	}

	return objects
}
