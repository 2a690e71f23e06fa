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
	"syscall"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/demo/compile"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/gobuild"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// Names of the clusters: the one at home runs short and borrows from the one in the cloud.
const (
	home  = "home"
	cloud = "cloud"
	// virtualNode is how the cloud appears at home.
	virtualNode = "spillway-" + cloud
	// nodesPerCluster are a cluster's own.
	nodesPerCluster = 2
	// keptName is the name of the lab that KEEP=1 leaves.
	keptName = "demo"
	// signOfLife is how often people hear that clusters are still starting.
	signOfLife = 15 * time.Second
)

// demo is one run of the story.
type demo struct {
	show            *show
	keep, simulated bool
	started         bool // by e2e/demo/start, which has built this program and the lab

	root string // of the checkout
	name string // of the lab; empty before it is made
	real bool   // the nodes are real
	told bool   // the beginning of the story was told on other clusters

	kubectl    string // path of the program
	behind     *background
	kubeconfig string
	clusters   map[string]*cluster
}

// cluster is one of the two, as an administrator sees it.
type cluster struct {
	name   string
	config *rest.Config
	kube   kubernetes.Interface
	before inventory // what was there before peering
}

// prepare builds what every story needs, and finds out how it can be told here.
func (d *demo) prepare(ctx context.Context) ([]act, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil || strings.TrimSpace(string(out)) == os.DevNull {
		return nil, errors.New("this is no checkout of Spillway: run make demo in one")
	}
	d.root = filepath.Dir(strings.TrimSpace(string(out)))
	if _, err := lab.ReadState(keptName); d.keep && err == nil && lab.Alive(keptName) {
		return nil, errors.New("the clusters of an earlier make demo KEEP=1 still run: take them away with make lab-down, then try again")
	}
	found := d.find(ctx)
	acts, why := found.acts()
	d.show.plain("%s", why)
	if err := d.build(ctx, acts[0].real); err != nil {
		return nil, err
	}
	if len(acts) > 1 {
		d.behind = d.compileBehind(ctx, found.unbuilt)
	}
	return acts, nil
}

// find finds out what this machine allows.
func (d *demo) find(ctx context.Context) findings {
	f := findings{simulated: d.simulated, root: os.Geteuid() == 0}
	if f.simulated || !f.root {
		return f
	}
	f.missing = realnode.Preflight()
	if !downloads() { // else they are there sooner than the program that simulates nodes, which has no release
		f.unbuilt = unbuilt(ctx, realnode.Binaries())
	}
	if _, err := exec.LookPath("gcc"); err != nil && slices.Contains(f.unbuilt, "runc") {
		f.missing = append(f.missing, "real nodes need the program runc, which is built with a C compiler: apt-get install gcc libc6-dev")
	}
	return f
}

// up starts the clusters. They belong to a process of their own, so that they can outlive this one.
func (d *demo) up(ctx context.Context) error {
	progress, last := d.show.output(), ""
	show := progress.each
	progress.each = func(line string) {
		last = line
		show(line)
	}
	up := exec.CommandContext(ctx, d.program("lab"), d.startArgs()...)
	up.Stderr = progress
	up.Env = gobuild.Inherited(false) // what it builds shares its packages with all the rest
	up.Cancel = func() error { return up.Process.Signal(syscall.SIGTERM) }
	up.WaitDelay = time.Minute
	began := time.Now()
	stop := compile.Every(signOfLife, func() { show(fmt.Sprintf("still starting, %s", seconds(time.Since(began)))) })
	err := up.Run()
	stop()
	progress.Close()
	if err != nil {
		return fmt.Errorf("the clusters did not start: %s (%w)", strings.TrimPrefix(last, "lab: "), err)
	}
	d.kubeconfig = filepath.Join(lab.Dir(d.name), "kubeconfig")
	d.clusters = map[string]*cluster{}
	for _, name := range []string{home, cloud} {
		if d.clusters[name], err = openCluster(d.kubeconfig, name); err != nil {
			return err
		}
	}
	return nil
}

// startArgs are the words for `lab up` that this machine allows.
func (d *demo) startArgs() []string {
	args := []string{"up", "--name", d.name, "--clusters", home + "," + cloud}
	if d.real {
		return append(args, "--in-cluster", "--nodes", "0", "--real", fmt.Sprint(nodesPerCluster)) // install shows the rest
	}
	return append(args, "--spillway", "--nodes", fmt.Sprint(nodesPerCluster))
}

func openCluster(kubeconfig, name string) (*cluster, error) {
	config, err := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(
		&clientcmd.ClientConfigLoadingRules{ExplicitPath: kubeconfig}, &clientcmd.ConfigOverrides{CurrentContext: name}).ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("read the kubeconfig: %w", err)
	}
	config.QPS = -1
	config.WarningHandler = rest.NoWarnings{}
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("make a client for %s: %w", name, err)
	}
	return &cluster{name: name, config: config, kube: kube}, nil
}

// takeAway ends the clusters, however far they have come.
func (d *demo) takeAway(ctx context.Context) error {
	if d.name == "" {
		return nil
	}
	if _, err := lab.ReadState(d.name); errors.Is(err, lab.ErrNotFound) {
		return nil
	}
	d.show.plain("\nTaking the clusters away …")
	if err := lab.DownNamed(ctx, d.name, true); err != nil {
		err = fmt.Errorf("the clusters could not be taken away: %w (make lab-down tries again)", err)
		d.show.failed(err)
		return err
	}
	return nil
}

// saveLogs keeps the logs of clusters that are about to go.
func (d *demo) saveLogs() {
	logs := os.DirFS(filepath.Join(lab.Dir(d.name), "log"))
	to, err := os.MkdirTemp("", "spillway-demo-logs-")
	if d.name == "" || d.kubeconfig == "" || err != nil || os.CopyFS(to, logs) != nil {
		return
	}
	d.show.plain("     The logs of everything are in %s.", to)
}

// do runs a command that people would type, shows it and what it says.
func (d *demo) do(ctx context.Context, words ...string) error {
	return d.doWith(ctx, "", words...)
}

// doWith does so with an input.
func (d *demo) doWith(ctx context.Context, input string, words ...string) error {
	d.show.command(words)
	program := d.kubectl
	if words[0] != "kubectl" {
		program = d.program(words[0])
	}
	out := d.show.output()
	defer out.Close()
	cmd := exec.CommandContext(ctx, program, words[1:]...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+d.kubeconfig)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), out, out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s did not succeed: %w", strings.Join(words[:2], " "), err)
	}
	return nil
}

// farewell says what there is to play with.
func (d *demo) farewell() {
	typed := kubectl
	if _, err := exec.LookPath(kubectl); err != nil {
		if err := os.Symlink(d.kubectl, d.program(kubectl)); err != nil && !errors.Is(err, os.ErrExist) {
			typed = d.kubectl
		}
	}
	d.show.plain(`
The clusters stay, un-peered, with the Deployment shop/web at home. In a shell:

  export KUBECONFIG=%s PATH=%s:$PATH

  spillway peer --context home --remote-context cloud
  %[3]s --context home get nodes
  %[3]s --context home -n shop scale deployment/web --replicas=30
  %[3]s --context home -n shop get pods -o wide
  %[3]s --context cloud get pods -A -l spillway.dev/origin -o wide      # the twins
  spillway status --context home
  lab slow cloud --rtt 200ms; lab cut cloud; lab restore cloud        # the way to the cloud's API server
  spillway unpeer cloud --context home

The contexts are home and cloud. Take everything away with: make lab-down`, d.kubeconfig, filepath.Join(d.root, "bin"), typed)
}
