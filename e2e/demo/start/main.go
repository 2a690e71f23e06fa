//go:build linux

// Command start begins `make demo` while nothing is compiled yet. It compiles Spillway and the demo, says how far it is, and
// meanwhile installs the Debian packages that real nodes need. Then it becomes the demo.
//
// It knows nothing of the story, and imports nothing that takes long to compile.
//
//	go run ./e2e/demo/start -simulated        # arguments are the demo's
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

// beganEnv tells the demo when all this began.
const beganEnv = "SPILLWAY_DEMO_BEGAN"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := prepare(ctx, os.Args[1:])
	interrupted := ctx.Err() != nil
	stop()
	switch {
	case interrupted:
		say("Interrupted; nothing is left but what Go has cached.")
		os.Exit(exitInterrupted)
	case err == nil:
		err = become(filepath.Join("bin", "demo"), os.Args[1:])
	}
	say(err.Error())
	os.Exit(exitFailed)
}

func say(line string) { fmt.Println(line) }

// prepare returns when the demo can start.
func prepare(ctx context.Context, args []string) error {
	if err := os.Setenv(beganEnv, time.Now().Format(time.RFC3339)); err != nil {
		return err
	}
	installed := make(chan struct{})
	go func() {
		defer close(installed)
		if wantsPackages(os.Geteuid(), args) {
			installPackages(ctx)
		}
	}()
	fetched := make(chan struct{})
	go func() {
		defer close(fetched)
		if asked := os.Getenv("SPILLWAY_LAB_DOWNLOAD"); asked == "" || asked == "0" {
			fetch(ctx)
		}
	}()
	err := build(ctx)
	<-installed
	<-fetched
	return err
}

// fetch downloads the sources of Kubernetes while Spillway is compiled: the network waits for no processor. Who needs them says what is
// wrong if they are not there.
func fetch(ctx context.Context) {
	list := compile.Command(ctx, "go", "list", "-e", "-deps", "tool")
	list.Dir, list.Env = filepath.Join("e2e", "lab", "binaries"), compile.Environment()
	_ = list.Run()
}

// build compiles all of this checkout that the story needs, and then links what is needed first.
func build(ctx context.Context) error {
	const demo, lab = "./e2e/demo", "./e2e/lab/cmd/lab"
	everything := compile.Packages{What: "Spillway", Paths: []string{demo, lab, "./cmd/spillway", "./cmd/spillwayd"}}
	if err := everything.Run(ctx, say); err != nil {
		return err
	}
	return compile.Packages{What: "The demo", Paths: []string{demo, lab}, Output: "bin" + string(filepath.Separator)}.Run(ctx, func(string) {})
}

// wantsPackages says whether this user could have real nodes, and wants them.
func wantsPackages(user int, args []string) bool {
	return user == 0 && !slices.ContainsFunc(args, func(arg string) bool {
		name, value, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		return name == "simulated" && value != "false"
	})
}

// installPackages installs what real nodes need. The script says what it does, and what is missing if it cannot: the story is then told
// on simulated nodes.
func installPackages(ctx context.Context) {
	script := compile.Command(ctx, filepath.Join("e2e", "lab", "prerequisites.sh"), "--quiet")
	script.Stdout, script.Stderr = os.Stdout, os.Stdout
	script.WaitDelay = time.Minute // a package is never left half installed
	var told *exec.ExitError
	if err := script.Run(); err != nil && !errors.As(err, &told) {
		say(err.Error())
	}
}

// become replaces this process by another program; it returns only if that is impossible.
func become(program string, args []string) error {
	err := syscall.Exec(program, append([]string{program}, args...), os.Environ())
	return errors.Join(errors.New("the demo cannot start"), err)
}
