//go:build linux

package main

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spillway-dev/spillway/e2e/demo/compile"
)

// maxCompiledTwice limits the packages that are compiled once for a module and again for Kubernetes.
const maxCompiledTwice = 50

// If Spillway and Kubernetes use the same versions of shared dependencies, Go compiles them once and the first pod runs
// minutes earlier. The same applies to the separate modules for metrics-server, the pod networks and our tools.
func TestShared_LibrariesAreCompiledOnce(t *testing.T) {
	spillway := listDeps(t, "../..", "./cmd/spillway", "./cmd/spillwayd", "./e2e/demo")
	kubernetes := listDeps(t, "../lab/binaries", "go.etcd.io/etcd/server/v3", "sigs.k8s.io/kwok/cmd/kwok", "k8s.io/kubernetes/cmd/kubectl",
		"k8s.io/kubernetes/cmd/kube-apiserver", "k8s.io/kubernetes/cmd/kube-controller-manager", "k8s.io/kubernetes/cmd/kube-scheduler")
	metrics := listDeps(t, "../lab/binaries/metrics", "sigs.k8s.io/metrics-server/cmd/metrics-server")
	for module, pair := range map[string][2]map[string]packageInfo{
		"go.mod":                           {spillway, kubernetes},
		"e2e/lab/binaries/metrics/go.mod":  {metrics, kubernetes},
		"e2e/lab/binaries/networks/go.mod": {listDeps(t, "../lab/binaries/networks", "./..."), kubernetes},
		"tools/go.mod":                     {listDeps(t, "../../tools", "tool"), kubernetes},
	} {
		t.Run(module, func(t *testing.T) {
			if twice, dirs := compiledTwice(pair[0], pair[1]); len(twice) > maxCompiledTwice {
				t.Errorf("%d packages are compiled twice, %d at most. Take the same version of each of these in %s and in e2e/lab/binaries/go.mod "+
					"(go get MODULE@VERSION), then run go generate ./e2e/lab:\n%s", len(twice), maxCompiledTwice, module,
					strings.Join(dirs, "\n"))
			}
		})
	}
}

func TestCompiledTwice(t *testing.T) {
	ours := map[string]packageInfo{"net": {"net@2", nil}, "client": {"client@1", []string{"net"}},
		"json": {"json@1", nil}, "ours": {"ours", []string{"client"}}}
	theirs := map[string]packageInfo{"net": {"net@1", nil}, "client": {"client@1", []string{"net"}}, "json": {"json@1", nil}}
	twice, dirs := compiledTwice(ours, theirs)
	if !slices.Equal(twice, []string{"client", "net"}) || !slices.Equal(dirs, []string{"net@1, net@2"}) {
		t.Errorf("twice %q because of %q", twice, dirs)
	}
}

// packageInfo is the location and the imports of a package.
type packageInfo struct {
	dir     string // module directory
	imports []string
}

// listDeps returns the given packages and their dependencies, excluding the standard library.
func listDeps(t *testing.T, dir string, packages ...string) map[string]packageInfo {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps",
		"-f", `{{if not .Standard}}{{.ImportPath}} {{.Module.Dir}} {{join .Imports " "}}{{end}}`}, packages...)...)
	list.Dir = filepath.FromSlash(dir)
	list.Env = compile.Environment()

	out, err := list.Output()
	if err != nil {
		t.Fatalf("list packages in %s: %v", dir, err)
	}

	all := map[string]packageInfo{}
	for line := range strings.Lines(string(out)) {
		if fields := strings.Fields(line); len(fields) > 1 {
			all[fields[0]] = packageInfo{fields[1], fields[2:]}
		}
	}
	return all
}

// compiledTwice returns the shared packages that differ between ours and theirs, directly or through an import, and the
// pairs of module directories that cause the difference.
func compiledTwice(ours, theirs map[string]packageInfo) (twice, dirs []string) {
	differs := map[string]bool{}
	var visit func(name string) bool
	visit = func(name string) bool {
		known, ok := differs[name]
		a, inOurs := ours[name]
		b, inTheirs := theirs[name]
		if ok || !inOurs || !inTheirs {
			return known
		}
		if a.dir != b.dir {
			dirs = append(dirs, min(a.dir, b.dir)+", "+max(a.dir, b.dir))
		}

		differs[name] = a.dir != b.dir
		for _, imported := range a.imports {
			differs[name] = visit(imported) || differs[name]
		}
		return differs[name]
	}

	for name := range ours {
		if visit(name) {
			twice = append(twice, name)
		}
	}

	slices.Sort(twice)
	slices.Sort(dirs)
	dirs = slices.Compact(dirs)
	return twice, dirs
}
