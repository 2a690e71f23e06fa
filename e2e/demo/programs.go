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

// kubectl is what people type, and the name by which the lab builds it.
const kubectl = "kubectl"

func (d *demo) program(name string) string { return filepath.Join(d.root, "bin", name) }

// unbuilt are those of the lab's programs that have yet to be compiled: the lab speaks up before it begins with one, and is stopped
// then.
func unbuilt(ctx context.Context, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		_, err := lab.Binary(ctx, name, &lines{each: func(string) { stop() }})
		return err == nil
	})
}

// build makes what the first clusters need, whose nodes are real or not. The programs of Kubernetes are compiled once and cached for all checkouts.
func (d *demo) build(ctx context.Context, real bool) error {
	tell := func(line string) { d.show.plain("%s", d.show.dim(line)) }
	if !d.started {
		if err := d.link(ctx, "lab", "./e2e/lab/cmd/lab"); err != nil {
			return err
		}
	}
	need := unbuilt(ctx, append(lab.BinaryNames(real), kubectl))
	if err := d.compileFor(ctx, need, tell); err != nil {
		return err
	}
	// What is left is linking, which keeps half of the machine busy: hence both at a time.
	var ours, theirs error
	var link sync.WaitGroup
	link.Go(func() { ours = d.ownPrograms(ctx) })
	if len(need) > 0 {
		theirs = d.labBuild(ctx, need, func(line string) { tell(briefly(line)) }).Run()
	}
	link.Wait()
	if err := errors.Join(ours, theirs); err != nil {
		return fmt.Errorf("the programs of the clusters cannot be built: %w", err)
	}
	var err error
	d.kubectl, err = lab.Binary(ctx, kubectl, nil)
	return err
}

// ownPrograms builds those of Spillway for the clusters, and puts the command for people where people find it.
func (d *demo) ownPrograms(ctx context.Context) error {
	built, err := lab.Programs(ctx, nil)
	if err != nil {
		return err
	}
	command := d.program("spillway")
	if err := os.Remove(command); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.Link(filepath.Join(built, "spillway"), command)
}

// compileFor compiles all that these programs of the lab consist of, in one go, so that no processor waits for the others.
func (d *demo) compileFor(ctx context.Context, names []string, tell func(string)) error {
	if len(names) == 0 || downloads() {
		return nil
	}
	module := filepath.Join(d.root, "e2e", "lab", "binaries")
	list := exec.CommandContext(ctx, "go", "list", "-e", "-f", "{{.ImportPath}}", "tool")
	list.Dir, list.Env = module, compile.Environment()
	tools, err := list.Output()
	if err != nil {
		return fmt.Errorf("list the programs of the lab: %w", err)
	}
	packages := pick(strings.Fields(string(tools)), names)
	if len(packages) == 0 { // they come from elsewhere
		return nil
	}
	return compile.Packages{What: "Kubernetes", Dir: module, Paths: packages}.Run(ctx, tell)
}

// downloads says whether the lab takes release files instead of compiling: any value but empty and 0 asks for that.
func downloads() bool {
	asked := os.Getenv("SPILLWAY_LAB_DOWNLOAD")
	return asked != "" && asked != "0"
}

// pick returns the packages of these programs: a program's name is a part of its package's path.
func pick(packages, names []string) []string {
	var picked []string
	for _, p := range packages {
		if slices.ContainsFunc(strings.Split(p, "/"), func(element string) bool { return slices.Contains(names, element) }) {
			picked = append(picked, p)
		}
	}
	return picked
}

// labBuild prepares the command that builds programs into the lab's cache.
func (d *demo) labBuild(ctx context.Context, names []string, tell func(string)) *compile.Program {
	build := compile.Command(ctx, d.program("lab"), append([]string{"build"}, names...)...)
	build.Env, build.Stderr = compile.Environment(), &lines{each: tell}
	return build
}

// link builds a program of this checkout into its folder bin. (The lab remembers its checkout: no -trimpath.)
func (d *demo) link(ctx context.Context, program, dir string) error {
	build := compile.Command(ctx, "go", "build", gobuild.QuickLink, "-o", d.program(program), dir)
	build.Dir, build.Env = d.root, compile.Environment()
	build.Stderr = os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("build %s: %w", program, err)
	}
	return nil
}
