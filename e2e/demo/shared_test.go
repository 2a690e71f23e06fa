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

// twiceAtMost is how many packages may be compiled for one module and once more for Kubernetes.
const twiceAtMost = 50

// TestShared_LibrariesAreCompiledOnce: the first pod runs minutes earlier when Spillway and the programs of Kubernetes have the same
// versions of what both import, since Go then compiles it once. metrics-server, the pod networks and our tools have modules of their own.
func TestShared_LibrariesAreCompiledOnce(t *testing.T) {
	spillway := sources(t, "../..", "./cmd/spillway", "./cmd/spillwayd", "./e2e/demo")
	kubernetes := sources(t, "../lab/binaries", "go.etcd.io/etcd/server/v3", "sigs.k8s.io/kwok/cmd/kwok", "k8s.io/kubernetes/cmd/kubectl",
		"k8s.io/kubernetes/cmd/kube-apiserver", "k8s.io/kubernetes/cmd/kube-controller-manager", "k8s.io/kubernetes/cmd/kube-scheduler")
	metrics := sources(t, "../lab/binaries/metrics", "sigs.k8s.io/metrics-server/cmd/metrics-server")
	for module, pair := range map[string][2]map[string]source{
		"go.mod":                           {spillway, kubernetes},
		"e2e/lab/binaries/metrics/go.mod":  {metrics, kubernetes},
		"e2e/lab/binaries/networks/go.mod": {sources(t, "../lab/binaries/networks", "./..."), kubernetes},
		"tools/go.mod":                     {sources(t, "../../tools", "tool"), kubernetes},
	} {
		if twice, folders := compiledTwice(pair[0], pair[1]); len(twice) > twiceAtMost {
			t.Errorf("%d packages are compiled twice, %d at most. Take the same version of each of these in %s and in e2e/lab/binaries/go.mod "+
				"(go get MODULE@VERSION), then run go generate ./e2e/lab:\n%s", len(twice), twiceAtMost, module, strings.Join(folders, "\n"))
		}
	}
}

func TestCompiledTwice(t *testing.T) {
	ours := map[string]source{"net": {"net@2", nil}, "client": {"client@1", []string{"net"}}, "json": {"json@1", nil}, "ours": {"ours", []string{"client"}}}
	theirs := map[string]source{"net": {"net@1", nil}, "client": {"client@1", []string{"net"}}, "json": {"json@1", nil}}
	twice, folders := compiledTwice(ours, theirs)
	if !slices.Equal(twice, []string{"client", "net"}) || !slices.Equal(folders, []string{"net@1, net@2"}) {
		t.Errorf("twice %q because of %q", twice, folders)
	}
}

// source is where a package comes from, and what it imports.
type source struct {
	dir     string // of its module
	imports []string
}

// sources lists all packages that these consist of, but for Go's own.
func sources(t *testing.T, dir string, packages ...string) map[string]source {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-deps",
		"-f", `{{if not .Standard}}{{.ImportPath}} {{.Module.Dir}} {{join .Imports " "}}{{end}}`}, packages...)...)
	list.Dir, list.Env = filepath.FromSlash(dir), compile.Environment()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("list packages in %s: %v", dir, err)
	}
	all := map[string]source{}
	for line := range strings.Lines(string(out)) {
		if words := strings.Fields(line); len(words) > 1 {
			all[words[0]] = source{words[1], words[2:]}
		}
	}
	return all
}

// compiledTwice lists the packages of both sides that are not the same, or import one that is not, and the pairs of folders that are to
// blame.
func compiledTwice(ours, theirs map[string]source) (twice, folders []string) {
	differs := map[string]bool{}
	var look func(name string) bool
	look = func(name string) bool {
		known, ok := differs[name]
		a, here := ours[name]
		b, there := theirs[name]
		if ok || !here || !there {
			return known
		}
		if a.dir != b.dir {
			folders = append(folders, min(a.dir, b.dir)+", "+max(a.dir, b.dir))
		}
		differs[name] = a.dir != b.dir
		for _, imported := range a.imports {
			differs[name] = look(imported) || differs[name]
		}
		return differs[name]
	}
	for name := range ours {
		if look(name) {
			twice = append(twice, name)
		}
	}
	slices.Sort(twice)
	slices.Sort(folders)
	folders = slices.Compact(folders)
	return twice, folders
}
