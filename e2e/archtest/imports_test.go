package archtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/spillway-dev/spillway"

// forbiddenImport returns why a component must not import a package from outside the module, or "" if it may.
func forbiddenImport(componentPath, imported string) string {
	switch {
	case componentPath == "reflector/translate" && isUnder(imported, "k8s.io/client-go"):
		return "translate is pure and has no client; take plain objects"
	case componentPath == "reflector/translate" && isUnder(imported, "go.uber.org/zap"):
		return "translate is pure and has no logger; return a message to the caller"
	case componentPath == "peering/network" && isUnder(imported, "k8s.io/client-go"):
		return "network is pure and has no client; take plain objects"
	case componentPath == "tunnel" && (isUnder(imported, "k8s.io") || isUnder(imported, "sigs.k8s.io")):
		return "tunnel does not depend on Kubernetes; pass it netip values"
	case imported == "log", imported == "log/slog", isUnder(imported, "github.com/sirupsen/logrus"):
		return "zap is the only logger; zap.NewStdLog returns a *log.Logger for libraries that need one"
	case isUnder(imported, "k8s.io/klog") && !isUnder(componentPath, "cmd") && !isUnder(componentPath, "e2e"):
		return "zap is the only logger; only cmd redirects klog to it"
	}

	return ""
}

// pkg is the output of `go list -json` for one package.
type pkg struct {
	ImportPath, Name                   string
	Imports, TestImports, XTestImports []string
	Deps                               []string // of Imports, transitive
}

func TestImports_FollowTheTable(t *testing.T) {
	for _, violation := range importViolations(listPackages(t)) {
		t.Error(violation)
	}
}

// TestImports_ViolationsGiveTheReason shows that the check above can fail.
func TestImports_ViolationsGiveTheReason(t *testing.T) {
	for name, row := range map[string]struct {
		from string
		pkg  pkg
		want string // part of the only violation; empty: none
	}{
		"allowed import":                {"provider", pkg{Imports: modulePaths("reflector")}, ""},
		"within a component":            {"provider/capacity", pkg{Imports: modulePaths("provider/quota")}, ""},
		"client is part of the API":     {"peering", pkg{Imports: modulePaths("peering/v1alpha1/client")}, ""},
		"e2e imports anything":          {"e2e/scenarios", pkg{Imports: modulePaths("reflector/translate", "cmd/spillway/peer")}, ""},
		"import in the wrong direction": {"reflector", pkg{Imports: modulePaths("provider")}, "reflector must not import provider"},
		"import that skips a layer": {"provider", pkg{Imports: modulePaths("reflector/translate")},
			"provider must not import reflector/translate"},
		"translate imports only the API":   {"reflector/translate", pkg{Imports: modulePaths("internal/runtime/informer")}, "translate is pure"},
		"directory outside the table":      {"util", pkg{}, "util is in no component"},
		"no package imports cmd":           {"peering", pkg{Imports: modulePaths("cmd/spillway")}, "nothing imports cmd"},
		"no package imports e2e":           {"peering", pkg{Imports: modulePaths("e2e/lab")}, "nothing imports e2e"},
		"command imports a shared package": {"cmd/spillway/doctor", pkg{Imports: modulePaths("cmd/spillway/peerings")}, ""},
		"command imports another":          {"cmd/spillway/doctor", pkg{Imports: modulePaths("cmd/spillway/bench")}, ""},
		"console imports cluster": {"cmd/spillway/console", pkg{Imports: modulePaths("cmd/spillway/cluster")},
			"does not access clusters"},
		"program imports another":   {"cmd/spillwayd", pkg{Imports: modulePaths("cmd/spillway/console")}, "nothing imports cmd"},
		"not even tests import e2e": {"peering", pkg{TestImports: modulePaths("e2e/lab")}, "nothing imports e2e"},
		"a client in network":       {"peering/network", pkg{Imports: []string{"k8s.io/client-go/rest"}}, "has no client"},
		"tenant imports link":       {"peering/tenant", pkg{Imports: modulePaths("peering/link")}, "never connects to the consumer"},
		"a client in translate":     {"reflector/translate", pkg{Imports: []string{"k8s.io/client-go/kubernetes"}}, "has no client"},
		"Kubernetes in tunnel":      {"tunnel", pkg{Imports: []string{"k8s.io/api/core/v1"}}, "does not depend on Kubernetes"},
		"a second logger":           {"provider", pkg{Imports: []string{"log"}}, "zap is the only logger"},
		"klog outside cmd":          {"provider", pkg{Imports: []string{"k8s.io/klog/v2"}}, "zap is the only logger"},
		"klog in cmd":               {"cmd/spillwayd", pkg{Imports: []string{"k8s.io/klog/v2"}}, ""},
		"transitive controller-runtime": {"provider", pkg{Deps: []string{"sigs.k8s.io/controller-runtime/pkg/client"}},
			"controller-runtime"},
	} {
		t.Run(name, func(t *testing.T) {
			row.pkg.ImportPath = module + "/" + row.from
			expectOne(t, importViolations([]pkg{row.pkg}), row.want)
		})
	}
}

