//go:build linux

// Command start is the launcher of `make demo`. It compiles Spillway and the demo with progress reports, installs the
// Debian packages that real nodes need in parallel, and then execs the demo.
//
// It must not import packages that are slow to compile.
//
//	go run ./e2e/demo/start -simulated        # arguments are passed to the demo
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spillway-dev/spillway/e2e/demo/compile"
)

// Exit codes.
const (
	exitFailed      = 1
	exitInterrupted = 130
)

// startTimeEnv passes the launcher's start time to the demo.
const startTimeEnv = "SPILLWAY_DEMO_BEGAN"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := prepare(ctx, os.Args[1:])
	interrupted := ctx.Err() != nil
	stop()
	switch {
	case interrupted:
		printLine("Interrupted; nothing is left but what Go has cached.")
		os.Exit(exitInterrupted)
	case err == nil:
		err = execProgram(filepath.Join("bin", "demo"), os.Args[1:])
	}

	printLine(err.Error())
	os.Exit(exitFailed)
}

func printLine(line string) { fmt.Println(line) }

// prepare builds, downloads and installs what the demo needs to start.
func prepare(ctx context.Context, args []string) error {
	if err := os.Setenv(startTimeEnv, time.Now().Format(time.RFC3339)); err != nil {
		return err
	}

	installed := make(chan struct{})
	go func() {
		defer close(installed)
		if needsPackages(os.Geteuid(), args) {
			installPackages(ctx)
		}
	}()

	fetched := make(chan struct{})
	go func() {
		defer close(fetched)
		if value := os.Getenv("SPILLWAY_LAB_DOWNLOAD"); value == "" || value == "0" {
			prefetchModules(ctx)
		}
	}()

	err := build(ctx)
	<-installed
	<-fetched
	return err
}

// prefetchModules downloads the Kubernetes sources while Spillway compiles. It ignores errors, because the build that
// needs the sources reports them.
func prefetchModules(ctx context.Context) {
	list := compile.Command(ctx, "go", "list", "-e", "-deps", "tool")
	list.Dir = filepath.Join("e2e", "lab", "binaries")
	list.Env = compile.Environment()
	_ = list.Run()
}

// build compiles all packages of this checkout that the demo needs, and links the demo and lab binaries.
func build(ctx context.Context) error {
	const (
		demo = "./e2e/demo"
		lab  = "./e2e/lab/cmd/lab"
	)
	everything := compile.Packages{DisplayName: "Spillway", Paths: []string{demo, lab, "./cmd/spillway", "./cmd/spillwayd"}}
	if err := everything.Run(ctx, printLine); err != nil {
		return err
	}
	return compile.Packages{DisplayName: "The demo", Paths: []string{demo, lab},
		Output: "bin" + string(filepath.Separator)}.Run(ctx, func(string) {})
}

// needsPackages reports whether the demo will try real nodes: the user is root and did not pass -simulated.
func needsPackages(uid int, args []string) bool {
	return uid == 0 && !slices.ContainsFunc(args, func(arg string) bool {
		name, value, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		return name == "simulated" && value != "false"
	})
}

// installPackages installs the prerequisites of real nodes. The script prints its own progress and errors. If it fails,
// the demo uses simulated nodes.
func installPackages(ctx context.Context) {
	script := compile.Command(ctx, filepath.Join("e2e", "lab", "prerequisites.sh"), "--quiet")
	script.Stdout = os.Stdout
	script.Stderr = os.Stdout
	script.WaitDelay = time.Minute // avoid leaving a package half installed
	var exitErr *exec.ExitError
	if err := script.Run(); err != nil && !errors.As(err, &exitErr) {
		printLine(err.Error())
	}
}

// execProgram replaces this process with program. It returns only on failure.
func execProgram(program string, args []string) error {
	err := syscall.Exec(program, append([]string{program}, args...), os.Environ())
	return errors.Join(errors.New("the demo cannot start"), err)
}
