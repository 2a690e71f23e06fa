//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/spillway-dev/spillway/e2e/demo/compile"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

// kubectl is the name of both the command and the lab's binary.
const kubectl = "kubectl"

func (d *demo) binPath(name string) string { return filepath.Join(d.root, "bin", name) }

// unbuiltBinaries returns the named lab binaries that are not compiled yet. The lab prints a line before it starts a
// build, which is the cue to cancel that build.
func unbuiltBinaries(ctx context.Context, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		_, err := lab.Binary(ctx, name, &lineWriter{onLine: func(string) { stop() }})
		return err == nil
	})
}

// build builds the binaries for the first stage. The Kubernetes binaries are compiled once and cached across checkouts.
func (d *demo) build(ctx context.Context, realNodes bool) error {
	report := func(line string) { d.out.line("%s", d.out.dim(line)) }
	if !d.prebuilt {
		if err := d.buildBinary(ctx, "lab", "./e2e/lab/cmd/lab"); err != nil {
			return err
		}
	}

	need := unbuiltBinaries(ctx, append(lab.BinaryNames(realNodes), kubectl))
	if err := d.precompile(ctx, need, report); err != nil {
		return err
	}

	// Only linking remains, which uses about half of the CPUs, so run both builds in parallel.
	var spillwayErr, labErr error
	var link sync.WaitGroup
	link.Go(func() { spillwayErr = d.buildSpillway(ctx) })
	if len(need) > 0 {
		labErr = d.labBuild(ctx, need, func(line string) { report(trimEstimate(line)) }).Run()
	}

	link.Wait()
	if err := errors.Join(spillwayErr, labErr); err != nil {
		return fmt.Errorf("build the cluster binaries: %w", err)
	}

	var err error
	d.kubectl, err = lab.Binary(ctx, kubectl, nil)
	return err
}

// buildSpillway builds Spillway's binaries for the clusters and hard-links the CLI into bin/.
func (d *demo) buildSpillway(ctx context.Context) error {
	built, err := lab.BuildSpillway(ctx, nil)
	if err != nil {
		return err
	}
	command := d.binPath("spillway")
	if err := os.Remove(command); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.Link(filepath.Join(built, "spillway"), command)
}

// precompile compiles the packages of the named lab binaries in a single go build, which keeps all CPUs busy.
func (d *demo) precompile(ctx context.Context, names []string, report func(string)) error {
	if len(names) == 0 || useDownloads() {
		return nil
	}

	module := filepath.Join(d.root, "e2e", "lab", "binaries")
	list := exec.CommandContext(ctx, "go", "list", "-e", "-f", "{{.ImportPath}}", "tool")
	list.Dir = module
	list.Env = compile.Environment()

	tools, err := list.Output()
	if err != nil {
		return fmt.Errorf("list the programs of the lab: %w", err)
	}

	packages := selectPackages(strings.Fields(string(tools)), names)
	if len(packages) == 0 { // not built from this module
		return nil
	}
	return compile.Packages{DisplayName: "Kubernetes", Dir: module, Paths: packages}.Run(ctx, report)
}

// useDownloads reports whether the lab downloads release binaries instead of compiling them.
func useDownloads() bool {
	value := os.Getenv("SPILLWAY_LAB_DOWNLOAD")
	return value != "" && value != "0"
}

// selectPackages returns the packages that have one of names as a path element.
func selectPackages(packages, names []string) []string {
	var picked []string
	for _, p := range packages {
		if slices.ContainsFunc(strings.Split(p, "/"), func(element string) bool { return slices.Contains(names, element) }) {
			picked = append(picked, p)
		}
	}
	return picked
}

// labBuild returns the command that builds the named binaries into the lab's cache.
func (d *demo) labBuild(ctx context.Context, names []string, report func(string)) *compile.Program {
	build := compile.Command(ctx, d.binPath("lab"), append([]string{"build"}, names...)...)
	build.Env = compile.Environment()
	build.Stderr = &lineWriter{onLine: report}
	return build
}

// buildBinary builds a package of this checkout into bin/.
func (d *demo) buildBinary(ctx context.Context, program, dir string) error {
	build := compile.Command(ctx, "go", "build", gobuild.StripFlag, "-o", d.binPath(program), dir)
	build.Dir = d.root
	build.Env = compile.Environment()
	build.Stderr = os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("build %s: %w", program, err)
	}
	return nil
}