// importViolations returns one message for each import that violates the table.
func importViolations(packages []pkg) []string {
	var violations []string
	for _, p := range packages {
		from := strings.TrimPrefix(p.ImportPath, module+"/")
		violations = append(violations, internalImportViolations(from, p)...)
		if slices.ContainsFunc(p.Deps, func(dep string) bool { return isUnder(dep, "sigs.k8s.io/controller-runtime") }) {
			violations = append(violations, fmt.Sprintf(
				"%s depends on sigs.k8s.io/controller-runtime: Spillway has one informer stack, client-go's; `go list -deps` shows the import chain", from))
		}

		for _, imported := range p.Imports {
			if reason := forbiddenImport(componentOf(from).path, imported); reason != "" {
				violations = append(violations, fmt.Sprintf("%s must not import %s: %s", from, imported, reason))
			}
		}
	}

	return violations
}

// internalImportViolations checks imports between packages of this module.
func internalImportViolations(from string, p pkg) []string {
	own := componentOf(from)
	if own.path == "" {
		return []string{fmt.Sprintf("%s is in no component: put the package below one of the directories of the import table, "+
			"or, if it is a new component, give it a row in components() and in docs/develop/architecture.md", from)}
	}

	var violations []string
	for _, imported := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
		to, ok := strings.CutPrefix(imported, module+"/")
		if !ok || isUnder(from, "e2e") {
			continue
		}
		for _, last := range []string{"cmd", "e2e"} {
			if isUnder(to, last) && !sameProgram(from, to) {
				violations = append(violations, fmt.Sprintf("%s must not import %s: nothing imports %s", from, to, last))
			}
		}
	}

	for _, imported := range p.Imports {
		to, ok := strings.CutPrefix(imported, module+"/")
		if !ok || (isUnder(to, "cmd") && !sameProgram(from, to)) || isUnder(to, "e2e") || isUnder(from, "e2e") {
			continue
		}
		if target := componentOf(to).path; target != own.path && !slices.Contains(own.mayImport, target) {
			violations = append(violations, fmt.Sprintf("%s must not import %s: %s", from, to, own.reason))
		}
	}

	return violations
}

// sameProgram reports whether both packages belong to one program of cmd.
func sameProgram(a, b string) bool {
	x := strings.Split(a, "/")
	y := strings.Split(b, "/")
	return len(x) > 1 && len(y) > 1 && x[0] == "cmd" && slices.Equal(x[:2], y[:2])
}

// componentOf returns the closest component above path, or the zero component.
func componentOf(path string) component {
	if isUnder(path, "e2e") {
		return component{path: "e2e"}
	}
	var closest component
	for _, r := range components() {
		if isUnder(path, r.path) && len(r.path) > len(closest.path) {
			closest = r
		}
	}
	return closest
}

// isUnder reports whether path is dir or below it.
func isUnder(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+"/")
}

func modulePaths(paths ...string) []string {
	out := make([]string, len(paths))
	for i, path := range paths {
		out[i] = module + "/" + path
	}
	return out
}

// listPackages asks the go command for every package of this module.
func listPackages(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-e", "-tags=privileged",
		"-json=ImportPath,Name,Imports,TestImports,XTestImports,Deps", "./...")

	// all packages, also on macOS
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOOS=linux")
	var stderr strings.Builder
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("list the packages of %s: %v\n%s", module, err, stderr.String())
	}

	var packages []pkg
	for decoder := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			return packages
		} else if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
}

// expectOne fails unless there is exactly one violation and it contains want, or none if want is empty.
func expectOne(t *testing.T, violations []string, want string) {
	t.Helper()
	switch {
	case want == "" && len(violations) > 0:
		t.Errorf("violations %q, want none", violations)
	case want != "" && (len(violations) != 1 || !strings.Contains(violations[0], want)):
		t.Errorf("violations %q, want one with %q", violations, want)
	}
}

// TestPublicPackages compares the importable packages with the table in architecture.md, which must not grow.
func TestPublicPackages(t *testing.T) {
	const released = 51
	page, err := os.ReadFile(root + "/docs/develop/architecture.md")
	if err != nil {
		t.Fatal(err)
	}

	count := 0
	for _, p := range listPackages(t) {
		dir := strings.TrimPrefix(p.ImportPath, module+"/")
		if p.Name == "main" || slices.Contains(strings.Split(dir, "/"), "internal") || isUnder(dir, "e2e") || isUnder(dir, "build") {
			continue
		}
		count++
		if !strings.Contains(string(page), "](../../"+dir+")") {
			t.Errorf("%s is not in the table of public packages: new packages go under internal", dir)
		}
	}

	if count != released {
		t.Errorf("there are %d public packages, and %d are released: new packages go under internal", count, released)
	}
}
