//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

const module = "github.com/spillway-dev/spillway/"

// privilegedTag enables the tests outside e2e that need root.
const privilegedTag = "-tags=privileged"

// compileAll compiles the test binaries of the packages that have a test to run, and returns those packages. It finishes
// before any test starts, because it keeps all cores busy.
func (r *runner) compileAll(ctx context.Context, packages []testPackage) (_ []testPackage, err error) {
	packages = slices.Clone(packages)
	for i, p := range packages {
		if packages[i].tests, err = p.selectTests(p.tests, r.run); err != nil {
			return nil, err
		}
	}

	packages = slices.DeleteFunc(packages, func(p testPackage) bool { return len(p.tests) == 0 })
	parts := map[string][]*testPackage{}
	for i, p := range packages {
		parts[p.path] = append(parts[p.path], &packages[i])
	}

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(2) // linking dominates, and uses little more than one core
	g.Go(func() error { return r.buildTest2JSON(ctx) })
	for _, packageParts := range parts {
		g.Go(func() error { return r.compile(ctx, packageParts) })
	}
	return packages, g.Wait()
}

// listPackages returns the packages that have tests and declare their requirements.
func listPackages(ctx context.Context, patterns []string) ([]testPackage, error) {
	cmd := exec.CommandContext(ctx, "go",
		append([]string{"list", privilegedTag, "-json=ImportPath,Dir,GoFiles,TestGoFiles,XTestGoFiles"}, patterns...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages %s: %w", strings.Join(patterns, " "), err)
	}

	var all []testPackage
	for decoder := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p struct {
			ImportPath, Dir                    string
			GoFiles, TestGoFiles, XTestGoFiles []string
		}
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, fmt.Errorf("read the list of packages: %w", err)
		}

		tests := append(p.TestGoFiles, p.XTestGoFiles...)
		path := strings.TrimPrefix(p.ImportPath, module)
		if len(tests) == 0 {
			continue
		}

		n, err := readRequirements(p.Dir, append(p.GoFiles, tests...))
		if errors.Is(err, errNoRequirements) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("package %s: %w", path, err)
		}

		names, err := scenarioTests(path, p.Dir, tests)
		if err != nil {
			return nil, fmt.Errorf("package %s: %w", path, err)
		}

		for _, part := range n {
			all = append(all, testPackage{path: path, dir: p.Dir, tests: names, requirements: part})
		}
	}
}

// scenarioTests returns the tests in a package's files. Outside e2e, it omits those that do not need privilegedTag,
// because `make test-unit` runs them.
func scenarioTests(path, dir string, files []string) (names []string, err error) {
	privileged := regexp.MustCompile(`(?m)^//go:build .*\bprivileged\b`)
	test := regexp.MustCompile(`(?m)^func (Test\w*)\(\w* ?\*testing\.T\)`)
	for _, name := range files {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(path, "e2e/") && !privileged.Match(text) {
			continue
		}

		for _, match := range test.FindAllSubmatch(text, -1) {
			names = append(names, string(match[1]))
		}
	}

	return names, nil
}

// compile builds the test binary for the parts of a package. It skips vet, which runs
// separately, and debug information. Only the long form enables the race detector: it makes the tests several times as
// expensive, and the programs under test run without it anyway.
func (r *runner) compile(ctx context.Context, parts []*testPackage) error {
	p := parts[0]
	name := strings.ReplaceAll(p.path, "/", "-")
	args := []string{"test", "-c", "-vet=off", privilegedTag, gobuild.StripFlag}
	if r.long {
		name = name + "-race"
		args = append(args, "-race")
	}

	binary := filepath.Join(r.work, name+".test")
	cmd := exec.CommandContext(ctx, "go", append(args, "-o", binary, ".")...)
	cmd.Dir = p.dir
	cmd.Env = gobuild.Env(r.long)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compile the tests of %s: %w\n%s", p.path, err, out)
	}

	for _, part := range parts {
		part.binary = binary
	}
	return nil
}

// test2jsonPath returns the path of the test2json binary.
func (r *runner) test2jsonPath() string { return filepath.Join(r.work, "test2json") }

// buildTest2JSON builds test2json with our build flags. `go tool` would recompile all of its dependencies.
func (r *runner) buildTest2JSON(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "go", "build", gobuild.StripFlag, "-o", r.test2jsonPath(), "cmd/test2json")
	cmd.Env = gobuild.Env(false)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build test2json: %w\n%s", err, out)
	}
	return nil
}
