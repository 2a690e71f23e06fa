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
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

const module = "github.com/spillway-dev/spillway/"

// privilegedTag enables the tests outside e2e that need root.
const privilegedTag = "-tags=privileged"

// compiled compiles the tests of the packages, and gives the parts of which a test is to be run. Nothing runs meanwhile: it keeps all cores busy.
func (r *runner) compiled(ctx context.Context, packages []testPackage) ([]testPackage, error) {
	parts := map[string][]*testPackage{}
	packages = slices.Clone(packages)
	for i, p := range packages {
		parts[p.path] = append(parts[p.path], &packages[i])
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(2) // linking is the most of it, and that takes little more than one core
	g.Go(func() error { return r.buildTranslator(ctx) })
	for _, ofOne := range parts {
		g.Go(func() error { return r.compile(ctx, ofOne) })
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(packages, func(p testPackage) bool { return len(p.tests) == 0 }), nil
}

// listed are the packages with tests, and what each needs.
func listed(ctx context.Context, patterns []string) ([]testPackage, error) {
	cmd := exec.CommandContext(ctx, "go", append([]string{"list", privilegedTag, "-json=ImportPath,Dir,GoFiles,TestGoFiles,XTestGoFiles"}, patterns...)...)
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
		n, err := needsOf(p.Dir, append(p.GoFiles, tests...))
		if errors.Is(err, errNoLab) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("package %s: %w", path, err)
		}
		for _, part := range n {
			all = append(all, testPackage{path: path, folder: p.Dir, needs: part})
		}
	}
}

// compile links the tests of a package, and notes in its parts which are to be run. vet has a step of its own, and nobody
// debugs these programs. The long form looks for data races in the tests themselves too: the detector makes them cost several times as
// much, and what they test runs without it in any case.
func (r *runner) compile(ctx context.Context, parts []*testPackage) error {
	p := parts[0]
	binary := filepath.Join(r.work, strings.ReplaceAll(p.path, "/", "-")+".test")
	args := []string{"test", "-c", "-vet=off", privilegedTag, gobuild.QuickLink, "-o", binary}
	if r.long {
		args = append(args, "-race")
	}
	cmd := exec.CommandContext(ctx, "go", append(args, ".")...)
	cmd.Dir, cmd.Env = p.folder, gobuild.Env(r.long)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compile the tests of %s: %w\n%s", p.path, err, out)
	}
	list := exec.CommandContext(ctx, binary, "-test.list", "^Test")
	list.Dir = p.folder
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("list the tests of %s: %w", p.path, err)
	}
	for _, part := range parts {
		part.binary = binary
		if part.tests, err = part.choose(strings.Fields(string(out)), r.run); err != nil {
			return err
		}
	}
	return nil
}

// translator is Go's test2json.
func (r *runner) translator() string { return filepath.Join(r.work, "test2json") }

// buildTranslator builds it with our flags: `go tool` would compile all that it imports once more.
func (r *runner) buildTranslator(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "go", "build", gobuild.QuickLink, "-o", r.translator(), "cmd/test2json")
	cmd.Env = gobuild.Env(false)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build test2json: %w\n%s", err, out)
	}
	return nil
}
