//go:build linux

// Command existing runs the scenarios that need no lab on a user's two peered clusters.
//
//	go run ./e2e/existing -context home -remote-context cloud -registry registry.example.com/team
//
// Its tests start a lab, and give the command only what a user has. On the same lab they test spillway doctor --pods.
//
//suite:needs cores=2 memory=4GiB takes=8m
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
)

const (
	module          = "github.com/spillway-dev/spillway/"
	namespacePrefix = "spillway-test-"
)

// options are the command's flags.
type options struct {
	home, provider string // kubeconfig contexts
	registry       string
	run            string
	yes            bool
}

func main() {
	var o options
	flag.StringVar(&o.home, "context", "", "kubeconfig context of the cluster that borrows")
	flag.StringVar(&o.provider, "remote-context", "", "kubeconfig context of the cluster that lends")
	flag.StringVar(&o.registry, "registry", "", "where to push the image "+imageName+"; both clusters must pull it without a pull secret")
	flag.StringVar(&o.run, "run", "", "run only the tests that match this pattern")
	flag.BoolVar(&o.yes, "yes", false, "do not ask")
	flag.Parse()

	if o.home == "" || o.provider == "" || o.registry == "" || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "Give -context, -remote-context and -registry, and no arguments.")
		flag.PrintDefaults()
		os.Exit(2)
	}
	if err := o.execute(); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(1)
	}
}

func (o options) execute() error {
	// SIGPIPE is included so that the cleanup survives the end of a program that reads the output.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()

	for _, program := range []string{"go", "kubectl", "skopeo"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("install %s: %w", program, err)
		}
	}

	pair, err := inspect(ctx, o)
	if err != nil {
		return err
	}

	id := rand.String(5)
	run := framework.Existing{Home: o.home, Provider: o.provider, Peer: pair.peer, Pool: pair.pool, Prefix: namespacePrefix + id + "-"}
	run.Image, err = imageReference(o.registry, id)
	if err != nil {
		return err
	}
	if err := o.confirm(ctx, run); err != nil {
		return err
	}
	if err := pushImage(ctx, run.Image, pair.architectures); err != nil {
		return err
	}

	err = o.runScenarios(ctx, run)
	return errors.Join(err, pair.cleanUp(context.WithoutCancel(ctx), run.Prefix))
}

func (o options) confirm(ctx context.Context, run framework.Existing) error {
	fmt.Fprintf(os.Stderr, "This pushes the image %s, and creates the namespaces %s* in the context %s.\n"+
		"Up to 40 small pods run at a time, there and in %s. Autoscalers may add nodes for them, which cost money.\n"+
		"The namespaces are deleted at the end. The image stays in the registry.\n", run.Image, run.Prefix, run.Home, run.Provider)
	if o.yes {
		return nil
	}

	term := console.Terminal{Out: os.Stdout, Err: os.Stderr}
	if console.IsInteractive() && console.Confirm(ctx, term, console.NewSteps(term, ""), "Continue?") {
		return nil
	}
	return errors.New("not confirmed: answer y in a terminal, or give -yes")
}

// runScenarios runs the packages that have tests for existing clusters. Their other tests skip themselves.
func (o options) runScenarios(ctx context.Context, run framework.Existing) error {
	var errs []error
	for _, name := range []string{"fidelity", "kubelet", "burst"} {
		err := runGo(ctx, run.Environ(), "test", "-vet=off", "-ldflags=-s", "-count=1", "-v", "-timeout=1h", "-run="+o.run, module+"e2e/"+name)
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("run the scenarios of e2e/%s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// runGo runs the go command with further environment variables. When ctx ends it kills the whole process group, so
// that no test creates objects during the cleanup.
func runGo(ctx context.Context, env []string, args ...string) error {
	kubeconfig, err := absoluteKubeconfig()
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = slices.Concat(gobuild.EnvWithGC(false), env, []string{"KUBECONFIG=" + kubeconfig})
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd.Run()
}

// absoluteKubeconfig returns $KUBECONFIG with absolute paths, because each test runs in its package's directory.
func absoluteKubeconfig() (string, error) {
	var paths []string
	for path := range strings.FieldsFuncSeq(os.Getenv("KUBECONFIG"), func(r rune) bool { return r == ':' }) {
		absolute, err := filepath.Abs(path)
		if err != nil {
			return "", err
		}
		paths = append(paths, absolute)
	}
	return strings.Join(paths, ":"), nil
}
